//! Hosts keep their groups alive, and share their links among them, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Budget, GroupId, MembershipChange, Priority, ReadConsistency, Refusal, Term};
use raft_server_groups::{Finding, Start};
use raft_server_node::ProposeError;
use raft_testkit::Counter;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::linked_hosts::{Hosts, LONG, Links, NODES, RESERVE_BYTES};

const SECOND: Duration = Duration::from_secs(1);
const DISTANT: Links = Links { delay: Duration::from_millis(150), ..Links::QUICK };

async fn hosts_with(groups: u64, links: Links) -> Hosts {
    let hosts = Hosts::start(links).await;
    hosts.create(groups).await;
    hosts.let_first_lead().await;
    hosts
}

async fn write(hosts: &Hosts, host: usize, group: u64) {
    hosts.member(host, group).propose_within("1".into(), LONG).await.unwrap();
}

fn terms(hosts: &Hosts) -> Vec<Term> {
    hosts.all[1]
        .groups()
        .into_iter()
        .map(|group| hosts.member(1, group.get()).leadership().term)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn idle_groups_send_nothing_also_at_round_trips_of_300_ms() {
    for links in [Links::QUICK, DISTANT] {
        let hosts = hosts_with(10, links).await;
        write(&hosts, 1, 0).await;
        sleep(2 * SECOND).await;
        assert_eq!(hosts.messages_during(sleep(LONG)).await, 0);
        assert!(hosts.all.iter().all(|host| host.status().asleep == 10));
        assert_eq!(
            hosts.member(2, 0).status().await.raft.commit_index,
            hosts.member(0, 0).status().await.raft.commit_index
        );
    }
}

/// Each write has an append and an announcement of its commit for each follower, with their responses.
#[tokio::test(start_paused = true)]
async fn appends_replace_the_heartbeats_of_a_busy_group() {
    const WRITES: u64 = 100;
    let hosts = hosts_with(1, Links::QUICK).await;
    let writes = async {
        for _ in 0..WRITES {
            write(&hosts, 0, 0).await;
            sleep(SECOND / 10).await;
        }
    };
    let messages = hosts.messages_during(writes).await;
    assert!(messages <= 8 * WRITES + WRITES / 2, "{messages}");
}

#[tokio::test(start_paused = true)]
async fn host_that_returns_empty_keeps_no_group_awake_and_learns_of_each() {
    let mut hosts = hosts_with(10, Links::QUICK).await;
    hosts.replace_third(true).await;
    sleep(LONG).await;
    let (reports, reported) = mpsc::channel();
    hosts.all[2].on_unknown_group(move |unknown| reports.send(unknown).unwrap_or_default());
    assert_eq!(hosts.messages_during(sleep(SECOND * 3 / 2)).await, 0);
    assert!(
        reported
            .try_iter()
            .take(10)
            .map(|it| (it.group.get(), it.is_from_leader))
            .eq((0..10).map(|it| (it, true)))
    );

    let joined = hosts.all[2].create(GroupId(0), Start::join(), Counter::default()).await.unwrap();
    sleep(LONG).await;
    assert_eq!(hosts.all[0].status().asleep, 10);
    let advice = Finding::NotAdmitted(1, GroupId(0), joined.identity().incarnation);
    assert!(hosts.all[2].explain().findings.contains(&advice));
    assert!(
        joined.status().await.counters.messages_received > 0,
        "its leader has not contacted it"
    );
}

#[tokio::test(start_paused = true)]
async fn follower_that_has_missed_a_write_gets_it_without_a_request() {
    let hosts = hosts_with(1, Links::QUICK).await;
    let cuts = [&hosts.network.without_messages, &hosts.network.without_notes];
    cuts.iter().for_each(|cut| cut.lock().unwrap().extend([NODES[2]]));
    write(&hosts, 0, 0).await;
    sleep(LONG).await;
    assert_eq!(hosts.messages_during(sleep(LONG)).await, 0);
    cuts.iter().for_each(|cut| cut.lock().unwrap().clear());
    sleep(3 * SECOND).await;
    assert_eq!(
        hosts.member(2, 0).status().await.raft.commit_index,
        hosts.member(0, 0).status().await.raft.commit_index
    );
}

#[tokio::test(start_paused = true)]
async fn leader_whose_host_passes_only_beacons_serves_no_read_and_is_replaced() {
    let hosts = hosts_with(1, Links::QUICK).await;
    let before = terms(&hosts);
    hosts.network.without_messages.lock().unwrap().insert(NODES[0]);
    assert!(hosts.member(0, 0).read_barrier(ReadConsistency::Linearizable).await.is_err());
    sleep(LONG).await;
    assert!(terms(&hosts) > before);
}

#[tokio::test(start_paused = true)]
async fn host_that_reaches_nobody_counts_its_sleeping_followers_as_leaderless() {
    let hosts = hosts_with(3, Links::QUICK).await;
    sleep(LONG).await;
    let leaderless =
        async || (hosts.all[2].status().without_leader, hosts.all[2].report().await.leaderless());
    assert_eq!(leaderless().await, (0, 0));
    let cuts = [&hosts.network.without_messages, &hosts.network.without_notes];
    cuts.iter().for_each(|cut| _ = cut.lock().unwrap().insert(NODES[2]));
    sleep(LONG).await;
    assert_eq!(leaderless().await, (3, 3));
    cuts.iter().for_each(|cut| cut.lock().unwrap().clear());
    sleep(LONG).await;
    assert_eq!(leaderless().await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn idle_group_returns_to_its_preferred_voter() {
    let hosts = hosts_with(1, Links::QUICK).await;
    let cuts = [&hosts.network.without_messages, &hosts.network.without_notes];
    cuts.iter().for_each(|cut| cut.lock().unwrap().extend([NODES[2]]));
    let change = MembershipChange::SetPriority { node: NODES[2], priority: Priority(200) };
    hosts.member(0, 0).change_membership_within(change, None, LONG).await.unwrap();
    sleep(LONG).await;
    cuts.iter().for_each(|cut| cut.lock().unwrap().clear());
    sleep(LONG).await;
    assert_eq!(hosts.member(0, 0).leadership().leader, Some(NODES[2]));
}

/// The leader learns nothing of these requests.
#[tokio::test(start_paused = true)]
async fn followers_whose_requests_get_no_response_elect_another_leader() {
    let hosts = hosts_with(1, Links::QUICK).await;
    hosts.network.without_messages.lock().unwrap().insert(NODES[0]);
    let began = Instant::now();
    while hosts.member(1, 0).read_barrier(ReadConsistency::Linearizable).await.is_err() {
        assert!(began.elapsed() < LONG);
        sleep(SECOND / 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn read_within_its_bound_on_staleness_wakes_no_group() {
    let hosts = hosts_with(1, Links::QUICK).await;
    let follower = hosts.member(1, 0);
    follower.read_barrier(ReadConsistency::Linearizable).await.unwrap();
    sleep(LONG).await;
    follower.read_barrier(ReadConsistency::Local { staleness_max: 3 * LONG }).await.unwrap();
    assert_eq!(hosts.all[1].status().asleep, 1);
    let strict = async {
        drop(follower.read_barrier(ReadConsistency::Local { staleness_max: SECOND }).await)
    };
    assert!(hosts.messages_during(strict).await > 0, "beacons have renewed the state");
}

#[tokio::test(start_paused = true)]
async fn member_on_a_host_without_liveness_gets_heartbeats() {
    let mut hosts = Hosts::start(Links::QUICK).await;
    sleep(SECOND).await;
    hosts.replace_third(false).await;
    hosts.create(1).await;
    hosts.let_first_lead().await;
    for _ in 0..100 {
        assert_eq!(
            (hosts.all[0].status().asleep, hosts.member(2, 0).leadership().leader),
            (0, Some(NODES[0]))
        );
        sleep(SECOND / 10).await;
    }
}

/// Group 0 has small requests, and each other one a writer of large commands.
#[tokio::test(start_paused = true)]
async fn full_link_carries_writes_causes_no_election_and_hardly_delays_another_group() {
    const WRITERS: u64 = 24;
    let slow = Links { bytes_per_second: 500_000, ..Links::QUICK };
    for links in [slow, Links { bytes_per_second: 1_500_000, ..DISTANT }] {
        let hosts = hosts_with(1 + WRITERS, links).await;
        let (before, began, command) =
            (terms(&hosts), Instant::now(), Bytes::from(vec![b'0'; 64 << 10]));
        let writers = JoinSet::from_iter((1..=WRITERS).map(|group| {
            let (leader, command) = (hosts.member(0, group), command.clone());
            async move {
                let mut bytes = 0;
                while began.elapsed() < LONG {
                    leader.propose(command.clone()).await.unwrap();
                    bytes += command.len() as u128;
                }
                bytes
            }
        }));
        // Behind the commands of all writers, each would take more than a second.
        for _ in 0..25 {
            write(&hosts, 0, 0).await;
        }
        assert!(began.elapsed() < LONG, "{:?}", began.elapsed());
        let bytes: u128 = writers.join_all().await.into_iter().sum();
        let percent =
            bytes * 100_000 / began.elapsed().as_millis() / u128::from(links.bytes_per_second);
        assert!(percent >= 80, "{percent} %");
        assert_eq!(terms(&hosts), before);
    }
}

/// The command could not be committed, and no membership change after it either.
#[tokio::test(start_paused = true)]
async fn idle_leader_refuses_a_command_for_which_no_quorum_has_space() {
    for (free_bytes, is_third_down) in [(0, false), (0, true), (RESERVE_BYTES - 1, false)] {
        let hosts = hosts_with(1, Links::QUICK).await;
        hosts.free_bytes.lock().unwrap().insert(NODES[1], free_bytes);
        if is_third_down {
            hosts.all[2].shutdown().await;
        } else {
            hosts.free_bytes.lock().unwrap().insert(NODES[2], free_bytes);
        }
        sleep(LONG).await;
        let outcome = hosts.member(0, 0).propose("1".into()).await;
        let Err(ProposeError::Refused(Refusal::Busy { budget: Budget::DiskSpace, .. })) = outcome
        else {
            panic!("{outcome:?}")
        };
        hosts.free_bytes.lock().unwrap().remove(&NODES[1]);
        write(&hosts, 0, 0).await;
    }
}
