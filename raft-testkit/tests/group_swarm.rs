//! Hosts of many groups in virtual time.

use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::{PeerAddress, Transport};
use raft_core::{ClusterId, GroupId, LogIndex, Membership, Message, NodeId};
use raft_server_groups::{GroupHost, Start};
use raft_storage::{MemLogStore, MemSnapshotStores, new_identity};
use raft_testkit::Counter;
use raft_testkit::node_swarm::{GroupSwarm, Machine, Shared};
use raft_testkit::trace::format::Format;

/// Enough runs that every kind of event happens.
const RUNS: u64 = 30;

#[test]
fn groups_keep_the_rules_whatever_fails() {
    let statistics = GroupSwarm::of_seeds(0..RUNS).run();
    assert_eq!(statistics.missing(), [""; 0], "{statistics}");
}

#[test]
fn equal_seeds_have_equal_runs() {
    let swarm = GroupSwarm::of_seeds(0..4);
    for seed in 0..4 {
        assert_eq!(swarm.digest(seed), swarm.digest(seed), "seed {seed}");
    }
    assert_ne!(swarm.digest(0), swarm.digest(1));
}

#[test]
fn each_group_has_a_trace_table_of_its_own() {
    let traces = GroupSwarm::of_seeds(0..0).traces(0);
    assert!(traces.len() >= 2);
    assert_ne!(traces[0].records, traces[1].records);
    assert!(Format::Markdown.render(&traces[1]).contains("Group 1 of many, seed 0"));
}

struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, _: Message) {}

    fn set_peers(&self, _: &[PeerAddress], _: Option<LogIndex>) {}
}

/// A channel or a buffer that every node gets would cost gigabytes. The log in memory counts too.
#[test]
fn idle_group_takes_at_most_16_kib() {
    const GROUPS: u64 = 200;
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    let host = runtime.block_on(async {
        let machine = Arc::new(Machine::new(Arc::new(Shared::new(1))));
        machine.start().await;
        let host = GroupHost::builder(new_identity(ClusterId(1), NodeId(1)))
            .simulated(1, move |_| machine.host())
            .sleep_after(Duration::ZERO)
            .store(MemLogStore::new())
            .snapshots(MemSnapshotStores::new());
        host.connect(|_| Ok(NoPeers)).start().await.unwrap()
    });
    let allocated = allocation_counter::measure(|| {
        runtime.block_on(async {
            for group in (0..GROUPS).map(GroupId) {
                let start = Start::empty(Membership::of_voters([NodeId(1)]));
                let node = host.create(group, start, Counter::default()).await.unwrap();
                node.propose_within("add 1".into(), Duration::from_secs(5)).await.unwrap();
            }
            let later = tokio::time::timeout(Duration::from_secs(20), host.stopped()).await;
            assert!(later.is_err());
        });
    });
    assert_eq!(host.status().asleep as u64, GROUPS);
    let bytes = allocated.bytes_current.unsigned_abs() / GROUPS;
    assert!(bytes <= 16 << 10, "{bytes} bytes");
}
