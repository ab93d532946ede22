//! The data of a node: its identity, the log, the state machine and the snapshots in its data
//! directory.

use std::path::Path;
use std::time::Duration;

use raft_core::ports::BootstrapFingerprint;
use raft_core::{Identity, LogIndex, Membership, NodeId};
use raft_server_node::HistoryId;
use raft_server_node::hosted::{Directories, Guarded};
use raft_server_protocol::program_name::PROGRAM;
use raft_storage::data_directory::{self, DirectoryLock, IdentityFile, Stage, shown};
use raft_storage::{FileSnapshotStore, OpenError, new_identity};

use super::failure::{bootstrap_beside_data, open_failure, yielded_before};
use super::member_list::{MembersOf, difference};
use super::recovered_log::RecoveredLog;
use super::{bootstrap_request, moved_members};
use crate::config::{Config, ProgramKind};
use crate::data::member_directory::MemberDirectory;
use crate::data::node_record::{NodeRecord, first_membership, is_restoring};
use crate::data::{node_log, ownership, permissions};
use crate::process::exit::{Exit, Failure};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::open";

/// The directory of the log inside the data directory.
pub const LOG_DIRECTORY: &str = "log";
/// The directory of the state machine inside the data directory.
pub const STORE_DIRECTORY: &str = "store";
/// The directory of the snapshots inside the data directory.
pub const SNAPSHOT_DIRECTORY: &str = "snapshots";

/// The kind in the identity file of a typed program's store.
pub(crate) const TYPED_STORE: &str = "typed-state-machine";

/// How a program keeps its state machine in a data directory.
pub trait Storage: Clone + Send + 'static {
    /// The kind of the program.
    const KIND: ProgramKind;
    /// The open state machine.
    type Machine: Send + 'static;

    /// Opens or creates it. The log is locked.
    fn open(&self, data_dir: &Path, identity: Identity) -> Result<Self::Machine, Failure>;

    /// Opens it, and returns the last entry that it has applied.
    fn applied(&self, data_dir: &Path, identity: Identity) -> Result<LogIndex, Failure>;

    /// Checks its format and its identity, and changes nothing.
    fn check(&self, data_dir: &Path, identity: &Identity) -> Result<(), Failure>;

    /// Creates etcd's directory `member`, if a new node is to have it.
    fn create_member(&self, _config: &Config) -> Result<Option<MemberDirectory>, Failure> {
        Ok(None)
    }
}

/// Waits until this process has closed the stores in a data directory, at most for `timeout`. A store that is
/// open when the process exits aborts the process, and the exit code is lost.
pub fn wait_until_closed(data_dir: &Path, timeout: Duration) {
    if !data_directory::wait_until_closed(data_dir, timeout) {
        tracing::warn!(target: TARGET, directory = %shown(data_dir).display(), "exiting while a store is open");
    }
}

/// The opened data of a node.
pub(super) struct Opened<M> {
    /// The node, its incarnation, and how it became a member.
    pub(super) record: NodeRecord,
    /// The log.
    pub(super) log: RecoveredLog,
    /// The state machine.
    pub(super) store: Guarded<M>,
    /// The snapshots. Incomplete ones are removed.
    pub(super) snapshots: FileSnapshotStore,
}

impl<M> Opened<M> {
    /// Opens the data, or creates it. Blocks.
    ///
    /// A new data directory is a new incarnation of the node. With `bootstrap` its log becomes that
    /// of a member of a new cluster; the cluster refuses it if it has admitted another incarnation of
    /// this node. Without, the node waits for a leader that adds it. A log that has had a leader refuses
    /// `bootstrap`, so that the setting cannot stay until a start without the disk.
    pub(super) fn open(
        config: &Config,
        storage: &impl Storage<Machine = M>,
    ) -> Result<Self, Failure> {
        // An order that is given from now on stays for the running node.
        let is_given = bootstrap_request::is_given(&config.data_dir);
        // With etcd's flags the order has decided the node's id too, before this start.
        let is_ordered = is_given && !config.creates_member;
        let ordered = Config { bootstrap: config.bootstrap || is_ordered, ..config.clone() };
        let remove = || if is_given { bootstrap_request::remove(&config.data_dir) } else { Ok(()) };
        Self::open_all(&ordered, storage, config.has_bootstrap_setting())
            .and_then(|opened| remove().map(|()| opened))
            .map_err(|failure| failure.because(ownership::cause_of_failure(&config.data_dir)))
    }

    fn open_all<S: Storage<Machine = M>>(
        config: &Config,
        storage: &S,
        has_bootstrap_setting: bool,
    ) -> Result<Self, Failure> {
        let log_dir = config.data_dir.join(LOG_DIRECTORY);
        let mut record = find(config, S::KIND)?.map_or_else(|| create(config, S::KIND), Ok)?;
        if let Some(history) = record.yielded.take().map(HistoryId) {
            if config.confirmed_history != Some(history) {
                return Err(yielded_before(history));
            }
            write(&record, &config.data_dir)?;
        }
        check_formats(storage, &config.data_dir, &record.identity)?;
        data_directory::make_private(&config.data_dir);
        if let Some(warning) = permissions::still_open(&config.data_dir) {
            tracing::warn!(target: TARGET, "{warning}");
        }
        if let Some(warning) = node_log::other_store(&log_dir, config.log_store) {
            tracing::warn!(target: TARGET, "{warning}");
        }
        let log = if record.is_witness {
            node_log::open_of_witness(&log_dir, record.identity)
        } else {
            node_log::open(&log_dir, record.identity, config.new_log_store(), config.memory)
        }
        .map_err(|error| open_failure(&error))?;
        if read(&config.data_dir)?.is_none() {
            write(&record, &config.data_dir)?;
        }
        let store = open_machine(storage, &config.data_dir, record.identity)?;
        let snapshot_dir = config.data_dir.join(SNAPSHOT_DIRECTORY);
        let snapshots = FileSnapshotStore::open(snapshot_dir, record.identity)
            .map_err(|error| open_failure(&error))?;
        let unreadable = |error| Failure::with_sources(Exit::Storage, &error);
        let mut log = RecoveredLog::read(log).map_err(unreadable)?;
        if has_bootstrap_setting && log.has_had_leader() {
            return Err(bootstrap_beside_data(&config.data_dir));
        }
        let is_ordered = config.bootstrap && !config.creates_member;
        if is_ordered && record.bootstrap.is_none() && log.is_untouched() {
            // The node has only waited so far.
            (record.stage, record.bootstrap) = (Stage::Creating, fingerprint(config));
            write(&record, &config.data_dir)?;
        }
        match record.stage {
            Stage::Creating => {
                if record.bootstrap.is_some() {
                    log.bootstrap(founders(config)).map_err(unreadable)?;
                }
                if record.member.is_none() {
                    record.member = storage.create_member(config)?;
                }
                record.stage = Stage::Ready;
                write(&record, &config.data_dir)?;
            }
            Stage::Ready => {
                let listed = config.member_ids();
                if record.members != listed
                    && let Some(members) = log.membership().map(Membership::members)
                    && let Some(found) = difference(&listed, &members, MembersOf::Cluster)
                {
                    tracing::warn!(target: TARGET, "{found}");
                }
                let addresses = moved_members::recorded(&record, log.membership(), &config.members);
                if (&record.members, &record.addresses) != (&listed, &addresses) {
                    (record.members, record.addresses) = (listed, addresses);
                    write(&record, &config.data_dir)?;
                }
            }
        }
        Ok(Self { record, log, store, snapshots })
    }
}

/// The engine of a typed program may resolve the path again, so it is opened and closed only while the directory is in place.
fn open_machine<S: Storage>(
    storage: &S,
    data_dir: &Path,
    identity: Identity,
) -> Result<Guarded<S::Machine>, Failure> {
    data_directory::check(data_dir)?;
    let directories = match S::KIND {
        ProgramKind::Typed => Directories::containing(data_dir),
        ProgramKind::KeyValue => Directories::default(),
    };
    Ok(Guarded::new(storage.open(data_dir, identity)?, directories))
}

/// Checks the format and the owner of every store before one is opened, because that writes to it: a
/// release that does not support one of the formats changes nothing.
pub fn check_formats<S: Storage>(
    storage: &S,
    data_dir: &Path,
    identity: &Identity,
) -> Result<(), Failure> {
    let kind = IdentityFile::kind_in(&data_dir.join(STORE_DIRECTORY)).ok().flatten();
    if kind.is_some_and(|kind| (kind == TYPED_STORE) != (S::KIND == ProgramKind::Typed)) {
        let text =
            format!("{} has the data of another program: correct data_dir", data_dir.display());
        return Err(Failure::new(Exit::Config, text));
    }
    node_log::identity_of(&data_dir.join(LOG_DIRECTORY)).map_err(|e| open_failure(&e))?;
    storage.check(data_dir, identity)?;
    FileSnapshotStore::check(data_dir.join(SNAPSHOT_DIRECTORY), identity)
        .map_err(|error| open_failure(&error))
}

/// Checks that a start would accept the data directory: its owner and its formats. Writes nothing, and
/// reads only what this user may read.
pub fn check_data<S: Storage>(config: &Config, storage: &S) -> Result<(), Failure> {
    let access = std::fs::read_dir(&config.data_dir);
    if access.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied) {
        return Ok(());
    }
    match find(config, S::KIND)? {
        Some(record) => check_formats(storage, &config.data_dir, &record.identity),
        None => Ok(()),
    }
}

/// The record of a data directory; `None` if the directory is empty. It belongs to the node of the
/// configuration.
fn find(config: &Config, kind: ProgramKind) -> Result<Option<NodeRecord>, Failure> {
    let (data_dir, log_dir) = (&config.data_dir, &config.data_dir.join(LOG_DIRECTORY));
    let found = read(data_dir)?;
    if is_restoring(data_dir) {
        let message = format!(
            "a restore into {} is in progress or was interrupted: wait for it, or run `{PROGRAM} snapshot restore` again, or `import` if that began it",
            data_dir.display()
        );
        return Err(Failure::new(Exit::Config, message));
    }
    let log = node_log::identity_of(log_dir).map_err(|error| open_failure(&error))?;
    let identity = found.as_ref().map(|found| found.identity).or(log);
    if let Some(found) = identity
        && (found.cluster, found.node) != (config.cluster, config.node)
    {
        let expected = Identity { cluster: config.cluster, node: config.node, ..found };
        let path = data_dir.clone();
        return Err(open_failure(&OpenError::OtherIdentity {
            path,
            found: Box::new(found),
            expected: Box::new(expected),
        }));
    }
    match (found, log) {
        (Some(record), _) if record.is_witness != config.is_witness() => {
            let kind = if record.is_witness { "a witness" } else { "a full member" };
            let remedy =
                "correct witnesses, or remove the member and add it with a new data directory";
            Err(Failure::new(
                Exit::Config,
                format!("{} belongs to {kind}: {remedy}", data_dir.display()),
            ))
        }
        (Some(record), _) if record.stage == Stage::Creating => {
            check_same_creation(config, &record)?;
            Ok(Some(record))
        }
        (Some(record), Some(_)) => Ok(Some(record)),
        (Some(_), None) => {
            Err(damaged(log_dir, "the log is missing (if its volume is not mounted, mount that)"))
        }
        // The directory of `Node::over_quic_with`.
        (None, Some(identity))
            if kind == ProgramKind::Typed && !data_dir.join(STORE_DIRECTORY).exists() =>
        {
            Ok(Some(NodeRecord { identity, stage: Stage::Ready, ..new_record(config, None) }))
        }
        (None, Some(_)) => Err(damaged(data_dir, "there is a log, but no identity file")),
        (None, None) => Ok(None),
    }
}

/// Writes the record of a new data directory.
fn create(config: &Config, kind: ProgramKind) -> Result<NodeRecord, Failure> {
    let data_dir = &config.data_dir;
    data_directory::create(data_dir).map_err(|error| open_failure(&error.into()))?;
    // Another process may create the same directory, or restore into it.
    let _lock = DirectoryLock::acquire(data_dir).map_err(|error| open_failure(&error.into()))?;
    if let Some(record) = find(config, kind)? {
        return Ok(record);
    }
    let record = new_record(config, fingerprint(config));
    write(&record, data_dir)?;
    let shown = shown(data_dir);
    let (directory, incarnation) = (shown.display(), record.identity.incarnation);
    tracing::info!(target: TARGET, %directory, %incarnation, bootstrap = config.bootstrap, "data directory created");
    Ok(record)
}

/// That of the bootstrap, if there is one.
fn fingerprint(config: &Config) -> Option<u64> {
    config.bootstrap.then(|| BootstrapFingerprint::of(&founders(config)).0)
}

fn founders(config: &Config) -> Membership {
    let witnesses = config.witnesses.iter().copied().map(NodeId);
    witnesses.fold(first_membership(&config.members), Membership::with_witness)
}

/// The record of a data directory that is being created.
pub fn new_record(config: &Config, bootstrap: Option<u64>) -> NodeRecord {
    NodeRecord {
        identity: new_identity(config.cluster, config.node),
        stage: Stage::Creating,
        bootstrap,
        epoch: 0,
        recovered_at: None,
        origin: None,
        yielded: None,
        members: config.member_ids(),
        addresses: config.members.clone(),
        member: None,
        run: 0,
        is_forced: config.is_forced,
        is_witness: config.is_witness(),
        roles: <_>::default(),
    }
}

/// A creation that was interrupted is completed with the configuration that it began with.
fn check_same_creation(config: &Config, record: &NodeRecord) -> Result<(), Failure> {
    if record.stage == Stage::Ready || record.bootstrap == fingerprint(config) {
        return Ok(());
    }
    let message = format!(
        "the first start of this node was interrupted, and bootstrap or members had other values \
         then: repeat it with those values, or remove {}, which holds nothing yet, and start again",
        config.data_dir.display()
    );
    Err(Failure::new(Exit::Config, message))
}

fn read(data_dir: &Path) -> Result<Option<NodeRecord>, Failure> {
    NodeRecord::read(data_dir).map_err(|error| open_failure(&error.into()))
}

fn write(record: &NodeRecord, data_dir: &Path) -> Result<(), Failure> {
    record.write(data_dir).map_err(|error| open_failure(&error.into()))
}

fn damaged(path: &Path, detail: &str) -> Failure {
    let (path, detail) = (path.to_owned(), detail.to_owned());
    open_failure(&OpenError::Damaged { path, detail })
}
