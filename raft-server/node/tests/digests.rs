//! Members compare digests of their states.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, MembershipChange, NodeId};
use raft_server_node::typed::{InMemory, TypedHandle, TypedMachine};
use raft_server_node::{Divergence, NodeHandle, StateDigests};
use raft_transport_mem::Hub;
use serde::{Deserialize, Serialize};

use super::cluster::{Setup, builder, within};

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
#[derive(Clone, Default)]
struct Deferring(Arc<OnceLock<Arc<dyn DigestSink>>>);

impl StateMachine for Deferring {
    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.0.get_or_init(|| sink);
    }

    fn apply(&mut self, id: LogId, _: &Bytes) -> Result<Bytes, ApplyError> {
        self.0.get().expect("the node has given it").begin(id.index);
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

/// The first node leads.
async fn start(machines: [impl StateMachine; 3]) -> Vec<NodeHandle> {
    let (hub, mut nodes) = (Hub::new(), Vec::new());
    for (id, machine) in (1..).zip(machines) {
        let node = builder(&Setup::default(), &hub, id, &Default::default(), &Default::default());
        let node = node.state_machine(machine).digest_interval(NonZeroU64::MIN.saturating_add(3));
        nodes.push(node.start().await.expect("it starts"));
    }
    nodes[0].campaign().await;
    within(nodes[0].leading()).await.expect("it leads");
    nodes
}

async fn divergences(node: &NodeHandle) -> Vec<(NodeId, LogIndex, Option<LogIndex>)> {
    let parts = |found: &Divergence| (found.peer, found.index, found.equal_at);
    within(node.divergences().wait_for(|known| !known.is_empty()))
        .await
        .expect("the node runs")
        .iter()
        .map(parts)
        .collect()
}

/// The digests are those of the same index, although all commands are one batch.
#[tokio::test]
async fn machine_that_is_not_deterministic_is_noticed_with_the_index() {
    let other_release = Sum { sum: 7, digest_version: 2, ..Sum::default() };
    let machines = [Sum::default(), other_release, Sum { wrong_at: Some(10), ..Sum::default() }];
    let nodes = start(machines.map(InMemory)).await;
    let commands: Vec<u64> = (2..=18).collect();
    TypedHandle::<Sum>::new(nodes[0].clone()).propose_all(&commands).await;
    let (index, equal_at) = (LogIndex(12), Some(LogIndex(8)));
    assert_eq!(divergences(&nodes[2]).await, [(NodeId(1), index, equal_at)]);
    assert_eq!(divergences(&nodes[0]).await, [(NodeId(3), index, equal_at)]);
    let explanation = nodes[0].explain().await.to_string();
    assert!(
        explanation.contains("differ after entry 12, and were equal after entry 8"),
        "{explanation}"
    );
    assert_eq!(nodes[1].status().await.counters.digests_compared, 0);
}

#[tokio::test]
async fn member_that_lacks_the_initial_state_of_the_founders_is_noticed() {
    let table = |rows| InMemory(Table((0..rows).map(|row| (row, row)).collect()));
    let nodes = start([table(50), table(50), table(0)]).await;
    assert_eq!(divergences(&nodes[2]).await, [(NodeId(1), LogIndex(1), None)]);
    #[cfg(feature = "metrics")]
    {
        let mut status = nodes[2].status().await;
        assert!(status.counters.digests_differing > 0);
        (status.counters.digests_compared, status.counters.digests_differing) = (7, 5);
        let page = raft_server_node::metrics::text(&status);
        assert!(page.contains("\nraft_digests_compared_total 7\n"), "{page}");
        assert!(page.contains("\nraft_digests_differing_total 5\n"), "{page}");
    }
    assert!(nodes[2].explain().await.to_string().contains("bootstrap_from"));
    within(async {
        while nodes[1].status().await.counters.digests_compared == 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(*nodes[1].divergences().borrow(), []);

    assert_eq!(divergences(&nodes[0]).await, [(NodeId(3), LogIndex(1), None)]);
    let removal = MembershipChange::Remove { node: NodeId(3) };
    within(nodes[0].change_membership(removal, None)).await.unwrap();
    within(nodes[0].divergences().wait_for(Vec::is_empty)).await.unwrap();
}

#[tokio::test]
async fn followers_learn_the_result_of_a_deferred_digest_that_their_leader_ends_last() {
    let machines: [Deferring; 3] = Default::default();
    let nodes = start(machines.clone()).await;
    let index = nodes[0].propose_entry(Bytes::new()).await.expect("it leads").index;
    let until = async |node: usize, holds: &dyn Fn(&StateDigests) -> bool| {
        drop(within(nodes[node].digests().wait_for(holds)).await.expect("the node runs"));
    };
    for (ended, (node, value)) in (1..).zip([(2, 8), (1, 7), (0, 7)]) {
        until(node, &|it| it.requested == index && it.is_computing).await;
        let sink = machines[node].0.get().expect("it has begun");
        sink.end(index, Some(StateDigest { version: 0, value }));
        until(0, &|it| it.by_index.get(&index).is_some_and(|round| round.len() == ended)).await;
    }
    assert_eq!(divergences(&nodes[2]).await, [(NodeId(1), index, None)]);
    assert_eq!(divergences(&nodes[0]).await, [(NodeId(3), index, None)]);
}
