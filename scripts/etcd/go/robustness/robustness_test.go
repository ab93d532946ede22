// The traffic of etcd's package robustness passes that package's checks while members are killed, paused and cut off.
package robustness

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"

	"trials/cluster"
)

const (
	// How long the traffic runs before a fault, during it, and after it.
	phase   = 1500 * time.Millisecond
	waitMax = 2 * time.Minute
	// Fewer successful requests a second before the fault would show too little. etcd asks for 100, of a larger machine.
	rateMin = 20
)

// A fault returns when it has been repaired.
type fault func(t *testing.T, members *cluster.Cluster)

func TestLeaderIsKilled(t *testing.T) {
	underEachTraffic(t, &traffic.CompactionDefault, func(_ *testing.T, members *cluster.Cluster) {
		leader := members.KillLeader()
		awaitOthers(members, leader)
		members.Launch(leader)
	})
}

// A compaction could remove events that no watch has received, and persistedRequests needs them.
func TestAllMembersAreKilled(t *testing.T) {
	underEachTraffic(t, nil, func(_ *testing.T, members *cluster.Cluster) {
		for member := range cluster.Size {
			members.Kill(member)
		}
		for member := range cluster.Size {
			members.Launch(member)
		}
	})
}

func TestLeaderIsPaused(t *testing.T) {
	underEachTraffic(t, &traffic.CompactionDefault, func(_ *testing.T, members *cluster.Cluster) {
		leader := members.Leader()
		members.Signal(leader, syscall.SIGSTOP)
		awaitOthers(members, leader)
		members.Signal(leader, syscall.SIGCONT)
	})
}

func TestLeaderIsCutOff(t *testing.T) {
	underEachTraffic(t, &traffic.CompactionDefault, func(t *testing.T, members *cluster.Cluster) {
		cutOff(t, members, members.Leader())
	})
}

func TestFollowerIsCutOff(t *testing.T) {
	underEachTraffic(t, &traffic.CompactionDefault, func(t *testing.T, members *cluster.Cluster) {
		cutOff(t, members, (members.Leader()+1)%cluster.Size)
	})
}

func cutOff(t *testing.T, members *cluster.Cluster, member int) {
	reconnect := members.Isolate(member)
	defer reconnect()
	awaitOthers(members, member)
	if members.Serves(member) {
		t.Error("a member that is cut off has served a linearizable read")
	}
}

// awaitOthers lets the majority work without a member.
func awaitOthers(members *cluster.Cluster, missing int) {
	for member := range cluster.Size {
		if member != missing {
			members.Await(member)
		}
	}
	time.Sleep(phase)
}

// Each fault gets a new cluster: every write with an unknown outcome makes the search for a linearization longer.
func underEachTraffic(t *testing.T, compaction *traffic.Compaction, inject fault) {
	rates := traffic.KeyValueMedium
	rates.MinimalQPS = rateMin
	profile := traffic.Profile{KeyValue: &rates, Watch: &traffic.WatchDefault, Compaction: compaction}
	for name, load := range map[string]traffic.Traffic{
		"puts": traffic.EtcdPut, "leases": traffic.EtcdPutDeleteLease, "kubernetes": traffic.Kubernetes,
	} {
		t.Run(name, func(t *testing.T) {
			members := cluster.Start(t, "--watch-progress-notify-interval=100ms")
			reports := record(t, members, profile, load, inject)
			members.AwaitAll()
			ctx, cancel := context.WithTimeout(t.Context(), waitMax)
			defer cancel()
			if err := client.CheckEndOfTestHashKV(ctx, asProcessCluster(members)); err != nil {
				t.Error(err)
			}
			check(t, reports, validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()})
		})
	}
}

// record runs the traffic around one fault, with a watch of all keys on each member. It returns what the clients saw.
func record(
	t *testing.T, members *cluster.Cluster, profile traffic.Profile, load traffic.Traffic, inject fault,
) []report.ClientReport {
	start, ids := time.Now(), identity.NewIDProvider()
	clients, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer clients.Close()

	lastRevision, watched := make(chan int64, 1), make(chan error, 1)
	defer close(lastRevision)
	go func() {
		// The watches repeat without a pause once their context has ended, so theirs has no end.
		watched <- client.CollectClusterWatchEvents(context.Background(), client.CollectClusterWatchEventsParam{
			Lg: zap.NewNop(), Endpoints: members.URLs(), MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
	}()

	repaired := make(chan report.FailpointInjection, 1)
	var injector sync.WaitGroup
	defer injector.Wait()
	injector.Go(func() {
		defer close(repaired)
		time.Sleep(phase)
		injection := report.FailpointInjection{Name: t.Name(), Start: time.Since(start)}
		inject(t, members)
		members.AwaitAll()
		injection.End = time.Since(start)
		time.Sleep(phase)
		repaired <- injection
	})

	ctx, cancel := context.WithTimeout(t.Context(), waitMax)
	defer cancel()
	reports := traffic.SimulateTraffic(ctx, t, zap.NewExample(), asProcessCluster(members), profile, load, repaired, clients)
	lastRevision <- report.OperationsMaxRevision(reports)
	select {
	case err := <-watched:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(waitMax):
		t.Fatalf("waited %v for the watch of each member to reach the last revision", waitMax)
	}
	return slices.Concat(reports, watchers.Reports())
}

func check(t *testing.T, reports []report.ClientReport, config validate.Config) {
	persisted, err := persistedRequests(reports)
	if err != nil {
		t.Fatal(err)
	}
	result := validate.ValidateAndReturnVisualize(zap.NewExample(), config, reports, persisted, waitMax)
	if err := result.Error(); err != nil {
		t.Fatal(err)
	}
	// A check that was left out is no error for the package.
	if result.Watch.Status != validate.Success || result.Serializable.Status != validate.Success {
		t.Fatal("watches and reads at earlier revisions were not checked")
	}
}

// The traffic and the comparison of hashes ask a process only for its endpoints.
type process struct {
	e2e.EtcdProcess
	url string
}

func (p process) EndpointsGRPC() []string {
	return []string{p.url}
}

func asProcessCluster(members *cluster.Cluster) *e2e.EtcdProcessCluster {
	result := &e2e.EtcdProcessCluster{}
	for _, url := range members.URLs() {
		result.Procs = append(result.Procs, process{url: url})
	}
	return result
}
