//! Sets the files of a stopped node aside, and brings them back. Nothing is deleted.
//!
//! The log leaves first and returns last, and the identity file leaves last and returns first. After a crash between
//! the two no node starts, and the identity file names the directory that has the rest. So either move can be completed.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use raft_server_operations::data::node_record::{DRAFT_DIRECTORY, IDENTITY_FILE, NodeRecord};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::restore::claim;
use raft_server_operations::server::{
    LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, open_failure,
};
use raft_storage::data_directory::{self, DirectoryLock};

use crate::member_directory::{MemberDirectory, write_mark};

/// The directory, inside the data directory, that has a data directory for each superseded node.
pub const SUPERSEDED_DIRECTORY: &str = "superseded";
/// The files of a node, in the order in which they leave.
const FILES: [&str; 5] =
    [LOG_DIRECTORY, STORE_DIRECTORY, SNAPSHOT_DIRECTORY, DRAFT_DIRECTORY, IDENTITY_FILE];

/// A data directory in which no node runs or is created meanwhile.
#[derive(Debug)]
pub struct StoppedNode {
    data_dir: PathBuf,
    record: NodeRecord,
    _locks: Vec<DirectoryLock>,
}

impl StoppedNode {
    /// Locks the directory from which this record was read.
    ///
    /// # Errors
    /// When another process uses the directory, or has changed the record.
    pub fn lock(data_dir: &Path, record: &NodeRecord) -> Result<Self, Failure> {
        let directories = [data_dir.to_owned(), data_dir.join(LOG_DIRECTORY)];
        let locks =
            directories.iter().filter(|it| it.exists()).map(|it| DirectoryLock::acquire(it));
        let locks = locks.collect::<Result<Vec<_>, _>>().map_err(|it| open_failure(&it.into()))?;
        let found = NodeRecord::read(data_dir).map_err(|error| open_failure(&error.into()))?;
        let Some(record) = found.filter(|found| found == record) else {
            let message = format!("another process has changed {}", data_dir.display());
            return Err(Failure::new(Exit::Locked, message));
        };
        Ok(Self { data_dir: data_dir.to_owned(), record, _locks: locks })
    }

    /// Replaces its record.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn write(self, record: &NodeRecord) -> Result<(), Failure> {
        record.write(&self.data_dir).map_err(|error| open_failure(&error.into()))
    }

    /// Moves its files to a directory that is a complete data directory afterwards, and returns that.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn set_aside(self) -> Result<PathBuf, Failure> {
        let aside = place_aside(&self.data_dir, &self.record);
        data_directory::create(&aside).map_err(|error| open_failure(&error.into()))?;
        let created = self.record.member.filter(MemberDirectory::is_created_by_node);
        if let Some(mark) = created.and_then(|it| it.mark) {
            write_mark(&aside, mark)?;
        }
        FILES.iter().try_for_each(|name| move_file(name, &self.data_dir, &aside))?;
        Ok(aside)
    }
}

/// Brings back what an interrupted move has left aside of the node with this record.
///
/// # Errors
/// When the disk fails, or another process uses the directory.
pub fn reunite(data_dir: &Path, record: &NodeRecord) -> Result<(), Failure> {
    let aside = place_aside(data_dir, record);
    if data_dir.join(LOG_DIRECTORY).exists() || !aside.exists() {
        return Ok(());
    }
    let _stopped = StoppedNode::lock(data_dir, record)?;
    FILES.iter().rev().try_for_each(|name| move_file(name, &aside, data_dir))
}

/// The directory of the superseded node that has put its mark into this `member`.
#[must_use]
pub fn find(data_dir: &Path, member: &MemberDirectory) -> Option<PathBuf> {
    let is_owner = |it: MemberDirectory| it.mark.is_some() && it.is_still(member);
    let entries = fs::read_dir(data_dir.join(SUPERSEDED_DIRECTORY)).ok()?;
    let mut owners = entries.flatten().map(|entry| entry.path()).filter(|path| {
        NodeRecord::read(path).ok().flatten().and_then(|it| it.member).is_some_and(is_owner)
    });
    // Of two copies, one may have lost votes and entries.
    owners.next().filter(|_| owners.next().is_none())
}

/// Moves a superseded node into a data directory that has none.
///
/// # Errors
/// When the disk fails, or the directory has a node.
pub fn bring_back(data_dir: &Path, aside: &Path) -> Result<(), Failure> {
    let _lock = claim(data_dir)?;
    let log = aside.join(LOG_DIRECTORY);
    // It is a data directory, so a node may run there.
    let stopped = log.exists().then(|| DirectoryLock::acquire(&log)).transpose();
    let _stopped = stopped.map_err(|error| open_failure(&error.into()))?;
    FILES.iter().rev().try_for_each(|name| move_file(name, aside, data_dir))
}

/// Named after the incarnation. An operator may have copied the node back from such a directory, which then stays.
fn place_aside(data_dir: &Path, record: &NodeRecord) -> PathBuf {
    let parent = data_dir.join(SUPERSEDED_DIRECTORY);
    let mut name = record.identity.incarnation.to_string();
    while parent.join(&name).join(IDENTITY_FILE).exists() {
        name.push('+');
    }
    parent.join(name)
}

/// Moves a file or a directory if it exists, and replaces nothing; durable on return.
fn move_file(name: &str, from: &Path, to: &Path) -> Result<(), Failure> {
    let (source, target) = (from.join(name), to.join(name));
    let rename = || -> io::Result<()> {
        if !source.try_exists()? {
            return Ok(());
        }
        if target.try_exists()? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        fs::rename(&source, &target)?;
        File::open(to)?.sync_all()?;
        File::open(from)?.sync_all()
    };
    rename().map_err(|error| {
        let (source, target) = (source.display(), target.display());
        Failure::new(Exit::Storage, format!("moving {source} to {target} failed: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, NodeId};
    use raft_server_operations::config;
    use raft_server_operations::server::new_record;

    use super::*;

    const MEMBER: MemberDirectory = MemberDirectory { mark: Some(7), database: None, log: None };

    /// A node of which a move has taken so many files before a crash.
    fn interrupted(data_dir: &Path, moved: usize) -> NodeRecord {
        let members = vec!["1=127.0.0.1:1/127.0.0.1:2".parse().unwrap()];
        let config = config::with_defaults(ClusterId(1), NodeId(1), members, data_dir).unwrap();
        let record = NodeRecord { member: Some(MEMBER), ..new_record(&config, None) };
        record.write(data_dir).unwrap();
        FILES[..4].iter().for_each(|name| fs::create_dir(data_dir.join(name)).unwrap());
        let aside = place_aside(data_dir, &record);
        fs::create_dir_all(&aside).unwrap();
        FILES[..moved].iter().for_each(|name| move_file(name, data_dir, &aside).unwrap());
        record
    }

    fn count(directory: &Path) -> usize {
        FILES.iter().filter(|name| directory.join(name).exists()).count()
    }

    #[test]
    fn interrupted_move_is_completed_in_either_direction() {
        for moved in 0..FILES.len() {
            let [one, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            reunite(one.path(), &interrupted(one.path(), moved)).unwrap();
            assert_eq!(count(one.path()), FILES.len());

            let (data_dir, record) = (other.path(), interrupted(other.path(), moved));
            let aside = StoppedNode::lock(data_dir, &record).unwrap().set_aside().unwrap();
            assert_eq!((count(data_dir), count(&aside)), (0, FILES.len()));
            assert_eq!(crate::member_directory::read_member(&aside).unwrap(), MEMBER);
            bring_back(data_dir, &find(data_dir, &MEMBER).unwrap()).unwrap();
            assert_eq!(count(data_dir), FILES.len());
        }
    }

    #[test]
    fn files_of_a_running_node_stay() {
        let directory = tempfile::tempdir().unwrap();
        let record = interrupted(directory.path(), 0);
        let _running = DirectoryLock::acquire(&directory.path().join(LOG_DIRECTORY)).unwrap();
        assert!(StoppedNode::lock(directory.path(), &record).is_err());
    }
}
