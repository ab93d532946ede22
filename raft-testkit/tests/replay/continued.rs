//! A cluster continues a recording.

use std::time::Duration;

use raft_core::{RoleKind, Term};
use raft_testkit::replay::{Point, ReplayError};
use raft_testkit::{Cluster, Crash, any, append};

use super::recorded_nodes::Recorded;
use super::traces::cut_off;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn election_happens_again_with_its_fault_and_does_not_with_one_heartbeat() {
    let directory = tempfile::tempdir().unwrap();
    let (file, mut nodes) = (directory.path().join("a.recording"), cut_off(3));
    std::fs::write(&file, nodes.files(&[1, 2, 3])).unwrap();
    let winner = nodes.at(2).core.leader().unwrap().get();

    let mut again = Cluster::from_recording(&file, Point::BeforeElection(2)).unwrap();
    let mut otherwise = again.fork();
    again.block(1);
    again.run_for(SECOND);
    assert_eq!((again.status(winner).role, again.status(winner).term), (RoleKind::Leader, Term(2)));

    otherwise.heartbeat(1);
    otherwise.deliver(append().from(1));
    otherwise.run_for(SECOND);
    assert_eq!((otherwise.status(1).role, otherwise.status(1).term), (RoleKind::Leader, Term(1)));
    otherwise.expect_converged();
}

/// At some of these points a write, a batch of the state machine or a message is in progress.
#[test]
fn every_point_continues_with_the_work_in_progress_and_survives_a_restart() {
    let replay = Recorded::with(3, 16 << 10).replay(&[1, 2, 3]);
    let end = replay.length();
    assert!(matches!(
        Cluster::from_replay(&replay, Point::At(end + SECOND)),
        Err(ReplayError::OutOfRange { .. })
    ));
    let (mut writes, mut messages) = (0, 0);
    for millis in 10..30 {
        let mut c =
            Cluster::from_replay(&replay, Point::At(end - Duration::from_millis(millis))).unwrap();
        writes += c.waiting_persists(1).len();
        messages += c.messages(&any()).len();
        let write = c.propose(1, "add 5");
        c.run_for(SECOND);
        c.expect(write).is_applied_with("5");
        c.crash(2, Crash::LoseUnsynced);
        c.restart(2);
        c.run_for(SECOND);
        c.expect_converged();
        assert_eq!(c.machine(2).total(), 5);
    }
    assert!(writes > 0 && messages > 0, "{writes} {messages}");
}

#[test]
fn member_without_a_recording_is_down_and_ids_may_have_gaps() {
    let replay = cut_off(101).replay(&[2, 101]);
    let mut c = Cluster::from_replay(&replay, Point::BeforeElection(2)).unwrap();
    c.run_for(SECOND);
    assert_eq!(c.status(101).term, Term(2));
    assert_eq!(c.trace().header.nodes.iter().map(|it| it.get()).collect::<Vec<_>>(), [1, 2, 101]);
    let refusal =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| c.restart(1))).unwrap_err();
    assert!(refusal.downcast::<String>().unwrap().contains("the recording lacks its state"));
}

#[test]
fn rules_are_checked_after_the_point() {
    let replay = Recorded::new().replay(&[1, 2, 3]);
    let mut c = Cluster::from_replay(&replay, Point::At(SECOND)).unwrap().without_panic();
    c.force_role(2, RoleKind::Leader);
    c.force_role(3, RoleKind::Leader);
    assert_eq!(c.violation().unwrap().rule, raft_testkit::Rule::ElectionSafety);
}
