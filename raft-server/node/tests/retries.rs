//! Requests that wait for a leader, batches, and events as text.

use std::time::Duration;

use raft_core::{FollowerProposals, FollowerReads, Refusal};
use raft_server_node::{ProposeError, WaitError};

use super::cluster::{Cluster, LINEARIZABLE, Setup, WAIT_MAX, bytes, within};

fn serving_followers() -> Setup {
    Setup {
        follower_proposals: FollowerProposals::Forward,
        follower_reads: FollowerReads::ReadIndex,
        ..Setup::default()
    }
}

#[tokio::test]
async fn requests_wait_for_an_election_and_take_effect_once() {
    let cluster = Cluster::start(serving_followers()).await;
    let (leader, follower) = (cluster.leader(), &cluster.members[1]);
    let election = async {
        follower
            .status_with(|status| status.counters.proposals >= 2 && status.counters.reads >= 2)
            .await;
        leader.handle.campaign().await;
    };
    let (known, proposed, read, ()) = tokio::join!(
        follower.handle.wait_for_leader(WAIT_MAX),
        within(follower.handle.propose_within(bytes("a"), Duration::MAX)),
        follower.handle.read_within(bytes("count"), LINEARIZABLE, WAIT_MAX),
        election,
    );
    assert_eq!(known, Ok(leader.id));
    assert!(proposed.is_ok() && read.is_ok(), "{proposed:?}, {read:?}");
    assert_eq!(follower.machine.commands(), ["a"]);
}

/// The command is in the log of the leader, which commits it when it is elected again.
#[tokio::test]
async fn command_with_an_unknown_outcome_is_not_repeated() {
    let cluster = Cluster::with_leader(serving_followers()).await;
    let leader = cluster.leader();
    cluster.hub.isolate(leader.id);
    let deposed = async {
        leader.status_with(|status| status.queues.pending == 1).await;
        leader.handle.step_down().await;
    };
    let (outcome, ()) = tokio::join!(leader.handle.propose_within(bytes("a"), WAIT_MAX), deposed);
    assert_eq!(outcome, Err(ProposeError::Unknown { leader: None }));
    assert_eq!(leader.handle.status().await.counters.proposals, 1);
}

#[tokio::test]
async fn follower_that_does_not_forward_names_the_leader_at_once() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let follower = &cluster.members[1].handle;
    let leader = follower.wait_for_leader(WAIT_MAX).await.unwrap();
    let refused = within(follower.propose_within(bytes("a"), Duration::MAX)).await;
    assert_eq!(refused, Err(Refusal::NotLeader { leader }.into()));
}

#[tokio::test(start_paused = true)]
async fn waits_end_with_their_time_or_their_node() {
    let cluster = Cluster::start(Setup::default()).await;
    let (node, time_max) = (&cluster.leader().handle, Duration::from_secs(1));
    assert_eq!(node.propose_within(bytes("a"), time_max).await, Err(Refusal::NoLeader.into()));
    assert!(matches!(node.wait_for_leader(time_max).await, Err(WaitError::TimedOut { .. })));
    tokio::time::resume();
    let (waited, ()) = tokio::join!(node.wait_for_leader(WAIT_MAX), node.shutdown());
    assert_eq!(waited, Err(WaitError::Stopped));
}

#[tokio::test]
async fn commands_of_a_batch_are_applied_in_order_and_have_outcomes_of_their_own() {
    let mut setup = serving_followers();
    setup.queues.pending_max = 3;
    let cluster = Cluster::with_leader(setup).await;
    let follower = &cluster.members[1];
    follower.handle.wait_for_leader(WAIT_MAX).await.unwrap();
    let outcomes = within(follower.handle.propose_all(["a", "b", "c", "d"].map(bytes))).await;
    assert!(
        matches!(outcomes[..], [Ok(_), Ok(_), Ok(_), Err(ProposeError::Refused(_))]),
        "{outcomes:?}"
    );
    assert_eq!(follower.machine.commands(), ["a", "b", "c"]);
}

#[tokio::test]
async fn events_are_lines_of_text() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let leader = &cluster.leader().handle;
    let mut events = leader.events();
    let change = raft_core::MembershipChange::Demote { node: cluster.members[2].id };
    leader.change_membership_within(change, None, WAIT_MAX).await.unwrap();
    leader.step_down().await;
    for line in [
        "membership 2 is in force: voters 1 and 2; learners 3",
        "follower in term 1: the host requested it",
    ] {
        assert_eq!(within(events.next()).await.unwrap().to_string(), line);
    }
}
