//! Reads of every consistency, at the leader and at followers.

use std::time::Duration;

use raft_core::{FollowerReads, Refusal};
use raft_server_node::{Consistency, ReadError, ReadOutput};

use super::cluster::{
    A_WHILE, LINEARIZABLE, bytes, count, current, led, nodes, nodes_with_short_timeout, status,
    write_all,
};

fn local(staleness_max: Duration) -> Consistency {
    Consistency::Local { staleness_max: Some(staleness_max) }
}

#[test]
fn every_node_serves_linearizable_reads() {
    let (mut c, _) = led(nodes(3).follower_reads(FollowerReads::ReadIndex));
    for written in 1..=10 {
        write_all(&mut c, ["add"]);
        for node in 1..=3 {
            for consistency in [LINEARIZABLE, Consistency::Leased] {
                let read = count(&mut c, node, consistency);
                assert_eq!(read, Ok(current(&written.to_string())), "node {node}");
            }
        }
    }
}

#[test]
fn a_local_read_needs_no_leader_while_the_state_is_recent() {
    const AGE: Duration = Duration::from_secs(600);
    let (mut c, _) = led(nodes(3).follower_reads(FollowerReads::ReadIndex));
    write_all(&mut c, ["add"]);
    assert_eq!(count(&mut c, 2, local(AGE)), Ok(current("1")), "confirmed by the leader");
    c.cut_off(2);
    write_all(&mut c, ["add"]);
    c.run_for(A_WHILE);
    let read = count(&mut c, 2, local(AGE));
    assert_eq!(read, Ok(ReadOutput { output: bytes("1"), staleness: Some(A_WHILE) }));
}

#[test]
fn a_local_read_is_refused_with_the_age_of_the_state() {
    let (mut c, _) = led(nodes_with_short_timeout(3).follower_reads(FollowerReads::ReadIndex));
    count(&mut c, 2, local(Duration::MAX)).expect("served");
    c.cut_off(2);
    c.run_for(A_WHILE);
    let read = count(&mut c, 2, local(Duration::ZERO));
    let Err(ReadError::Refused(Refusal::TooStale { staleness: Some(staleness) })) = read else {
        panic!("{read:?}")
    };
    let age = count(&mut c, 2, local(Duration::MAX)).expect("served").staleness.expect("known");
    assert!(age >= staleness, "{age:?} {staleness:?}");
}

/// With the lease a leader that is cut off still serves what it has, until the lease ends.
#[test]
fn a_leader_with_a_lease_serves_leased_reads_without_messages() {
    let (mut c, _) = led(nodes(3).leases(Duration::from_secs(1)));
    write_all(&mut c, ["add"]);
    assert_eq!(count(&mut c, 1, LINEARIZABLE), Ok(current("1")));
    c.cut_off(1);
    assert_eq!(count(&mut c, 1, Consistency::Leased), Ok(current("1")));
    assert!(status(&mut c, 1).raft.lease_end.is_some());
}
