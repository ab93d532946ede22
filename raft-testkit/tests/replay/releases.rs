//! Recordings of other releases.
//!
//! `altered-core.recording` is of three [`Recorded`] nodes with the core of release 0.1.2 and two changes. That core ignores
//! `AcceptForwarded`, which node 2 gets at 2 s: only its state differs then. A leader steps down at `PeerUnreachable`, which node 1
//! gets at 2.5 s. From 5 s on the leader of term 2 is cut off, and at 6.5 s all are shut down.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::{Input, Term};
use raft_testkit::Cluster;
use raft_testkit::replay::{IncidentKind, Point, Replay, Window};
use raft_testkit::trace::format::Format;

use super::recorded_nodes::Recorded;
use crate::program::program;

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn altered() -> PathBuf {
    path("tests/replay/altered-core.recording")
}

/// Real nodes, of which node 1 leads term 2 and is killed.
#[test]
fn incident_of_release_0_1_2_is_explained_and_continued() {
    let file = path("../raft-server/tests/recorded/0.1.2-final/flight/leader-killed.recording");
    let replay = Replay::open(&[&file]).unwrap();
    assert!(replay.defect().is_none(), "{:?}", replay.defect());
    assert_eq!(replay.summary().matches("recorded by release 0.1.2").count(), 3);
    let election = replay.main_incident().unwrap();
    assert_eq!(election.kind, IncidentKind::Election(Term(3)));
    assert!(election.answer.contains("node 1"), "{}", election.answer);
    let mut c = Cluster::from_recording(file, Point::BeforeElection(3)).unwrap();
    c.run_for(Duration::from_secs(3));
    assert_eq!([2, 3].map(|node| c.status(node).term), [Term(3); 2]);
}

#[test]
fn replay_says_where_the_core_acts_differently_and_goes_on_from_the_next_checkpoint() {
    let replay = Replay::open(&[altered()]).unwrap();
    assert!(replay.defect().is_none(), "{:?}", replay.defect());
    let changes: Vec<_> =
        replay.incidents().iter().filter(|it| it.kind == IncidentKind::OtherRelease).collect();
    for (node, how) in [(1, "PeerUnreachable"), (2, "the state differs")] {
        let start = format!("node {node} acts differently in this release than in release 0.1.2");
        let parts = [&start, how, "goes on from the next checkpoint"];
        let found = changes.iter().find(|it| parts.iter().all(|part| it.answer.contains(part)));
        let change = found.unwrap_or_else(|| panic!("{changes:#?}"));
        assert!(!Format::Terminal.render(&replay.trace(change, Window::default())).is_empty());
    }
    let election = replay.main_incident().unwrap();
    assert_eq!(election.kind, IncidentKind::Election(Term(3)));
    assert!(election.answer.contains("failed in that direction only"), "{}", election.answer);
    assert!(replay.length().abs_diff(Duration::from_millis(6500)).as_millis() < 10);

    let output = program().arg("replay").arg(altered()).output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{printed}");
    assert!(
        printed.contains("node 1: recorded by release 0.1.2; this release acts differently"),
        "{printed}"
    );
}

#[test]
fn cluster_continues_after_a_change_between_releases_and_notes_it() {
    let replay = Replay::open(&[altered()]).unwrap();
    let mut c = Cluster::from_replay(&replay, Point::BeforeElection(3)).unwrap();
    assert_eq!([1, 2, 3].map(|node| c.status(node).term), [Term(2); 3]);
    assert!(format!("{:?}", c.trace().records).contains("node 1 acts differently"));
    c.run_for(Duration::from_secs(2));
    c.expect_converged();

    let in_gap = Cluster::from_replay(&replay, Point::At(Duration::from_millis(2700))).unwrap();
    let records = format!("{:?}", in_gap.trace().records);
    assert!(records.contains("is not recorded") && records.contains("node 1 acts differently"));
}

/// Two runs that are the same for two seconds. The file has a block of the second run among those of the first one.
#[test]
fn difference_from_a_recording_of_this_release_is_a_defect() {
    let [first, second] = [Input::Tick, Input::StepDown].map(|input| {
        let mut nodes = Recorded::with(3, 64 << 10);
        nodes.give(1, input);
        nodes.run(2000);
        frames(&nodes.files(&[1]))
    });
    let mut file = first.clone();
    let at = (1..first.len()).find(|&at| first[at] != second[at]).unwrap();
    file[at].clone_from(&second[at]);
    let replay = Replay::of(file.concat()).unwrap();
    assert_eq!(replay.defect().unwrap().kind, IncidentKind::Difference);
    assert!(replay.incidents().iter().all(|it| it.kind != IncidentKind::OtherRelease));
}

fn frames(file: &[u8]) -> Vec<Vec<u8>> {
    let is_start = |&at: &usize| at == file.len() || file[at..].starts_with(b"RAFT-REC");
    let starts: Vec<_> = (0..=file.len()).filter(is_start).collect();
    starts.windows(2).map(|it| file[it[0]..it[1]].to_vec()).collect()
}
