//! What a node with self-repair writes down beside its data, for the time when that cannot be read.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use raft_core::Identity;
use raft_server_node::HistoryId;
use raft_storage::data_directory::{self, IdentityFile, IdentityRecord, Stage};

use crate::data::node_record::NodeRecord;
use crate::process::exit::{Exit, Failure};
use crate::server::{LOG_DIRECTORY, open_failure};

/// The directory in a data directory that has the note, and the data that is set aside.
pub(super) const REPAIR_DIRECTORY: &str = "self-repair";

const HISTORY: &str = "history";
const EPOCH: &str = "epoch";
const DAMAGE: &str = "damage";
const AGREED: &str = "agreed";

/// To which history the data belongs, and how far its repair is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::server) struct Note {
    pub(super) identity: Identity,
    pub(super) history: HistoryId,
    /// As in the node's record. A recovery raises it, and begins another history with the same data.
    pub(super) epoch: u64,
    /// The error that has shown the data to be damaged. Until the agreement it counts only for the next start.
    pub(super) damage: Option<String>,
    /// Whether that history has agreed. A part of the data may have been moved then.
    pub(super) is_agreed: bool,
}

impl Note {
    pub(super) const fn of(record: &NodeRecord, history: HistoryId) -> Self {
        Self {
            identity: record.identity,
            history,
            epoch: record.epoch,
            damage: None,
            is_agreed: false,
        }
    }

    /// The note about the data that is there now. `None` without one that can be read.
    pub(in crate::server) fn read(data_dir: &Path) -> Option<Self> {
        let stored = file(data_dir).read_record().ok()??;
        let note = Self {
            identity: stored.identity,
            history: stored.fact(HISTORY)?.parse().ok()?,
            epoch: stored.fact(EPOCH)?.parse().ok()?,
            damage: stored.fact(DAMAGE).map(str::to_owned),
            is_agreed: stored.fact(AGREED).is_some(),
        };
        let is_current = match NodeRecord::read(data_dir) {
            Ok(Some(record)) => (record.identity, record.epoch) == (note.identity, note.epoch),
            Ok(None) => note.is_agreed || data_dir.join(LOG_DIRECTORY).exists(),
            Err(_) => true,
        };
        is_current.then_some(note)
    }

    /// Durable on return.
    pub(super) fn write(&self, data_dir: &Path) -> Result<(), Failure> {
        let facts = [
            Some((HISTORY, self.history.to_string())),
            Some((EPOCH, self.epoch.to_string())),
            self.damage.as_ref().map(|it| (DAMAGE, it.replace(char::is_control, " "))),
            self.is_agreed.then(|| (AGREED, "yes".to_owned())),
        ];
        let facts = facts.into_iter().flatten().map(|(name, value)| (name.to_owned(), value));
        let record =
            IdentityRecord { identity: self.identity, stage: Stage::Ready, facts: facts.collect() };
        data_directory::create(&directory(data_dir))
            .and_then(|()| file(data_dir).write_record(&record))
            .map_err(|error| open_failure(&error.into()))
    }

    /// The data has opened. So a note about other data is removed, and so is one about damage: an operator has turned
    /// self-repair off to try the data again.
    pub(in crate::server) fn remove_outdated(data_dir: &Path) -> Result<(), Failure> {
        let is_current = Self::read(data_dir).is_some_and(|it| it.damage.is_none());
        if is_current { Ok(()) } else { Self::remove(data_dir) }
    }

    pub(super) fn remove(data_dir: &Path) -> Result<(), Failure> {
        let path = file(data_dir).path();
        if !path.exists() {
            return Ok(());
        }
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Failure::new(
                Exit::Storage,
                format!("cannot remove {}: {error}", path.display()),
            )),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

pub(super) fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join(REPAIR_DIRECTORY)
}

fn file(data_dir: &Path) -> IdentityFile {
    IdentityFile::new(&directory(data_dir), "raft-repair", 1)
}
