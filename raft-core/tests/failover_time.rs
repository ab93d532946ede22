//! How long a cluster is without a leader after a crash, in virtual time.

use raft_testkit::{Cluster, Crash, Timers, append};

use crate::steps::{leader, millis};

const SEEDS: u64 = 400;

/// Which followers receive the last heartbeat of the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LastHeartbeat {
    /// All: the times of their last contact are equal.
    ReachesAll,
    /// One, so that it protects the leader for a heartbeat interval longer than the others.
    ReachesOne,
    /// All, and their transports report that the connection is lost.
    ConnectionLost,
}

/// The time from the crash of the leader to the next leader, in milliseconds. Each disk takes 3 ms for
/// a write.
fn milliseconds_without_leader(seed: u64, size: usize, last: LastHeartbeat) -> u64 {
    let mut c =
        Cluster::new(size).scenario("failover time").seed(seed).timers(Timers::On).untraced();
    for node in 1..=size as u64 {
        c.disk_takes(node, millis(3));
    }
    c.run_until(millis(5_000), |c| leader(c).is_some());
    let crashed = leader(&c).expect("the condition was met");
    // The crash is at any time between two heartbeats.
    c.run_for(millis(300 + seed * 7 % 60));
    if last == LastHeartbeat::ReachesOne {
        c.heartbeat(crashed);
        let receiver = (1..=size as u64)
            .filter(|&node| node != crashed)
            .nth(usize::from(seed.is_multiple_of(2)));
        c.deliver(append().to(receiver.expect("a cluster of three or more")));
    }
    c.crash(crashed, Crash::LoseUnsynced);
    if last == LastHeartbeat::ConnectionLost {
        for node in (1..=size as u64).filter(|&node| node != crashed) {
            c.peer_unreachable(node, crashed);
        }
    }
    let mut passed = 0;
    while leader(&c).is_none() {
        assert!(passed < 10_000, "seed {seed}: no leader after {passed} ms");
        c.run_for(millis(1));
        passed += 1;
    }
    passed
}

/// The times of all seeds, ascending.
fn distribution(size: usize, last: LastHeartbeat) -> Vec<u64> {
    let mut times: Vec<u64> =
        (0..SEEDS).map(|seed| milliseconds_without_leader(seed, size, last)).collect();
    times.sort_unstable();
    times
}

fn percentile(times: &[u64], percent: usize) -> u64 {
    times[(times.len() - 1) * percent / 100]
}

#[test]
fn a_crashed_leader_is_replaced_within_two_election_timeouts() {
    for size in [3, 5] {
        // The median and the longest time that are permitted.
        for (last, median_max, most_max) in [
            (LastHeartbeat::ReachesAll, 400, 600),
            (LastHeartbeat::ReachesOne, 370, 560),
            (LastHeartbeat::ConnectionLost, 200, 400),
        ] {
            let times = distribution(size, last);
            let [median, p90, p99, most] = [50, 90, 99, 100].map(|of| percentile(&times, of));
            println!(
                "{size} nodes, {last:?}, in ms: median {median}, 90 % {p90}, 99 % {p99}, most {most}"
            );
            assert!(median <= median_max, "{size} nodes, {last:?}: median {median} ms");
            assert!(most <= most_max, "{size} nodes, {last:?}: at most {most} ms");
        }
    }
}
