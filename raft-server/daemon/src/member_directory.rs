//! The directory `member`, in which etcd has all its data. Operators replace it to restore a member, and delete it to
//! reset one. A node has its files beside it, so it records what `member` held, and compares that at each start.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

pub use raft_server_operations::data::member_directory::MemberDirectory;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_store::{EtcdDatabase, EtcdLog};
use raft_storage::data_directory;

use crate::etcd_fence::snap_directory;

/// etcd's database in a data directory without a fence; see [`etcd_database`].
pub const ETCD_DATABASE: &str = "member/snap/db";
/// etcd's log in a data directory, unless `--wal-dir` names another place.
pub const ETCD_LOG: &str = "member/wal";
/// The file with a number that grows at each start and stop of the node, so that an earlier copy of `member` shows.
pub const RUN: &str = "member/raft-server.run";
const MEMBER: &str = "member";
/// The file with the mark. etcd ignores it.
const MARK: &str = "member/raft-server";
/// Follows the number in each of these files.
const EXPLANATION: &str = "This file belongs to the raft-server node whose data is beside `member`.\n\
                           A copy of `member` alone is no backup of that node.\n\
                           Delete this file only if the node says so: it may go back to the data in `member`.";

/// etcd's database in a data directory, also if a node has moved it aside.
#[must_use]
pub fn etcd_database(data_dir: &Path) -> PathBuf {
    snap_directory(data_dir).join("db")
}

/// The file that repeats the mark of a restored snapshot. It is gone once `snap` was replaced. etcd ignores it.
#[must_use]
pub fn snap_mark(data_dir: &Path) -> PathBuf {
    snap_directory(data_dir).join("raft-server")
}

/// Puts a mark into `member`, which is created if it is missing; durable on return.
///
/// # Errors
/// When the disk fails.
pub fn write_mark(data_dir: &Path, mark: u64) -> Result<(), Failure> {
    write_number(&data_dir.join(MARK), mark)
}

/// The mark in `member`.
///
/// # Errors
/// When it exists and cannot be read.
pub fn read_mark(data_dir: &Path) -> Result<Option<u64>, Failure> {
    read_number(&data_dir.join(MARK))
}

/// Removes the mark from `member`; durable on return.
///
/// # Errors
/// When the disk fails.
pub fn remove_mark(data_dir: &Path) -> Result<(), Failure> {
    fs::remove_file(data_dir.join(MARK))
        .and_then(|()| File::open(data_dir.join(MEMBER))?.sync_all())
        .map_err(|error| unusable(&data_dir.join(MARK), &error))
}

/// Repeats the mark beside a restored database; durable on return.
///
/// # Errors
/// When the disk fails.
pub fn write_snap_mark(data_dir: &Path, mark: u64) -> Result<(), Failure> {
    write_number(&snap_mark(data_dir), mark)
}

/// The mark in [`snap_mark`].
///
/// # Errors
/// When it exists and cannot be read.
pub fn read_snap_mark(data_dir: &Path) -> Result<Option<u64>, Failure> {
    read_number(&snap_mark(data_dir))
}

/// The number in [`RUN`].
///
/// # Errors
/// When it exists and cannot be read.
pub fn read_run(data_dir: &Path) -> Result<Option<u64>, Failure> {
    read_number(&data_dir.join(RUN))
}

/// Replaces the number in [`RUN`]; durable on return.
///
/// # Errors
/// When the disk fails.
pub fn write_run(data_dir: &Path, run: u64) -> Result<(), Failure> {
    write_number(&data_dir.join(RUN), run)
}

fn read_number(path: &Path) -> Result<Option<u64>, Failure> {
    match fs::read_to_string(path) {
        Ok(text) => u64::from_str_radix(text.lines().next().unwrap_or_default(), 16)
            .map(Some)
            .map_err(|_| unusable(path, &"it does not begin with a number")),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(unusable(path, &error)),
    }
}

fn write_number(path: &Path, number: u64) -> Result<(), Failure> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(".new");
    let parent = path.parent().unwrap_or(path);
    let write = || -> io::Result<()> {
        data_directory::create(parent).map_err(io::Error::other)?;
        let mut file = data_directory::create_file(draft.as_ref())?;
        writeln!(file, "{number:016x}\n{EXPLANATION}")?;
        file.sync_all()?;
        fs::rename(&draft, path)?;
        File::open(parent)?.sync_all()
    };
    write().map_err(|error| {
        Failure::new(Exit::Storage, format!("writing {} failed: {error}", path.display()))
    })
}

fn unusable(path: &Path, reason: &dyn fmt::Display) -> Failure {
    Failure::new(Exit::Storage, format!("{} cannot be used: {reason}", path.display()))
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Reads all of `member`.
///
/// # Errors
/// When the mark or the database exists and cannot be read.
pub fn read_member(data_dir: &Path) -> Result<MemberDirectory, Failure> {
    let mark = read_mark(data_dir)?;
    let path = etcd_database(data_dir);
    let database = match fs::metadata(&path) {
        // Opening a pipe would wait for its writer.
        Ok(found) if !found.is_file() => {
            return Err(unusable(&path, &"it is no file"));
        }
        Err(error) if is_missing(&error) => None,
        Ok(_) | Err(_) => {
            let hash = EtcdDatabase::open(&path).and_then(|it| it.content_hash());
            Some(hash.map_err(|error| unusable(&path, &error))?)
        }
    };
    let log = EtcdLog::read(&data_dir.join(ETCD_LOG), u64::MAX).ok();
    Ok(MemberDirectory { mark, database, log: log.map(|log| log.checksum.into()) })
}
