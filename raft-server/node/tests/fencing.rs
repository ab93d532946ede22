//! Commands for one term, work of a leader, and waits for an entry.

use std::time::Duration;

use futures_util::FutureExt;
use raft_core::{FollowerProposals, LogIndex, NodeId, Term};
use raft_server_node::{ProposeError, WaitError};

use super::cluster::{Cluster, Setup, WAIT_MAX, bytes, within};

/// Without the term, the former leader would forward the command to the next one.
#[tokio::test]
async fn command_of_a_deposed_leader_has_no_effect() {
    let setup = Setup { follower_proposals: FollowerProposals::Forward, ..Setup::default() };
    let cluster = Cluster::with_leader(setup).await;
    let [first, second, third] = &cluster.members[..] else { panic!("three members") };
    let leading = within(first.handle.leading()).await.unwrap();
    within(third.known_leader(first.id)).await;
    within(third.handle.propose_in_term(leading.term(), bytes("forwarded"))).await.unwrap();
    assert!(!leading.has_ended());

    within(first.handle.transfer_leadership(Some(second.id))).await.unwrap();
    within(leading.ended()).await;
    let late = first.handle.propose_entry_within(bytes("late"), Some(leading.term()), WAIT_MAX);
    assert_eq!(late.await, Err(ProposeError::OtherTerm { required: Term(1), current: Term(2) }));
    within(first.handle.propose_in_term(Term(2), bytes("current"))).await.unwrap();
    assert_eq!(first.machine.commands(), ["forwarded", "current"]);
}

#[tokio::test]
async fn work_of_a_leader_begins_when_it_has_applied_the_earlier_entries() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let next = &cluster.members[1];
    next.machine.hold_at("earlier");
    cluster.leader().propose("earlier").await.unwrap();
    within(next.machine.is_holding()).await;
    within(cluster.leader().handle.transfer_leadership(Some(next.id))).await.unwrap();
    next.status_with(|status| status.raft.commit_index == LogIndex(3)).await;
    let was_early = next.handle.leading().now_or_never().is_some();
    next.machine.release();
    assert!(!was_early);
    let leading = within(next.handle.leading()).await.unwrap();
    assert_eq!((leading.term(), next.machine.commands()), (Term(2), vec!["earlier".to_owned()]));

    next.handle.shutdown().await;
    assert!(leading.has_ended());
    assert_eq!(next.handle.leading().await.err(), Some(WaitError::Stopped));
}

#[tokio::test]
async fn client_reads_its_write_at_another_node_after_a_wait_for_the_index() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let follower = &cluster.members[2];
    cluster.hub.isolate(NodeId(3));
    let index = within(cluster.leader().handle.propose_entry(bytes("own"))).await.unwrap().index;
    let early = follower.handle.wait_for_applied(index, Duration::ZERO).await;
    assert!(matches!(early, Err(WaitError::NotApplied { index: LogIndex(2), .. })), "{early:?}");
    cluster.hub.heal_all();
    follower.handle.wait_for_applied(index, WAIT_MAX).await.unwrap();
    assert_eq!(follower.machine.commands(), ["own"]);

    let never = follower.handle.wait_for_applied(LogIndex(u64::MAX), Duration::MAX);
    assert_eq!(tokio::join!(never, follower.handle.shutdown()).0, Err(WaitError::Stopped));
}
