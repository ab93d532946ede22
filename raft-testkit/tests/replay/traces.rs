//! The trace of an incident, and the command that shows it.

use raft_testkit::replay::Window;
use raft_testkit::trace::format::Format;
use raft_testkit::trace::record::{Loss, RecordKind, Role, Trace};
use raft_testkit::trace::view::TraceView;

use super::recorded_nodes::Recorded;
use crate::program::program;

/// Nothing that node 1 sends arrives, and another node is elected.
pub(super) fn cut_off(third: u64) -> Recorded {
    let mut nodes = Recorded::with(third, 1 << 20);
    nodes.cut.extend([(1, 2), (1, third)]);
    nodes.run(3000);
    nodes
}

fn count(trace: &Trace, kind: &RecordKind) -> u64 {
    trace.records.iter().filter(|record| record.kind == *kind).count() as u64
}

/// The clocks of the nodes are hours apart, and their wall clocks days.
#[test]
fn every_message_is_sent_before_it_arrives_and_soon_before() {
    let replay = cut_off(3).replay(&[1, 2, 3]);
    let mut window = Window::default();
    window.is_folded = false;
    let trace = replay.trace(replay.election(2).unwrap(), window);
    let handled: Vec<_> =
        trace.records.iter().filter(|it| it.kind == RecordKind::MessageHandled).collect();
    assert!(handled.len() > 500, "{}", handled.len());
    for record in handled {
        let sending = trace.record(record.cause.unwrap()).unwrap();
        assert_eq!((&sending.kind, &sending.message), (&RecordKind::MessageSent, &record.message));
        assert!(record.time - sending.time <= 2_000_000, "{record:?}");
    }
}

#[test]
fn folded_rows_count_what_they_leave_out() {
    let replay = cut_off(3).replay(&[1, 2, 3]);
    let (election, mut window) = (replay.election(2).unwrap(), Window::default());
    let folded = replay.trace(election, window);
    window.is_folded = false;
    let (whole, lost) =
        (replay.trace(election, window), RecordKind::MessageLost { why: Loss::NeverArrived });
    let left_out = folded
        .records
        .iter()
        .map(|it| if let RecordKind::Folded { lost, .. } = it.kind { lost } else { 0 });
    let (left_out, shown, all) =
        (left_out.sum::<u64>(), count(&folded, &lost), count(&whole, &lost));
    assert!(
        shown >= 4 && left_out > shown && (all - 6..=all).contains(&(shown + left_out)),
        "{shown} {left_out} {all}"
    );
    assert!(
        folded.records.len() * 10 < whole.records.len(),
        "{}",
        Format::Terminal.render(&folded)
    );
    for format in Format::ALL.into_iter().filter(|&format| format != Format::Tla) {
        assert!(format.render(&folded).len() > 1000, "{format}");
    }
    assert_eq!(Trace::read(&mut Format::Records.render(&folded).as_bytes()).unwrap(), folded);
}

#[test]
fn causes_of_an_election_lead_back_to_the_last_message_of_the_old_leader() {
    let replay = cut_off(3).replay(&[1, 2, 3]);
    let trace = replay.trace(replay.election(2).unwrap(), Window::default());
    let elected = trace
        .records
        .iter()
        .find(|it| matches!(it.kind, RecordKind::RoleChanged { to: Role::Leader, .. }));
    let chain = TraceView::new(&trace).causes(elected.unwrap().sequence);
    assert_eq!(
        (&chain[0].kind, chain[0].node.unwrap().get()),
        (&RecordKind::MessageSent, 1),
        "{chain:#?}"
    );
    assert!(chain.iter().any(|record| record.kind == RecordKind::TimerFired));
}

#[test]
fn command_begins_with_the_answer_and_says_what_is_wrong_with_its_arguments() {
    let directory = tempfile::tempdir().unwrap();
    let (file, other) = (directory.path().join("a.recording"), directory.path().join("other"));
    std::fs::write(&file, cut_off(3).files(&[1, 2, 3])).unwrap();
    std::fs::write(&other, "text").unwrap();
    let run = |path: &std::path::Path, options: &[&str]| {
        let output = program().arg("replay").arg(path).args(options).output().unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };
    let (code, text) = run(directory.path(), &[]);
    assert!(code == 0 && text.starts_with("Node ") && text.contains("0 differences"), "{text}");
    assert!(text.contains(" messages, ") && text.contains("lost (never arrived)"), "{text}");
    assert!(run(&file, &["--at", "1.2"]).1.starts_with("No election"));
    assert!(run(&file, &["--to", "jsonl"]).1.starts_with('{'));
    let page = directory.path().join("page.html");
    let (code, text) = run(&file, &[other.to_str().unwrap(), "--out", page.to_str().unwrap()]);
    assert!(code == 0 && text.contains("other: it is not a recording"), "{text}");
    assert!(std::fs::read_to_string(page).unwrap().contains("<svg"));
    let wrong = [
        (&other, &["--out", other.to_str().unwrap()][..], "--out names a recording"),
        (&file, &["--to", "tla"], "the format tla"),
        (
            &file,
            &["--term", "9"],
            "no election of term 9; it has 2 elections, from term 1 to term 2",
        ),
        (
            &file,
            &["--at", "2020-01-01T00:00:00Z"],
            "not in the recording, which covers 0.000 s (2027-",
        ),
        (&file, &["--why", "99999"], "no record has the number 99999"),
        (&other, &[], "other: it is not a recording"),
    ];
    for (path, options, expected) in wrong {
        let (code, text) = run(path, options);
        assert!(code == 2 && text.contains(expected), "{text}");
    }
}
