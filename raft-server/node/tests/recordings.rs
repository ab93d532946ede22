//! When a node saves its recording, and what that may use.

use std::fs;
use std::path::Path;
use std::time::Duration;

use raft_core::ports::ConnectionFailure;
use raft_core::recording::{self, Cause, Note};
use raft_core::{NodeId, Term};
use raft_server_node::{Moment, Node, NodeHandle, RecordingError, RecordingOptions};
use raft_transport_mem::Hub;

use super::cluster::nodes;
use super::threaded::{Ports, config, within};

async fn start(options: RecordingOptions) -> NodeHandle {
    let builder = Ports::default().single().config(config(1, |it| *it = Node::settings()));
    builder.recording(options).start().await.expect("it starts")
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut names: Vec<_> =
        entries.map(|it| it.expect("an entry").file_name().display().to_string()).collect();
    names.sort();
    names
}

/// A thread writes the file, so the test has to look for it.
async fn saved(directory: &Path, cause: Cause) {
    let has_it =
        || names(directory).iter().any(|it| it.ends_with(&format!("-{}.recording", cause.name())));
    within(async {
        while !has_it() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn election_alarm_and_shutdown_each_leave_a_file_that_replays() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("recordings");
    let node = start(RecordingOptions::in_directory(&path)).await;
    saved(&path, Cause::LeaderChange).await;
    node.record_alarm();
    saved(&path, Cause::Alarm).await;
    node.shutdown().await;
    saved(&path, Cause::Shutdown).await;
    assert_eq!(names(&path).len(), 3, "{:?}", names(&path));
    for (moment, cause) in
        [(Moment::Election(Term(1)), Cause::LeaderChange), (Moment::Now, Cause::Shutdown)]
    {
        let contents = recording::read(node.recording(moment).await.unwrap().into()).unwrap();
        let [part] = &contents.parts[..] else { panic!("one part") };
        assert_eq!((part.label.cause, part.verify().unwrap().term()), (cause, Term(1)));
    }
}

/// Neither its term nor its leader ever changes.
#[tokio::test]
async fn node_without_a_leader_saves_why_its_connections_fail() {
    let (directory, hub) = (tempfile::tempdir().unwrap(), Hub::new());
    let (peer, failure) = (NodeId(2), ConnectionFailure::Refused);
    let builder = Ports::default().builder(&hub, 1, 3).connect(move |inbox| {
        inbox.connection_failed(peer, failure, "expired");
        Ok(hub.join(NodeId(1), inbox))
    });
    let builder = builder.config(config(1, |it| *it = Node::settings()));
    let _node =
        builder.recording(RecordingOptions::in_directory(directory.path())).start().await.unwrap();
    saved(directory.path(), Cause::LeaderChange).await;
    let file = fs::read(directory.path().join(&names(directory.path())[0])).unwrap();
    let notes = recording::read(file.into()).unwrap().parts.remove(0).notes;
    assert_eq!(notes[0].1, Note::Connection { peer, failure, reason: "expired".into() });
}

#[tokio::test]
async fn recording_after_a_restart_has_the_last_file_of_the_killed_process_if_it_is_recent() {
    for (age_millis, is_included) in [(60_000, true), (7_200_000, false)] {
        let directory = tempfile::tempdir().unwrap();
        let millis = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() - age_millis;
        let name = format!("000001-{millis}-00000001-term-1-leader.recording");
        fs::write(directory.path().join(name), "old").unwrap();
        let node = start(RecordingOptions::in_directory(directory.path())).await;
        assert_eq!(node.recording(Moment::Now).await.unwrap().starts_with(b"old"), is_included);
    }
}

#[test]
fn node_whose_runtime_is_dropped_saves_its_recording() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _node = runtime().block_on(start(RecordingOptions::in_directory(directory.path())));
    runtime().block_on(saved(directory.path(), Cause::Shutdown));
}

#[tokio::test]
async fn oldest_files_make_room_and_others_stay() {
    let directory = tempfile::tempdir().unwrap();
    let old = [
        "000001-1-00000001-term-1-leader.recording",
        "000002-2-00000001-term-1-stall.recording",
        "notes.txt",
    ];
    old.iter().for_each(|name| fs::write(directory.path().join(name), vec![0; 48_000]).unwrap());
    let node =
        start(RecordingOptions::in_directory(directory.path()).directory_bytes_max(96_000)).await;
    node.shutdown().await;
    saved(directory.path(), Cause::Shutdown).await;
    let found = names(directory.path());
    assert!(
        found[0] == old[1] && found[1].starts_with("000003-") && found.last().unwrap() == old[2],
        "{found:?}"
    );
}

#[tokio::test]
async fn no_file_is_written_into_the_reserve() {
    let directory = tempfile::tempdir().unwrap();
    let (asked, mut questions) = tokio::sync::mpsc::unbounded_channel();
    let free_bytes = move || Ok(asked.send(()).map_or(0, |()| 1_000_010));
    let node =
        start(RecordingOptions::in_directory(directory.path()).disk(1_000_000, free_bytes)).await;
    node.shutdown().await;
    drop(node);
    // The function is dropped with the last thread that saves.
    assert!(within(questions.recv()).await.is_some());
    while within(questions.recv()).await.is_some() {}
    assert_eq!(names(directory.path()), [""; 0]);
}

#[tokio::test]
async fn directory_that_cannot_be_read_does_not_withhold_the_ring() {
    let not_a_directory = tempfile::NamedTempFile::new().unwrap();
    let node = start(RecordingOptions::in_directory(not_a_directory.path())).await;
    assert!(matches!(node.saved_recordings(Moment::Now).await, Err(RecordingError::Directory(_))));
    assert!(recording::read(node.recording(Moment::Now).await.unwrap().into()).is_ok());
}

#[test]
fn node_records_only_if_it_is_told_to() {
    let mut c = nodes(2).node_builder(|node, builder| match node {
        1 => builder,
        _ => builder.recording(RecordingOptions::in_memory()),
    });
    let (plain, recording) = (c.node_handle(1), c.node_handle(2));
    assert!(matches!(c.block_on(plain.recording(Moment::Now)), Err(RecordingError::Off)));
    assert!(recording::read(c.block_on(recording.recording(Moment::Now)).unwrap().into()).is_ok());
}
