//! Followers of queries and reads at a position, in virtual time.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::HashSet;
use std::time::Duration;

use raft_server_node::typed::{TypedError, answer_digest};
use raft_server_node::{HistoryId, Position, ReadError};
use serde::{Serialize, Serializer};
use tokio::time::{Instant, timeout};

use super::managed::Three;
use super::site::LONG;
use super::timers::alarms;

#[tokio::test(start_paused = true)]
async fn follower_is_not_queried_for_other_topics_and_gets_its_answer_across_a_failover() {
    let mut three = Three::of(|_| alarms()).await;
    let (leader, at) = (three.leader_id(), three.leader_id() % 3 + 1);
    let (mut follower, node) = (three.alarms(at).follow(&0), three.node(at).clone());
    assert_eq!(follower.next().await.unwrap(), []);
    let others = async {
        for _ in 0..20 {
            three.alarms(leader).propose(&(1, 0)).await.unwrap();
            tokio::time::sleep(LONG / 100).await;
        }
        assert_eq!(node.queries_answered(), Some(2), "one for each call of `next`");
        three.alarms(leader).propose(&(0, 4_000)).await.unwrap();
        three.site.stop(&[leader]).await;
        Instant::now()
    };
    let (answer, set) = tokio::join!(follower.next(), others);
    assert_eq!(answer.unwrap().len(), 1);
    assert!(set.elapsed() < Duration::from_millis(4_500), "{:?}", set.elapsed());
}

#[tokio::test(start_paused = true)]
async fn member_that_is_cut_off_sends_its_waiters_away_within_two_seconds() {
    for is_leader in [true, false] {
        let three = Three::of(|_| alarms()).await;
        let at = if is_leader { three.leader_id() } else { three.leader_id() % 3 + 1 };
        let mut waiter = three.node(at).waiter(vec![0].into()).unwrap();
        assert!(timeout(LONG, waiter.changed()).await.is_err());
        three.site.part(&[at]);
        timeout(Duration::from_millis(2_050), waiter.changed()).await.unwrap().unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn read_at_a_position_waits_for_it_needs_no_leader_and_refuses_another_history() {
    let three = Three::of(|_| alarms()).await;
    let [leader, behind, other] = [0, 1, 2].map(|it| (three.leader_id() + it - 1) % 3 + 1);
    three.site.part(&[behind]);
    let mut follower = three.alarms(other).follow(&0);
    three.alarms(leader).propose(&(0, 0)).await.unwrap();
    while follower.next().await.unwrap().is_empty() {}
    let position: Position = follower.position().unwrap().to_string().parse().unwrap();
    three.site.part(&[other]);
    let read =
        async |at, position| three.alarms(at).read_at_least(&0, position).await.map(|it| it.len());
    assert_eq!(read(behind, position).await, Err(TypedError::Node(ReadError::TimedOut)));
    assert_eq!(read(other, position).await, Ok(1));
    let mut foreign = position;
    foreign.history = Some(HistoryId(7));
    assert_eq!(read(other, foreign).await, Err(TypedError::Node(ReadError::OtherHistory)));
    foreign.history = None;
    assert!(read(other, foreign).await.is_err(), "that read is linearizable");
}

#[test]
fn answers_differ_by_the_order_of_any_list_and_not_by_that_of_a_set() {
    let of_list = |items: [u8; 2]| answer_digest(&std::collections::LinkedList::from(items), &[]);
    assert_ne!(of_list([1, 2]), of_list([2, 1]));
    let of_set = || answer_digest(&(0..100).collect::<HashSet<u8>>(), &[]);
    assert_eq!(of_set(), of_set());
    let of_pairs = || answer_digest(&Pairs((0..100).zip(0..100).collect()), &[]);
    assert_eq!(of_pairs(), of_pairs());
    let of_ranking = |pairs| answer_digest(&Ranking(pairs), &[]);
    assert_ne!(of_ranking([(1, 1), (2, 2)]), of_ranking([(2, 2), (1, 1)]));
}

struct Pairs(std::collections::HashMap<u8, u8>);

/// A map that keeps its order.
struct Ranking([(u8, u8); 2]);

impl Serialize for Pairs {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(self.0.iter())
    }
}

impl Serialize for Ranking {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_map(self.0)
    }
}

#[tokio::test(start_paused = true)]
async fn waiter_is_sent_away_also_while_others_hold_all_turns() {
    let three = Three::of(|_| alarms()).await;
    let mut waiters =
        Vec::from_iter((0..17).map(|_| three.node(1).waiter(vec![0].into()).unwrap()));
    three.alarms(1).propose(&(0, 0)).await.unwrap();
    let (last, others) = waiters.split_last_mut().unwrap();
    let _turns = futures_util::future::join_all(others.iter_mut().map(|it| it.changed())).await;
    three.site.part(&[1]);
    timeout(Duration::from_millis(2_050), last.changed()).await.unwrap().unwrap_err();
}

#[test]
fn managed_machine_stays_unwind_safe() {
    fn is_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>(value: T) -> T {
        value
    }
    assert_eq!(is_safe(alarms()).restored_from(), None);
}
