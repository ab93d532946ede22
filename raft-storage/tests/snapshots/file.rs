//! A snapshot in a file of its own.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use raft_core::{LogId, LogIndex, Membership, NodeId, Term};
use raft_storage::{SnapshotFileWriter, open_snapshot_file};
use tempfile::TempDir;

const LAST: LogId = LogId { term: Term(3), index: LogIndex(70) };

fn membership() -> (LogIndex, Membership) {
    (LogIndex(9), Membership::of_voters([NodeId(1), NodeId(2)]))
}

/// The files and directories at all levels.
fn all_within(directory: &Path) -> Vec<PathBuf> {
    let paths = directory.read_dir().into_iter().flatten().map(|it| it.expect("reads").path());
    paths.flat_map(|path| [all_within(&path), vec![path]].concat()).collect()
}

fn is_draft(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == "draft")
}

#[test]
fn written_file_is_read_back_with_its_metadata() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let data: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
    let mut writer = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    writer.write(&data).expect("writes");
    assert!(!path.exists(), "it is not complete");
    let metadata = writer.finish().expect("completes");
    assert_eq!((metadata.last, &metadata.membership), (LAST, &membership()));

    let mut reader = open_snapshot_file(&path).expect("opens");
    assert_eq!(*reader.metadata(), metadata);
    assert_eq!(reader.read_to_end(data.len()).expect("verifies"), data);
    let mode = path.metadata().expect("exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "other users must not read a backup");
    let names: Vec<_> = directory.path().read_dir().expect("reads").flatten().collect();
    assert_eq!(names.len(), 1, "only the file remains: {names:?}");
}

#[test]
fn abandoned_file_leaves_nothing() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let mut writer = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    writer.write(b"data").expect("writes");
    drop(writer);
    assert_eq!(directory.path().read_dir().expect("reads").count(), 0);
}

/// Each interrupted backup has another name, and together they would fill the disk.
#[test]
fn new_file_removes_only_what_killed_writers_have_left() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let create =
        |name| SnapshotFileWriter::create(path(name), LAST, membership()).expect("creates");
    let running = create("running");
    // A copy has the files of a writer, and nobody has its lock.
    for name in ["killed.partial", "recent.partial", "renamed"] {
        let copy = Command::new("cp").arg("-R").args(["running.partial", name].map(path)).status();
        assert!(copy.expect("runs").success());
    }
    fs::create_dir(path("foreign.partial")).expect("creates");
    for name in ["killed.partial", "recent.partial", "renamed", "running.partial"] {
        // A writer changes nothing but its draft.
        let is_written = |file: &PathBuf| name == "recent.partial" && is_draft(file);
        for file in all_within(&path(name)).iter().filter(|file| !is_written(file)) {
            File::open(file).and_then(|it| it.set_modified(UNIX_EPOCH)).expect("ages");
        }
    }

    create("new").finish().expect("completes");
    running.finish().expect("completes");
    let entries = directory.path().read_dir().expect("reads").flatten();
    let mut names: Vec<_> = entries.map(|it| it.file_name()).collect();
    names.sort();
    assert_eq!(names, ["foreign.partial", "new", "recent.partial", "renamed", "running"]);
}

/// Two backups of an idle cluster have the same name.
#[test]
fn second_writer_of_a_file_is_refused_and_leaves_the_first_alone() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let mut first = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    first.write(b"first").expect("writes");

    let error = SnapshotFileWriter::create(&path, LAST, membership()).expect_err("is refused");
    assert!(error.to_string().contains("another backup is writing this file"), "{error}");
    first.finish().expect("completes");
    let mut reader = open_snapshot_file(&path).expect("opens");
    assert_eq!(reader.read_to_end(5).expect("verifies"), b"first");
}

/// Others may write to the directory of a backup, and the backup may be allowed to write where they are not.
#[test]
fn removal_of_a_leftover_writes_through_no_link() {
    let directory = TempDir::new().expect("a temporary directory");
    let at = |name| directory.path().join(name);
    for name in ["elsewhere", "second.partial"] {
        fs::create_dir(at(name)).expect("creates");
    }
    fs::write(at("precious"), "kept").expect("writes");
    symlink(at("elsewhere"), at("first.partial")).expect("links");
    symlink(at("precious"), at("second.partial/LOCK")).expect("links");

    for name in ["first", "second"] {
        let writer = SnapshotFileWriter::create(at(name), LAST, membership()).expect("creates");
        writer.finish().expect("completes");
    }
    let created = fs::read_dir(at("elsewhere")).expect("lists").count();
    assert_eq!((created, &*fs::read_to_string(at("precious")).expect("reads")), (0, "kept"));
}

/// That is what a writer on another machine does if the share hides locks.
#[test]
fn writer_whose_directory_was_replaced_does_not_publish_the_draft_of_its_successor() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let first = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    fs::remove_dir_all(directory.path().join("backup.partial")).expect("removes");
    let mut second = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    second.write(b"second").expect("writes");

    let error = first.finish().expect_err("the draft is not its own");
    assert!(error.to_string().contains("another backup has removed it"), "{error}");
    assert!(!path.exists());
}

/// A writer that was paused while it began can continue in the directory of its successor.
#[test]
fn writer_does_not_publish_what_another_writes_to_the_path_of_its_own_draft() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("backup");
    let paused = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    let draft = all_within(directory.path()).into_iter().find(|it| is_draft(it)).expect("exists");
    drop(paused);
    let mut successor = SnapshotFileWriter::create(&path, LAST, membership()).expect("creates");
    successor.write(b"whole").expect("writes");
    fs::create_dir_all(draft.parent().expect("has one")).expect("creates");
    fs::write(directory.path().join("other"), "half").expect("writes");
    fs::rename(directory.path().join("other"), draft).expect("renames");

    successor.finish().expect("completes");
    let mut reader = open_snapshot_file(&path).expect("opens");
    assert_eq!(reader.read_to_end(5).expect("verifies"), b"whole");
}

#[test]
fn pipe_in_a_foreign_directory_holds_up_no_writer() {
    let directory = TempDir::new().expect("a temporary directory");
    let pipe = directory.path().join("foreign.partial/IDENTITY");
    fs::create_dir(directory.path().join("foreign.partial")).expect("creates");
    for command in [&["mkfifo"][..], &["touch", "-t", "200001010000"]] {
        let status = Command::new(command[0]).args(&command[1..]).arg(&pipe).status();
        assert!(status.expect("runs").success());
    }
    let writer = SnapshotFileWriter::create(directory.path().join("backup"), LAST, membership());
    writer.expect("creates").finish().expect("completes");
    assert!(pipe.exists());
}
