//! Sessions: a retried command is applied once (thesis §6.3).
//!
//! The table is part of the replicated state: the same log gives the same table on every node,
//! evictions included. Serials and the order of use are in memory; outputs are on disk and are read
//! for a retry only.
//!
//! A session belongs to the owner that its last command has named. A command before version 6 names none, and does to every
//! session what it does in release 0.1.4. The next command with an owner adopts such a session.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use raft_core::{LogId, LogIndex, Prng};
use raft_server_protocol::commands::{
    Outcome, Output, Revision, Rules, SessionId, SessionSerial, StoreRefusal,
};
use rocksdb::WriteBatch;
use rustc_hash::FxHashMap;

use super::context::Context;
use crate::error::ReadError;
use crate::format::layout;
use crate::format::layout::SessionRecord;
use crate::storage::{Database, Family, KEPT_BYTES, session_index};

/// Set in each id that depends on a history. The other ids are log indexes.
const OF_HISTORY: u64 = 1 << 63;

/// What the session table contains for a command before it is applied.
pub(crate) enum Lookup {
    /// The command was not applied yet.
    New,
    /// The command was applied; this is its output.
    Applied(Bytes),
    /// The command must not be applied.
    Refused(StoreRefusal),
}

/// The session table, including the staged changes.
#[derive(Debug)]
pub(crate) struct Sessions {
    /// Clients do not choose the ids.
    by_id: FxHashMap<u64, LastCommand>,
    /// From the least to the most recently used. A command of one session that opens another uses
    /// both at one index: the older session comes first then.
    by_last_use: BTreeSet<(LogIndex, u64)>,
    /// Where `records` has the record of a session to write with the batch; `None` removes it. Sorted records are
    /// quicker to insert.
    staged: BTreeMap<u64, Option<Range<usize>>>,
    /// Records one after another, those that a later command of the same session replaces included.
    records: Vec<u8>,
}

/// A session's last command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LastCommand {
    serial: u64,
    used_at: LogIndex,
    owner: Owner,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Owner {
    /// The session has had no command since the start, and only its record on disk has the owner.
    Unread,
    Known(Option<u64>),
}

impl Sessions {
    /// Reads the table from disk.
    pub(crate) fn load(database: &Database) -> Result<Self, ReadError> {
        let mut sessions = Self {
            by_id: FxHashMap::default(),
            by_last_use: BTreeSet::new(),
            staged: BTreeMap::new(),
            records: Vec::new(),
        };
        session_index::read(database, &mut |id, serial, used_at| {
            sessions.by_id.insert(id, LastCommand { serial, used_at, owner: Owner::Unread });
            sessions.by_last_use.insert((used_at, id));
        })?;
        Ok(sessions)
    }

    /// Whether a command is new to its session.
    pub(crate) fn look_up(
        &self,
        database: &Database,
        command: SessionSerial,
        sender: Option<u64>,
    ) -> Result<Lookup, ReadError> {
        let Some(last) = self.by_id.get(&command.session.0) else {
            return Ok(Lookup::Refused(StoreRefusal::SessionExpired));
        };
        if let Some(sender) = sender {
            let owner = match last.owner {
                Owner::Unread => self.read(database, command.session.0, |it| it.owner)?,
                Owner::Known(owner) => owner,
            };
            if owner.is_some_and(|owner| owner != sender) {
                return Ok(Lookup::Refused(StoreRefusal::SessionExpired));
            }
        }
        if command.serial > last.serial {
            return Ok(Lookup::New);
        }
        if command.serial < last.serial {
            return Ok(Lookup::Refused(StoreRefusal::SessionStale { last_serial: last.serial }));
        }
        self.read(database, command.session.0, |it| {
            Lookup::Applied(Bytes::copy_from_slice(it.output))
        })
    }

    /// Opens a session for the command at an entry.
    pub(crate) fn open(&mut self, at: LogId, revision: Revision, context: Context) -> SessionId {
        // A node that joins a recovered cluster may still name the history before the recovery, but the terms differ.
        let base = |history| Prng::new(at.term.get() ^ history).next_u64();
        let session = SessionId(match context.history {
            Some(history) => base(history).wrapping_add(at.index.get()) | OF_HISTORY,
            None => at.index.get(),
        });
        let output = Output { revision, outcome: Outcome::SessionOpened { session } };
        let output = output.encode_by(context.rules);
        self.record(SessionSerial { session, serial: 0 }, at.index, context.owner, &output);
        session
    }

    /// Evicts the least recently used sessions until no more than `sessions_max` are left.
    pub(crate) fn evict_beyond(&mut self, sessions_max: usize) {
        for _ in sessions_max..self.by_id.len() {
            self.evict_oldest();
        }
    }

    /// Evicts the sessions whose last command is before this index.
    pub(crate) fn evict_before(&mut self, used_from: LogIndex) {
        while self.by_last_use.first().is_some_and(|(used_at, _)| *used_at < used_from) {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        if let Some((_, oldest)) = self.by_last_use.pop_first() {
            self.by_id.remove(&oldest);
            self.staged.insert(oldest, None);
        }
    }

    /// Keeps the output of a command, unless the command evicted its own session.
    pub(crate) fn keep_output(
        &mut self,
        command: SessionSerial,
        at: LogIndex,
        output: &[u8],
        revision: Revision,
        Context { rules, owner, .. }: Context,
    ) {
        if !self.by_id.contains_key(&command.session.0) {
            return;
        }
        if output.len() > rules.kept_output_bytes_max {
            let not_kept = Output { revision, outcome: Outcome::OutputNotKept };
            self.record(command, at, owner, &not_kept.encode_by(rules));
        } else {
            self.record(command, at, owner, output);
        }
    }

    /// Memory that the staged changes take up, in bytes, approximately.
    pub(crate) fn staged_bytes(&self) -> u64 {
        self.records.len() as u64 + self.staged.len() as u64 * Rules::weight(&[], &[])
    }

    /// Adds the staged changes to the batch.
    pub(crate) fn write_to(&self, database: &Database, batch: &mut WriteBatch) {
        let family = &database.family(Family::Sessions);
        for (id, record) in &self.staged {
            match record {
                Some(at) => {
                    let record = &self.records[at.clone()];
                    batch.put_cf(family, layout::session_key(*id), record);
                    session_index::put(batch, *id, record);
                }
                None => {
                    batch.delete_cf(family, layout::session_key(*id));
                    session_index::delete(batch, *id);
                }
            }
        }
    }

    /// The batch is written.
    pub(crate) fn written(&mut self) {
        self.staged.clear();
        self.records.clear();
        self.records.shrink_to(KEPT_BYTES);
    }

    fn record(&mut self, command: SessionSerial, at: LogIndex, owner: Option<u64>, output: &[u8]) {
        let id = command.session.0;
        let last = LastCommand { serial: command.serial, used_at: at, owner: Owner::Known(owner) };
        if let Some(before) = self.by_id.insert(id, last) {
            self.by_last_use.remove(&(before.used_at, id));
        }
        self.by_last_use.insert((at, id));
        let start = self.records.len();
        SessionRecord { serial: command.serial, used_at: at, owner, output }
            .encode(&mut self.records);
        self.staged.insert(id, Some(start..self.records.len()));
    }

    fn read<T>(
        &self,
        database: &Database,
        id: u64,
        part_of: impl FnOnce(SessionRecord<'_>) -> T,
    ) -> Result<T, ReadError> {
        if let Some(Some(at)) = self.staged.get(&id) {
            return Ok(part_of(SessionRecord::decode(&self.records[at.clone()])?));
        }
        let record = database
            .db()
            .get_pinned_cf(&database.family(Family::Sessions), layout::session_key(id))
            .map_err(|source| ReadError::io("reading a session", source))?;
        match record {
            Some(record) => Ok(part_of(SessionRecord::decode(&record)?)),
            None => {
                let detail = format!("the record of session {id} is missing");
                Err(ReadError::Corrupt { detail })
            }
        }
    }
}
