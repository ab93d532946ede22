//! Members compare digests of their states.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, MembershipChange, NodeId};
use raft_server_node::typed::{InMemory, TypedHandle, TypedMachine};
use raft_server_node::{Divergence, NodeHandle};
use serde::{Deserialize, Serialize};

use super::cluster::{A_WHILE, Nodes, led, nodes_with, status};

/// A sum, which is wrong from the command `wrong_at` on.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum {
    sum: u64,
    wrong_at: Option<u64>,
    digest_version: u32,
}

impl TypedMachine for Sum {
    type Command = u64;
    type Output = ();
    type Query = ();
    type Answer = ();

    fn execute(&mut self, number: u64) {
        self.sum += number + u64::from(self.wrong_at == Some(number));
    }

    fn answer(&self, (): ()) {}

    fn state_digest(&self) -> Option<StateDigest> {
        Some(StateDigest { version: self.digest_version, value: self.sum })
    }
}

/// Has no digest of its own, and an encoding that differs between nodes.
#[derive(Serialize, Deserialize)]
struct Table(HashMap<u8, u8>);

impl TypedMachine for Table {
    type Command = ();
    type Output = ();
    type Query = ();
    type Answer = ();

    fn execute(&mut self, (): ()) {}

    fn answer(&self, (): ()) {}
}

/// Begins a digest with each command. The test ends it.
#[derive(Default)]
struct Deferring(Option<Arc<dyn DigestSink>>);

impl StateMachine for Deferring {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.0 = Some(sink);
    }

    fn apply(&mut self, id: LogId, _: &Bytes) -> Result<Bytes, ApplyError> {
        self.0.as_ref().expect("the node has given it").begin(id.index);
        Ok(Bytes::new())
    }

    fn flush(&mut self, _: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _: &Bytes) -> Result<Bytes, QueryError> {
        Ok(Bytes::new())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Err(StorageFailure::of("it has no state"))
    }

    fn restore(&mut self, _: LogId, _: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        Ok(())
    }
}

/// Three nodes with a digest after every fourth entry. The first one leads.
fn start<M: StateMachine>(
    machine: impl Fn(u64) -> M + Send + Sync + 'static,
) -> (Nodes<M>, NodeHandle) {
    let interval = NonZeroU64::MIN.saturating_add(3);
    led(nodes_with(3, machine).node_builder(move |_, builder| builder.digest_interval(interval)))
}

fn divergences<M: StateMachine>(
    c: &mut Nodes<M>,
    node: u64,
) -> Vec<(NodeId, LogIndex, Option<LogIndex>)> {
    c.run_for(A_WHILE);
    let parts = |found: &Divergence| (found.peer, found.index, found.equal_at);
    c.node_handle(node).divergences().borrow().iter().map(parts).collect()
}

/// The digests are those of the same index, although all commands are one batch.
#[test]
fn machine_that_is_not_deterministic_is_noticed_with_the_index() {
    let (mut c, leader) = start(|node| match node {
        1 => InMemory(Sum::default()),
        2 => InMemory(Sum { sum: 7, digest_version: 2, ..Sum::default() }),
        _ => InMemory(Sum { wrong_at: Some(10), ..Sum::default() }),
    });
    let commands: Vec<u64> = (2..=18).collect();
    c.block_on(TypedHandle::<Sum>::new(leader.clone()).propose_all(&commands));
    let (index, equal_at) = (LogIndex(12), Some(LogIndex(8)));
    assert_eq!(divergences(&mut c, 3), [(NodeId(1), index, equal_at)]);
    assert_eq!(divergences(&mut c, 1), [(NodeId(3), index, equal_at)]);
    let explanation = c.block_on(leader.explain()).to_string();
    assert!(
        explanation.contains("differ after entry 12, and were equal after entry 8"),
        "{explanation}"
    );
    assert_eq!(status(&mut c, 2).counters.digests_compared, 0, "it has another version");
}

#[test]
fn member_that_lacks_the_initial_state_of_the_founders_is_noticed() {
    let table = |rows| InMemory(Table((0..rows).map(|row| (row, row)).collect()));
    let (mut c, leader) = start(move |node| table(if node == 3 { 0 } else { 50 }));
    assert_eq!(divergences(&mut c, 3), [(NodeId(1), LogIndex(1), None)]);
    #[cfg(feature = "metrics")]
    {
        let mut status = status(&mut c, 3);
        assert!(status.counters.digests_differing > 0);
        (status.counters.digests_compared, status.counters.digests_differing) = (7, 5);
        let page = raft_server_node::metrics::text(&status);
        assert!(page.contains("\nraft_digests_compared_total 7\n"), "{page}");
        assert!(page.contains("\nraft_digests_differing_total 5\n"), "{page}");
    }
    let third = c.node_handle(3);
    assert!(c.block_on(third.explain()).to_string().contains("bootstrap_from"));
    assert!(status(&mut c, 2).counters.digests_compared > 0);
    assert_eq!(divergences(&mut c, 2), []);

    assert_eq!(divergences(&mut c, 1), [(NodeId(3), LogIndex(1), None)]);
    let removal = MembershipChange::Remove { node: NodeId(3) };
    c.block_on(leader.change_membership(removal, None)).unwrap();
    assert_eq!(divergences(&mut c, 1), []);
}

#[test]
fn followers_learn_the_result_of_a_deferred_digest_that_their_leader_ends_last() {
    let (mut c, leader) = start(|_| Deferring::default());
    let index = c.block_on(leader.propose_entry(Bytes::new())).expect("it leads").index;
    c.run_for(A_WHILE);
    for (ended, (node, value)) in (1..).zip([(3, 8), (2, 7), (1, 7)]) {
        let digests = c.node_handle(node).digests();
        assert!(digests.borrow().requested == index && digests.borrow().is_computing);
        let sink = c.machine(node).0.as_ref().expect("it has begun");
        sink.end(index, Some(StateDigest { version: 0, value }));
        c.deliver_all();
        assert_eq!(leader.digests().borrow().by_index[&index].len(), ended);
    }
    assert_eq!(divergences(&mut c, 3), [(NodeId(1), index, None)]);
    assert_eq!(divergences(&mut c, 1), [(NodeId(3), index, None)]);
}
