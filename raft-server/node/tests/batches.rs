//! Proposals that wait for others at a busy leader, and committed entries that do so at a follower.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use raft_core::{LogIndex, NodeId};
use raft_server_node::{NodeStatus, ProposeError, QueueLimits};
use tokio::task::yield_now;

use super::cluster::{Cluster, LOCAL, Member, Setup, WAIT_MAX, bytes, within};

type Proposed<'a> = LocalBoxFuture<'a, Result<String, ProposeError>>;

/// The last entry of a busy leader: its empty one, and eight commands.
const LAST: LogIndex = LogIndex(9);
const NEVER: Duration = Duration::from_secs(3_600);

async fn led(batch_delay_max: Duration) -> Cluster {
    let mut queues = QueueLimits::default();
    queues.batch_delay_max = batch_delay_max;
    led_with(queues).await
}

/// No other timer than that of the batch wakes the driver.
async fn led_with(queues: QueueLimits) -> Cluster {
    let setup = Setup {
        queues,
        heartbeat_interval: NEVER,
        election_timeout_min: 10 * NEVER,
        response_time_max: NEVER,
        ..Setup::default()
    };
    let cluster = Cluster::with_leader(setup).await;
    cluster.leader().status_with(|status| status.raft.applied_index == LogIndex(1)).await;
    cluster
}

fn queue<'a>(node: &'a Member, command: &'a str) -> Proposed<'a> {
    let mut proposed = node.propose(command).boxed_local();
    assert!((&mut proposed).now_or_never().is_none());
    proposed
}

/// Leaves the leader with entries that its state machine does not finish, and with one further proposal.
async fn make_busy(leader: &Member) -> Proposed<'_> {
    leader.machine.hold_at("slow");
    let _slow: Vec<_> = (1..LAST.get()).map(|_| queue(leader, "slow")).collect();
    within(leader.machine.is_holding()).await;
    let waiting = queue(leader, "waiting");
    // The driver runs on this thread, and yields after each cycle itself.
    for _ in 0..3 {
        yield_now().await;
    }
    waiting
}

/// Asks a follower: a request for the status of the leader would end the wait.
async fn until_waiting_proposal_is_replicated(cluster: &Cluster) {
    cluster.members[1].status_with(|status| status.raft.last_log.index > LAST).await;
}

/// The caller of a proposal that is appended cannot withdraw it.
#[tokio::test]
async fn proposal_is_not_appended_at_once() {
    let cluster = led(NEVER).await;
    let leader = cluster.leader();
    drop(make_busy(leader).await);
    let last = leader.handle.status().await.raft.last_log.index;
    leader.machine.release();
    assert_eq!(last, LAST);
}

#[tokio::test]
async fn wait_ends_with_the_delay() {
    let cluster = led(Duration::from_millis(5)).await;
    let waiting = make_busy(cluster.leader()).await;
    until_waiting_proposal_is_replicated(&cluster).await;
    cluster.leader().machine.release();
    assert_eq!(waiting.await, Ok("9".to_owned()));
}

#[tokio::test]
async fn wait_ends_when_the_earlier_entries_are_applied() {
    let cluster = led(NEVER).await;
    let waiting = make_busy(cluster.leader()).await;
    cluster.leader().machine.release();
    assert_eq!(waiting.await, Ok("9".to_owned()));
}

#[tokio::test]
async fn status_includes_the_proposals_that_were_made_before() {
    let cluster = led(NEVER).await;
    let leader = cluster.leader();
    let _waiting = make_busy(leader).await;
    let last = leader.handle.status().await.raft.last_log.index;
    leader.machine.release();
    assert_eq!(last, LAST.next());
}

#[tokio::test]
async fn transfer_does_not_overtake_a_proposal() {
    let cluster = led(NEVER).await;
    let leader = cluster.leader();
    let _waiting = make_busy(leader).await;
    within(leader.handle.transfer_leadership(Some(NodeId(2)))).await.unwrap();
    leader.machine.release();
    within(cluster.members[1].machine.has_flushed(LAST.next())).await;
    assert_eq!(cluster.members[1].machine.commands().last().unwrap(), "waiting");
}

#[tokio::test]
async fn shutdown_completes_a_proposal_that_waits() {
    let cluster = led(NEVER).await;
    let leader = cluster.leader();
    let waiting = make_busy(leader).await;
    let release = async {
        until_waiting_proposal_is_replicated(&cluster).await;
        leader.machine.release();
    };
    let ((), (), outcome) = tokio::join!(within(leader.handle.shutdown()), release, waiting);
    assert_eq!(outcome, Ok("9".to_owned()));
}

/// It is in no log, so its outcome is not unknown.
#[tokio::test]
async fn proposal_that_waits_is_refused_when_the_node_fails() {
    let cluster = led(NEVER).await;
    let leader = cluster.leader();
    let waiting = make_busy(leader).await;
    leader.machine.panic_at("slow");
    leader.machine.release();
    assert_eq!(waiting.await, Err(ProposeError::Stopped));
}

/// The follower has three commands, and knows that two are committed. It has applied none.
async fn with_entries_that_wait_at_a_follower() -> Cluster {
    let mut queues = QueueLimits::default();
    queues.apply_delay_max = NEVER;
    let cluster = led_with(queues).await;
    // From then on it gets each entry at once, with the commit index of the one before.
    let is_matched =
        |status: &NodeStatus| status.raft.progress[&NodeId(2)].match_index == LogIndex(1);
    cluster.leader().status_with(is_matched).await;
    for command in ["a", "b", "c"] {
        cluster.leader().propose(command).await.expect("the leader commits it");
    }
    let has_all = |status: &NodeStatus| status.raft.persisted_index == LogIndex(4);
    cluster.members[1].status_with(has_all).await;
    assert!(cluster.members[1].handle.status().await.raft.applied_index <= LogIndex(1));
    cluster
}

#[tokio::test]
async fn follower_applies_the_entries_that_wait_as_soon_as_somebody_needs_them() {
    for need in ["index", "promptness", "read", "capture", "shutdown"] {
        let cluster = with_entries_that_wait_at_a_follower().await;
        let (follower, handle) = (&cluster.members[1], &cluster.members[1].handle);
        let _prompt = (need == "promptness").then(|| handle.apply_promptly());
        match need {
            "index" => handle.wait_for_applied(LogIndex(3), WAIT_MAX).await.unwrap(),
            "read" => drop(within(handle.read(bytes("a"), LOCAL)).await),
            "capture" => drop(within(handle.capture()).await),
            "shutdown" => within(handle.shutdown()).await,
            _ => {}
        }
        within(follower.machine.has_flushed(LogIndex(3))).await;
        assert_eq!(follower.machine.flush_len_max(), 2, "{need}");
    }
}
