//! The permissions of the data directory. A node gives it mode 0700, so that only its user has access.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use raft_storage::data_directory::{is_shared, shown};
use rustix::process::geteuid;

use crate::process::exit::{Exit, Failure};

/// The permissions of group and others.
const OF_OTHER_USERS: u32 = 0o077;
/// Lets every user reach the files in a directory.
const SEARCH_BY_ALL: u32 = 0o001;

/// A warning before a start, if the directory exists and other users have access to it.
pub fn warning(path: &Path) -> Option<String> {
    let metadata = open_directory(path)?;
    let may_change = geteuid().is_root() || geteuid().as_raw() == metadata.uid();
    if !may_change || is_shared(path) {
        return still_open(path);
    }
    let result = "A start closes it to them if the file system permits that, so run a program that reads it as the node's user";
    Some(format!("{}. {result}", finding(path, &metadata)))
}

/// A warning about a directory that a start does not close to other users.
pub(crate) fn still_open(path: &Path) -> Option<String> {
    let result = "A node cannot close it, and an engine of your own does not start in a directory that is open to all: give the \
                  node a directory that belongs to its user alone";
    Some(format!("{}. {result}", finding(path, &open_directory(path)?)))
}

fn open_directory(path: &Path) -> Option<Metadata> {
    fs::metadata(path).ok().filter(|it| it.is_dir() && it.mode() & OF_OTHER_USERS != 0)
}

/// Refuses a directory in which every user could read the files of an engine, whose modes the node does not choose. Its group
/// may have access: that is how the owner of a volume lets the node in.
pub(crate) fn check_for_engine(path: &Path) -> Result<(), Failure> {
    let Some(open) = fs::metadata(path).ok().filter(|it| it.mode() & SEARCH_BY_ALL != 0) else {
        return Ok(());
    };
    let remedy = "the node cannot change that, and they could read the state machine's files. Give it a directory that belongs to \
                  its user alone, such as a new one within this one, and move its data there";
    Err(Failure::new(Exit::Config, format!("{}; {remedy}", finding(path, &open))))
}

fn finding(path: &Path, metadata: &Metadata) -> String {
    format!(
        "other users of this machine have access to the data directory {}: it has mode {:04o}",
        shown(path).display(),
        metadata.mode() & 0o7777
    )
}
