//! The store as a replicated state machine.

mod replacement;

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, DigestSink, QueryError, SnapshotSource, StateCheck, StateMachine, StorageFailure,
};
use raft_core::{Identity, LogId, LogIndex};
use raft_server_protocol::commands;
use raft_server_protocol::commands::{
    Command, FormatError, Outcome, Query, Revision, Rules, SessionSerial, StoreRefusal,
};
use raft_storage::data_directory::shown;

use crate::access::Grants;
use crate::apply::context::Context;
use crate::apply::etcd;
use crate::apply::store::Store;
use crate::error::{CallError, OpenError, ReadError};
use crate::etcd_types;
use crate::etcd_types::store::command::Op;
use crate::etcd_types::store::output;
use crate::etcd_types::{Error, store};
use crate::format::layout::State;
use crate::format::value::APART_BYTES_MIN;
use crate::format::version4::Version4;
use crate::format::version5::Version5;
use crate::format::version6::Version6;
use crate::maintenance::counter::CHANGES_PER_TALLY;
use crate::maintenance::digests::Digests;
use crate::maintenance::threads::Maintenance;
use crate::options::KvOptions;
use crate::read::reader::KvReader;
use crate::snapshot::{self, CapturedState, CheckpointFiles, Header, Origin};
use crate::storage::{Database, Rank, SharedDatabase, StoreDirectory, identity};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::state_machine::machine";

/// Commands after which a flush to table files is requested, however few bytes they have written.
const FLUSH_COMMANDS: u64 = 150_000;

/// The key-value store of one node.
///
/// Commands change memory until [`StateMachine::flush`], which writes the keys, the sessions and
/// the applied index to memory in one atomic batch. There is no second write-ahead log beside that of
/// the node: after a crash the store is in the state of some earlier batch, and the node applies the
/// rest of its log again.
///
/// [`StateMachine::durable_applied`] rises when a background thread has written the batches to table
/// files, after at most 56 MiB or 150,000 commands, and at each capture, restore, compaction and start.
///
/// A captured state is a checkpoint of the database: it shares the table files of the database, and
/// takes up space of its own once the database has replaced them. A restore builds a second
/// database beside the current one and then switches to it. A follower with the same release of RocksDB gets the files
/// of the checkpoint instead of its records.
pub struct KvStateMachine {
    identity: Identity,
    options: KvOptions,
    directory: StoreDirectory,
    store: Store,
    /// The database of `store`, for the readers.
    shared: SharedDatabase,
    /// What is on disk, without the staged changes.
    written: State,
    /// The applied index at the last requested flush to table files.
    flush_requested: LogIndex,
    maintenance: Maintenance,
    digests: Digests,
    rank: Rank,
    files_format: Option<String>,
    /// Set once the storage has failed: memory and disk may differ, and the machine refuses to
    /// apply or flush anything further.
    failed: Option<String>,
}

impl fmt::Debug for KvStateMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KvStateMachine")
            .field("state", &self.store.state)
            .field("written", &self.written)
            .finish_non_exhaustive()
    }
}

impl KvStateMachine {
    /// Opens the store in `dir`, or creates an empty one if the directory is missing or empty.
    ///
    /// # Errors
    /// When the directory belongs to another node, has a newer format, is in use, or cannot be
    /// read. Existing data is not changed in these cases.
    pub fn open(dir: &Path, identity: Identity, options: &KvOptions) -> Result<Self, OpenError> {
        let (directory, database) = StoreDirectory::open(dir, &identity)?;
        let path = database.path().to_owned();
        let (database, state) = Database::open(database, options)?;
        let files_format = snapshot::files_format(&path);
        let store = Store::of(database, state)
            .map_err(|source| OpenError::Read { path: shown(&path), source })?;
        let rank = Rank::new(identity.node.get());
        let maintenance = Maintenance::start(&store.database, &rank).map_err(OpenError::Thread)?;
        Ok(Self {
            identity,
            options: *options,
            directory,
            shared: SharedDatabase::new(Arc::clone(&store.database)),
            store,
            written: state,
            flush_requested: state.applied.index,
            maintenance,
            digests: Digests::default(),
            rank,
            files_format,
            failed: None,
        })
    }

    /// Treats its options as limits: caches and write buffers grow and shrink with the data, and an idle store frees
    /// its write buffers.
    #[must_use]
    pub fn sized_by_data(self) -> Self {
        self.store.database.fit_memory();
        self
    }

    /// Sets the memory budget of the node, from which the [bounds of a request](KvReader::memory_bounds) follow. The default is
    /// 2 GiB. No command's effect depends on it.
    #[must_use]
    pub fn within_budget(self, bytes: u64) -> Self {
        self.shared.set_budget(bytes);
        self
    }

    /// Neither sends nor requests snapshots as files, whose bytes differ from run to run: for simulations.
    #[must_use]
    pub fn without_files(mut self) -> Self {
        self.files_format = None;
        self
    }

    /// Checks that a directory, if it exists, has a supported format and belongs to this node. Writes
    /// nothing and acquires no lock.
    ///
    /// # Errors
    /// When that is not so, or the directory cannot be read.
    pub fn check(dir: &Path, identity: &Identity) -> Result<(), OpenError> {
        identity::check(dir, identity).map(drop)
    }

    /// A reader for other threads. It reads what was flushed.
    #[must_use]
    pub fn reader(&self) -> KvReader {
        KvReader::new(self.shared.clone(), self.rank.clone())
    }

    /// The last log entry that was applied, whether or not its effect is flushed.
    #[must_use]
    pub const fn applied_id(&self) -> LogId {
        self.store.state.applied
    }

    pub(crate) const fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    fn apply_entry(&mut self, id: LogId, entry: &Bytes) -> Result<Bytes, ApplyError> {
        let kept_bytes_max = self.shared.memory_bounds().output_bytes_max;
        let context = Context { kept_bytes_max, ..Context::of(&Rules::V2) };
        let Some(Version6 { command, owner, history, floor, bounds, announcement }) =
            Version6::from_bytes(entry)
        else {
            return self.apply_bytes(id, entry, context);
        };
        if let Some(floor) = floor {
            self.store.skip(floor.skipped_after(self.store.state.revision));
            return Ok(Bytes::new());
        }
        if let Some(announcement) = announcement {
            self.upgrade()?;
            self.store.announce(announcement);
            return Ok(Bytes::new());
        }
        let bounds = bounds.unwrap_or(context.bounds);
        self.apply_bytes(id, &command, Context { owner, history, bounds, ..context })
    }

    /// The command names its rules, which replace those of the context.
    fn apply_bytes(
        &mut self,
        id: LogId,
        bytes: &Bytes,
        context: Context,
    ) -> Result<Bytes, ApplyError> {
        if bytes.first() == Some(&etcd_types::VERSION) {
            return Ok(self.apply_etcd(id, bytes, context.with_rules(&Rules::V3))?);
        }
        if let Some(Version5(command)) = Version5::decode(bytes) {
            return Ok(self.apply_etcd(id, &command, context.with_rules(&Rules::V5))?);
        }
        match Version4::decode(bytes) {
            Some(Version4::Skip(revisions)) => {
                self.store.skip(revisions);
                return Ok(Bytes::new());
            }
            Some(Version4::Follow(command)) => {
                return self.apply_following(id, command).map_err(ApplyError::Storage);
            }
            Some(Version4::InSession(session, command)) => {
                return Ok(self.apply_in_session(id, session, &command, context)?);
            }
            Some(Version4::Retain(retention)) => {
                self.upgrade().map_err(ApplyError::Storage)?;
                self.store.retain(retention);
                return Ok(Bytes::new());
            }
            None => {}
        }
        let (rules, command) = match Command::decode_shared(bytes) {
            Ok(decoded) => decoded,
            // Nodes of another release can apply this command. If this node skipped it, its state
            // would differ from theirs.
            Err(FormatError::Version { found, .. }) => {
                let error = FormatError::Version { found, supported: Version6::VERSION };
                return Err(ApplyError::Unsupported { reason: error.to_string() });
            }
            Err(FormatError::Empty | FormatError::Damaged) => {
                let refused = Outcome::Refused(StoreRefusal::Malformed);
                return Ok(self.store.output(refused, Rules::of_malformed(bytes)));
            }
        };
        // A node that lagged has proposed it, unaware that authentication is enabled. Sessions, and the compaction
        // that only takes a serial of one, change no key.
        let is_harmless = matches!(
            command.op,
            commands::Op::OpenSession | commands::Op::Compact(Revision(u64::MAX))
        );
        let is_denied = !is_harmless && self.store.database.tables().users.is_enabled;
        let permitted = if is_denied { Err(Error::USER_EMPTY) } else { Ok(()) };
        self.store
            .apply_command(context.with_rules(rules), id, &command, permitted)
            .map_err(|error| ApplyError::Storage(self.record_failure(&error)))
    }

    pub(crate) fn upgrade(&mut self) -> Result<(), StorageFailure> {
        if !self.store.staged.indexes_changes() {
            self.directory
                .upgrade(&self.identity, identity::UPGRADED_FORMAT)
                .map_err(|error| self.record_failure(&error))?;
            self.store.upgrade();
        }
        Ok(())
    }

    /// Begins the format that keeps large values apart, if that is permitted.
    fn keep_values_apart(&mut self) -> Result<(), StorageFailure> {
        if self.shared.permits_values_apart() && self.store.database.can_add_values() {
            let upgraded = self.directory.upgrade(&self.identity, identity::FORMAT);
            upgraded.map_err(|error| self.record_failure(&error))?;
            self.store.database.add_values().map_err(|error| self.record_failure(&error))?;
        }
        Ok(())
    }

    fn apply_etcd(
        &mut self,
        id: LogId,
        bytes: &Bytes,
        context: Context,
    ) -> Result<Bytes, StorageFailure> {
        self.upgrade()?;
        // The switch takes several syncs, which would otherwise delay a write at an arbitrary time.
        self.keep_values_apart()?;
        let command = store::Command::from_bytes(bytes).unwrap_or_default();
        let requests_digest = matches!(command.op, Some(Op::Check(_)));
        let output = if let Some(Op::Checked(checked)) = &command.op
            && let Ok((rules, checked)) = Command::decode_shared(checked)
        {
            let rights = self.store.database.tables().users.rights(command.account.as_ref());
            let permitted =
                rights.and_then(|user| Ok(Grants::of_user(user).permit_op(&checked.op)?));
            self.store.apply_command(context.with_rules(rules), id, &checked, permitted)
        } else {
            etcd::apply(&mut self.store, id, command, context).map(|it| self.store.etcd_output(it))
        };
        if requests_digest && output.is_ok() {
            self.digests.begin(&self.store.database, id.index);
        }
        output.map_err(|error| self.record_failure(&error))
    }

    fn apply_following(&mut self, id: LogId, command: Bytes) -> Result<Bytes, StorageFailure> {
        let outcome = match etcd::apply_part(&mut self.store, id, command) {
            Ok(()) => None,
            Err(CallError::Refused(error)) => Some(output::Outcome::Failure(error.into())),
            Err(CallError::Failed(error)) => return Err(self.record_failure(&error)),
        };
        Ok(self.store.etcd_output(outcome))
    }

    fn apply_in_session(
        &mut self,
        id: LogId,
        session: SessionSerial,
        command: &Bytes,
        context: Context,
    ) -> Result<Bytes, StorageFailure> {
        // The session keeps the output, so every member builds it.
        let context = Context { rules: &Rules::V2, kept_bytes_max: u64::MAX, ..context };
        let known = self.store.output_in_session(context, id, Some(session));
        if let Some(output) = known.map_err(|error| self.record_failure(&error))? {
            return Ok(output);
        }
        // A failure is kept too: an earlier attempt that is later in the log must have no effect.
        let output = self.apply_etcd(id, command, context.with_rules(&Rules::V3))?;
        let revision = self.store.state.revision;
        self.store.sessions.keep_output(session, id.index, &output, revision, context);
        Ok(output)
    }

    /// Writes the staged changes to the database, which readers see then.
    fn write(&mut self) -> Result<(), rocksdb::Error> {
        self.store.write()?;
        let State { applied, compact_revision, .. } = self.store.state;
        let commands = applied.index.get() - self.flush_requested.get();
        let flush_bytes = self.store.database.memory().flush_bytes();
        let unreported = &mut self.store.unreported;
        *self.shared.operations() += std::mem::take(&mut unreported.operations);
        if unreported.changes >= CHANGES_PER_TALLY {
            unreported.changes = 0;
            self.maintenance.count();
        }
        if unreported.bytes >= flush_bytes || commands >= FLUSH_COMMANDS {
            unreported.bytes = 0;
            self.flush_requested = applied.index;
            self.maintenance.flush();
        }
        if compact_revision > self.written.compact_revision {
            self.maintenance.sweep();
        }
        self.written = self.store.state;
        if self.store.staged.indexes_changes() {
            self.shared.notify();
        }
        Ok(())
    }

    fn capture_written(&mut self) -> Result<CapturedState, StorageFailure> {
        self.check_usable()?;
        let header = Header::new(&self.identity, self.written, self.store.database.is_upgraded());
        CapturedState::new(&self.store.database, self.directory.new_capture(), header)
            .map_err(|error| StorageFailure { reason: error.to_string() })
    }

    /// Records that the storage failed. Nothing is applied or flushed after that.
    fn record_failure(&mut self, error: &dyn fmt::Display) -> StorageFailure {
        let reason = error.to_string();
        self.failed = Some(reason.clone());
        StorageFailure { reason }
    }

    fn check_usable(&self) -> Result<(), StorageFailure> {
        match &self.failed {
            None => Ok(()),
            Some(reason) => Err(StorageFailure {
                reason: format!("the key-value store stopped after an earlier failure: {reason}"),
            }),
        }
    }
}

impl Drop for KvStateMachine {
    /// Writes what is in memory to table files, so that the next start has nothing to apply again. In a directory that
    /// has been deleted this would fail, and RocksDB delays the close by a second after a failure.
    fn drop(&mut self) {
        self.digests.stop();
        if self.failed.is_none()
            && self.store.database.path().exists()
            && let Err(error) = self.store.database.flush()
        {
            tracing::warn!(target: TARGET, %error, "the next start applies commands again");
        }
        self.maintenance.stop(&self.store.database);
    }
}

impl StateMachine for KvStateMachine {
    raft_core::without! { replays_to apply_membership state_digest initial_digest }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.written.applied.index)
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let last = self.store.state.applied;
        assert!(id.index > last.index, "{id} comes after {last}, which is applied");
        self.check_usable()?;
        if command.len() >= APART_BYTES_MIN {
            self.keep_values_apart()?;
        }
        let output = self.apply_entry(id, command)?;
        self.store.state.applied = id;
        Ok(output)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        let last = self.store.state.applied;
        assert!(
            applied.index >= last.index,
            "a flush at {applied} is not below {last}, which is applied"
        );
        self.check_usable()?;
        self.store.state.applied = applied;
        // After a compaction has met damage, each write fails with that error.
        self.write().map_err(|error| self.record_failure(&ReadError::io("writing a batch", error)))
    }

    fn staged_bytes(&self) -> u64 {
        self.store.staged_bytes()
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        let query =
            Query::decode(query).map_err(|error| QueryError { reason: error.to_string() })?;
        let result = self
            .reader()
            .query(&query)
            .map_err(|error| QueryError { reason: error.to_string() })?;
        Ok(result.encode())
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.check_usable()?;
        if let Some(error) = self.maintenance.flush_failure() {
            let failure = error.to_owned();
            return Err(self.record_failure(&failure));
        }
        // A command that reads the past writes a part of its batch, which a background flush may make durable.
        Ok(self.store.database.durable_applied().min(self.written.applied.index))
    }

    fn defer_digests(&mut self, sink: Arc<dyn DigestSink>) {
        self.digests.sink = Some(sink);
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(self.capture_written()?))
    }

    fn files_format(&self) -> Option<String> {
        self.files_format.clone()
    }

    fn capture_files(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(CheckpointFiles::new(self.capture_written()?)?))
    }

    fn state_check(&self) -> Option<StateCheck> {
        let identity = self.identity;
        Some(Arc::new(move |applied, beginning| {
            snapshot::check_beginning(beginning, &identity, applied)
                .map_err(|error| StorageFailure { reason: error.to_string() })
        }))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.replace_state(applied, source, Origin::SameCluster)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, GroupId, Incarnation, NodeId, Term};
    use raft_server_protocol::commands::{Op, Put, SessionId, SessionSerial};

    use super::*;
    use crate::format::layout::VERSIONS;

    fn open(directory: &Path) -> KvStateMachine {
        let identity = Identity {
            cluster: ClusterId(1),
            group: GroupId(0),
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        KvStateMachine::open(directory, identity, &KvOptions::default()).unwrap()
    }

    /// Those of 10^8 keys would need more memory than everything else.
    #[test]
    fn indexes_and_filters_are_in_the_block_cache() {
        const KEYS: u64 = 100_000;
        let directory = raft_server_fixtures::scratch::directory();
        let mut machine = open(directory.path());
        let id = |index| LogId::new(Term(1), LogIndex(index));
        for index in 1..=KEYS {
            let put = Put { key: format!("{index:016}").into(), value: "v".into(), prev_kv: false };
            let command = Command::without_session(Op::Put(put)).encode();
            machine.apply(id(index), &command).unwrap();
        }
        machine.flush(id(KEYS)).unwrap();
        let database = Arc::clone(&machine.store.database);
        database.flush().unwrap();
        let readers = database.property(VERSIONS, "rocksdb.estimate-table-readers-mem");
        // A filter has ten bits for each key.
        assert!(readers < KEYS / 8, "{readers} bytes outside of the block cache");
    }

    /// Sessions keep outputs. If their form depended on the release of a node, the states of nodes would
    /// differ while a cluster is upgraded.
    #[test]
    fn kept_outputs_are_encoded_by_the_rules_of_their_command() {
        const OTHER: Rules = {
            let mut rules = Rules::CURRENT;
            rules.version = 77;
            rules
        };
        let directory = raft_server_fixtures::scratch::directory();
        let mut machine = open(directory.path());
        let seed = 16;
        let mut rng = fastrand::Rng::with_seed(seed);
        for index in 1..2_000_u64 {
            // New commands, retries, stale ones and unknown sessions; outputs that are kept, and larger ones.
            let session = SessionId(index.saturating_sub(rng.u64(..8)));
            let session = rng.bool().then(|| SessionSerial { session, serial: rng.u64(..3) });
            let value = "v".repeat(rng.usize(..2 * OTHER.kept_output_bytes_max)).into();
            let put = Op::Put(Put { key: "a".into(), value, prev_kv: true });
            let command = Command { session, op: if rng.bool() { Op::OpenSession } else { put } };
            let id = LogId::new(Term(1), LogIndex(index));
            let output =
                machine.store.apply_command(Context::of(&OTHER), id, &command, Ok(())).unwrap();
            assert_eq!(output[0], OTHER.version, "seed {seed}, command {index} of {session:?}");
        }
    }
}
