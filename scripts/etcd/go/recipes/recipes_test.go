// Sessions, mutexes, elections and transactions of etcd's Go client keep their promises while leaders are killed.
package recipes

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"trials/cluster"
)

const (
	workers       = 4
	failovers     = 3
	stepsPerPhase = 40
	sessionTTL    = 10
	waitMax       = time.Minute
	pollInterval  = 10 * time.Millisecond
)

func TestSessionOutlivesFailoversAndEndsWithoutKeepAlives(t *testing.T) {
	members := cluster.Start(t)
	client := connect(t, members)
	kept, orphaned := newSession(t, client), newSession(t, client)
	must(client.Put(t.Context(), "session/kept", "", etcd.WithLease(kept.Lease())))
	last := must(client.Put(t.Context(), "session/orphaned", "", etcd.WithLease(orphaned.Lease())))
	events := client.Watch(t.Context(), "session/", etcd.WithPrefix(), etcd.WithRev(last.Header.Revision+1))
	deleted := func() string {
		select {
		case response := <-events:
			if len(response.Events) != 1 {
				t.Fatalf("expected one deletion: %v, %v", response.Events, response.Err())
			}
			return string(response.Events[0].Kv.Key)
		case <-time.After(waitMax):
			return "no key"
		}
	}

	underFailovers(t, members, func(ctx context.Context, _ int) error {
		_, err := client.Put(ctx, "other", "")
		return err
	})
	orphaned.Orphan()
	if key := deleted(); key != "session/orphaned" {
		t.Fatalf("%s was deleted after the end of the keep-alives", key)
	}
	if err := kept.Close(); err != nil {
		t.Fatalf("the session with keep-alives has ended: %v", err)
	}
	if key := deleted(); key != "session/kept" {
		t.Fatalf("%s was deleted with the closed session", key)
	}
}

func TestMutexHasOneHolder(t *testing.T) {
	members := cluster.Start(t)
	sessions := newSessions(t, members)
	var holders atomic.Int32
	underFailovers(t, members, func(ctx context.Context, worker int) error {
		mutex := concurrency.NewMutex(sessions[worker], "mutex")
		// After a failure the next attempt finds the key of this one.
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		if holders.Add(1) != 1 {
			t.Error("two workers hold the mutex")
		}
		owned, err := sessions[worker].Client().Txn(ctx).If(mutex.IsOwner()).Then(etcd.OpPut("guarded", "")).Commit()
		if err == nil && !owned.Succeeded {
			t.Error("the holder does not own the mutex")
		}
		holders.Add(-1)
		return mutex.Unlock(ctx)
	})
}

func TestElectionHasOneLeaderAtATime(t *testing.T) {
	members := cluster.Start(t)
	sessions := newSessions(t, members)
	var leaders atomic.Int32
	var newest atomic.Int64
	underFailovers(t, members, func(ctx context.Context, worker int) error {
		election, name := concurrency.NewElection(sessions[worker], "office"), strconv.Itoa(worker)
		if err := election.Campaign(ctx, name); err != nil {
			return err
		}
		if leaders.Add(1) != 1 {
			t.Error("two candidates have won")
		}
		if before := newest.Swap(election.Rev()); before > election.Rev() {
			t.Errorf("the candidate of revision %d has won after that of %d", election.Rev(), before)
		}
		if leader, err := election.Leader(ctx); err == nil && string(leader.Kvs[0].Value) != name {
			t.Errorf("%s has won, and %s is named as the leader", name, leader.Kvs[0].Value)
		}
		leaders.Add(-1)
		return election.Resign(ctx)
	})
}

func TestTransactionsAreSerializable(t *testing.T) {
	members := cluster.Start(t)
	sessions := newSessions(t, members)
	var attempted, acknowledged atomic.Int64
	// Each transaction adds one to the total and to one of the parts.
	underFailovers(t, members, func(ctx context.Context, worker int) error {
		attempted.Add(1)
		_, err := concurrency.NewSTM(sessions[worker].Client(), func(memory concurrency.STM) error {
			total, sum := number(memory.Get("total")), int64(0)
			for part := range workers {
				sum += number(memory.Get(fmt.Sprint("part", part)))
			}
			if sum != total {
				t.Errorf("a transaction sees parts of %d and a total of %d", sum, total)
			}
			part := fmt.Sprint("part", worker)
			memory.Put(part, fmt.Sprint(number(memory.Get(part))+1))
			memory.Put("total", fmt.Sprint(total+1))
			return nil
		}, concurrency.WithAbortContext(ctx))
		if err == nil {
			acknowledged.Add(1)
		}
		return err
	})
	total := number(string(must(connect(t, members).Get(t.Context(), "total")).Kvs[0].Value))
	if total < acknowledged.Load() || total > attempted.Load() {
		t.Errorf("the total is %d after %d successes in %d attempts", total, acknowledged.Load(), attempted.Load())
	}
}

// underFailovers repeats a step in each worker, and requires successes before, during and after each failover.
func underFailovers(t *testing.T, members *cluster.Cluster, step func(ctx context.Context, worker int) error) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	var successes, failures atomic.Int64
	defer running.Wait()
	defer stop()
	for worker := range workers {
		running.Go(func() {
			for ctx.Err() == nil {
				if step(ctx, worker) == nil {
					successes.Add(1)
				} else if ctx.Err() == nil {
					failures.Add(1)
				}
			}
		})
	}
	awaitProgress := func() {
		deadline := time.Now().Add(waitMax)
		for wanted := successes.Load() + stepsPerPhase; successes.Load() < wanted; time.Sleep(pollInterval) {
			if time.Now().After(deadline) {
				t.Fatalf("no progress after %d successes and %d failures", successes.Load(), failures.Load())
			}
		}
	}
	for range failovers {
		awaitProgress()
		leader := members.KillLeader()
		awaitProgress()
		members.Launch(leader)
		members.AwaitAll()
	}
	awaitProgress()
	t.Logf("%d successes and %d failures in %d failovers", successes.Load(), failures.Load(), failovers)
}

func connect(t *testing.T, members *cluster.Cluster) *etcd.Client {
	client := must(etcd.New(etcd.Config{
		Endpoints: members.URLs(), DialTimeout: waitMax, RejectOldCluster: true, Logger: zap.NewNop(),
	}))
	t.Cleanup(func() { client.Close() })
	return client
}

func newSession(t *testing.T, client *etcd.Client) *concurrency.Session {
	return must(concurrency.NewSession(client, concurrency.WithTTL(sessionTTL), concurrency.WithContext(t.Context())))
}

func newSessions(t *testing.T, members *cluster.Cluster) (sessions [workers]*concurrency.Session) {
	for worker := range workers {
		sessions[worker] = newSession(t, connect(t, members))
	}
	return sessions
}

// number reads an absent key as 0.
func number(text string) int64 {
	return must(strconv.ParseInt("0"+text, 10, 64))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
