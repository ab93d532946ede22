//! The key-value store in the data directory of a node.

use std::path::Path;

use raft_core::ports::SnapshotSource;
use raft_core::{Identity, LogId, LogIndex, Term};
use raft_server_operations::config::{Config, MemoryBudget, ProgramKind};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::restore::{
    self, Beginning, ClusterIdRule, check_cluster, check_empty, check_space, create, open_saved,
    unusable,
};
use raft_server_operations::server::{STORE_DIRECTORY, Storage, names_missing_file};
use raft_server_operations::terminal::progress::ShownSource;
use raft_server_store::{CapturedSummary, KvOptions, KvStateMachine, OpenError as StoreOpenError};

use crate::etcd_fence;
use crate::member_directory::{MemberDirectory, etcd_database, read_member, write_mark, write_run};

/// The block cache reserves address space for the index of its largest size.
const CACHE_BYTES_MAX: u64 = 16 << 30;

/// The storage of the key-value server.
#[derive(Clone, Copy, Debug)]
pub struct KvStorage(pub MemoryBudget);

impl KvStorage {
    /// The store's share of the budget. Only its caches have use for more than the full one.
    fn options(self) -> KvOptions {
        let bytes = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
        let share = |full_bytes: usize| self.0.share(full_bytes as u64);
        let (full, spare) =
            (KvOptions::default(), self.0.bytes().saturating_sub(MemoryBudget::FULL.bytes()));
        KvOptions {
            block_cache_bytes: bytes(
                CACHE_BYTES_MAX.min(share(full.block_cache_bytes) + spare / 4),
            ),
            write_buffer_bytes: bytes(share(full.write_buffer_bytes)),
        }
    }
}

impl Storage for KvStorage {
    const KIND: ProgramKind = ProgramKind::KeyValue;
    type Machine = KvStateMachine;

    fn open(&self, data_dir: &Path, identity: Identity) -> Result<KvStateMachine, Failure> {
        KvStateMachine::open(&data_dir.join(STORE_DIRECTORY), identity, &self.options())
            .map(|store| store.sized_by_data().within_budget(self.0.bytes()))
            .map_err(|error| store_failure(&error))
    }

    fn applied(&self, data_dir: &Path, identity: Identity) -> Result<LogIndex, Failure> {
        Ok(self.open(data_dir, identity)?.applied_id().index)
    }

    fn check(&self, data_dir: &Path, identity: &Identity) -> Result<(), Failure> {
        KvStateMachine::check(&data_dir.join(STORE_DIRECTORY), identity)
            .map_err(|error| store_failure(&error))
    }

    /// Creates the directory whose deletion resets the node. The record exists by then, so a mark never lacks its node.
    fn create_member(&self, config: &Config) -> Result<Option<MemberDirectory>, Failure> {
        if !config.creates_member {
            return Ok(None);
        }
        etcd_fence::raise(&config.data_dir)?;
        // The node gets its state from another member of that etcd.
        if etcd_database(&config.data_dir).exists() {
            return read_member(&config.data_dir).map(Some);
        }
        let mark = fastrand::u64(..);
        write_mark(&config.data_dir, mark)?;
        write_run(&config.data_dir, 0)?;
        Ok(Some(MemberDirectory { mark: Some(mark), ..MemberDirectory::default() }))
    }
}

/// Creates the content of the data directory that the configuration names, which may be the root of a mounted
/// volume. No node can start there before it is complete. The revisions of the new cluster begin after
/// `skipped_revisions` further ones and, unless that is 0, above a floor, as its terms do.
/// Returns what the snapshot contains.
///
/// # Errors
/// When the data directory holds a node, the snapshot is damaged, or the disk fails.
pub fn restore(
    config: &Config,
    file: &Path,
    rule: ClusterIdRule,
    skipped_revisions: u64,
    chosen_floor: Option<Term>,
) -> Result<CapturedSummary, Failure> {
    check_empty(&config.data_dir)?;
    let mut reader = open_saved(file)?;
    // The whole file is verified before anything is written.
    let beginning = Beginning::of(config, reader.metadata(), skipped_revisions, chosen_floor);
    let Beginning { last, size_bytes, .. } = beginning;
    let mut shown = ShownSource::new("verifying", &mut *reader, size_bytes);
    let summary = CapturedSummary::read(&mut shown).map_err(|failure| unusable(file, &failure))?;
    drop(shown);
    check_cluster(config, Some(summary.cluster), rule)?;
    check_space(config, size_bytes)?;
    reader.seek(0).map_err(|error| unusable(file, &error))?;

    create(&config.data_dir, |draft| write(draft, config, &mut *reader, &beginning, |_| Ok(last)))?;
    Ok(summary)
}

/// Writes a whole data directory. `advance` may apply further entries, and returns the last one.
pub(super) fn write(
    directory: &Path,
    config: &Config,
    source: &mut dyn SnapshotSource,
    beginning: &Beginning,
    advance: impl FnOnce(&mut KvStateMachine) -> Result<LogId, Failure>,
) -> Result<(), Failure> {
    // An etcd that still runs there has locked `member`. Then the first start records it.
    let member = read_member(&config.data_dir).ok();
    restore::write(directory, config, beginning, member, |identity, _| {
        let mut store = KvStorage(config.memory).open(directory, identity)?;
        // No earlier release opens the log of a restored cluster.
        store.reader().permit_values_apart();
        let mut shown = ShownSource::new("restoring", source, beginning.size_bytes);
        let imported =
            store.import_skipping(beginning.last, &mut shown, beginning.skipped_revisions);
        drop(shown);
        imported.map_err(|failure| Failure::with_sources(Exit::Storage, &failure))?;
        advance(&mut store)
    })
}

/// A key-value store that cannot be opened.
fn store_failure(error: &StoreOpenError) -> Failure {
    let exit = match error {
        StoreOpenError::Locked { .. } => Exit::Locked,
        StoreOpenError::OtherIdentity { .. } | StoreOpenError::OtherFormat { .. } => Exit::Config,
        StoreOpenError::File { .. }
        | StoreOpenError::DamagedIdentity { .. }
        | StoreOpenError::Database { .. }
        | StoreOpenError::Read { .. }
        | StoreOpenError::Thread(_)
        | _ => Exit::Storage,
    };
    let is_damage = matches!(error, StoreOpenError::Database { source, .. }
        if source.as_ref().starts_with("Corruption") || names_missing_file(source.as_ref()));
    Failure::with_sources(exit, error).damage_if(is_damage)
}
