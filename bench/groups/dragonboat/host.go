package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
)

// The times and the sizes of GroupHost::settings. A snapshot is due when the log has twice the entries that it keeps.
const (
	tickMillis      = 100
	heartbeatTicks  = 2
	electionTicks   = 10
	keptEntries     = 5000
	snapshotEntries = 2 * keptEntries
)

type options struct {
	node         uint64
	addresses    string
	data         string
	certificates string
	logStore     string
	shards       uint64
	gcPercent    int
}

type host struct {
	nodeHost *dragonboat.NodeHost
	node     uint64
	members  map[uint64]dragonboat.Target
	// The groups are numbered from 1.
	groups  uint64
	clients *clients
}

type status struct {
	WithLeader  uint64 `json:"with_leader"`
	Leading     int    `json:"leading"`
	Terms       uint64 `json:"terms"`
	Explanation string `json:"explanation"`
}

func (o options) describe() string {
	return fmt.Sprintf("dragonboat (%s, shards: %d, GOGC: %d)", o.logStore, o.shards, o.gcPercent)
}

// startHost starts a host with mutual TLS. Both log stores sync every write before it is acknowledged.
func startHost(options options) (*host, error) {
	for _, name := range strings.Fields("config dragonboat logdb pebblekv raft raftpb registry rsm tan transport") {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	members := map[uint64]dragonboat.Target{}
	for place, address := range strings.Split(options.addresses, ",") {
		members[uint64(place)+1] = address
	}
	expert := config.GetDefaultExpertConfig()
	expert.Engine.ExecShards = options.shards
	expert.Engine.CommitShards = options.shards
	expert.Engine.ApplyShards = options.shards
	expert.LogDB.Shards = options.shards
	switch options.logStore {
	case "pebble":
	case "tan":
		expert.LogDBFactory = tan.Factory
		// Tan allocates 16 buffers of this size, which is 128 MiB by default.
		expert.LogDB.KVWriteBufferSize = 4 << 20
	default:
		return nil, fmt.Errorf("%q is no log store", options.logStore)
	}
	certificate := filepath.Join(options.certificates, "host.pem")
	nodeHost, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		NodeHostDir:    options.data,
		RTTMillisecond: tickMillis,
		RaftAddress:    members[options.node],
		MutualTLS:      true,
		CAFile:         certificate,
		CertFile:       certificate,
		KeyFile:        filepath.Join(options.certificates, "host.key"),
		Expert:         expert,
	})
	return &host{nodeHost: nodeHost, node: options.node, members: members}, err
}

func (h *host) create(groups uint64) error {
	h.groups = groups
	failures := make([]error, groups)
	var starts sync.WaitGroup
	for place := range groups {
		starts.Go(func() {
			failures[place] = h.nodeHost.StartReplica(h.members, false, newMap, config.Config{
				ShardID:            place + 1,
				ReplicaID:          h.node,
				CheckQuorum:        true,
				PreVote:            true,
				HeartbeatRTT:       heartbeatTicks,
				ElectionRTT:        electionTicks,
				SnapshotEntries:    snapshotEntries,
				CompactionOverhead: keptEntries,
			})
		})
	}
	starts.Wait()
	return errors.Join(failures...)
}

func (h *host) status() status {
	status := status{Leading: len(h.led())}
	for group := uint64(1); group <= h.groups; group++ {
		if _, term, isKnown, err := h.nodeHost.GetLeaderID(group); err == nil && isKnown {
			status.WithLeader++
			status.Terms += term
		}
	}
	status.Explanation = fmt.Sprintf("host %d: %d of %d groups know a leader", h.node, status.WithLeader, h.groups)
	return status
}

// led returns the groups that this host leads.
func (h *host) led() (groups []uint64) {
	for group := uint64(1); group <= h.groups; group++ {
		if leader, _, isKnown, err := h.nodeHost.GetLeaderID(group); err == nil && isKnown && leader == h.node {
			groups = append(groups, group)
		}
	}
	return groups
}
