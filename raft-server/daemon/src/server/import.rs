//! Makes the data directory of a member of a new cluster out of a snapshot of etcd.

use std::fs;
use std::path::Path;

use raft_core::ports::SnapshotSource;
use raft_core::{LogId, Term};
use raft_server_node::Origin;
use raft_server_operations::config::Config;
use raft_server_operations::data::node_record::imported_fingerprint;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::open_failure;
use raft_server_operations::server::restore::{Beginning, check_empty, check_space, create};
use raft_server_operations::terminal::progress::{Progress, Reached};
use raft_server_operations::terminal::stderr::note;
use raft_server_store::access::LOCKED;
use raft_server_store::{
    EtcdDatabase, EtcdEntry, EtcdSnapshot, EtcdSnapshotError, ImportedSummary, KvStateMachine,
};
use raft_storage::data_directory;

use super::storage::write;

/// The directory in the draft in which the records are sorted.
const SCRATCH_DIRECTORY: &str = "sorting";

/// The data of a stopped member of etcd, or of a restored one.
#[derive(Clone, Copy, Debug)]
pub struct MemberData<'a> {
    /// Its database.
    pub file: &'a Path,
    /// Each member has a file of its own, so they compare this hash of the content.
    pub content_hash: u64,
    /// The entries of its log that the database lacks.
    pub tail: &'a [EtcdEntry],
}

impl MemberData<'_> {
    fn hash(&self) -> Vec<u8> {
        let ends = self.tail.first().into_iter().chain(self.tail.last());
        let numbers = ends.flat_map(|entry| [entry.term, entry.index]);
        [self.content_hash].into_iter().chain(numbers).flat_map(u64::to_be_bytes).collect()
    }

    fn replay(&self, store: &mut KvStateMachine) -> Result<LogId, Failure> {
        let failed = |reason: String| {
            let advice = "Start etcd once more on all members, stop it cleanly, and try again";
            let file = self.file.display();
            Failure::new(Exit::Storage, format!("{file} cannot be imported: {reason}. {advice}"))
        };
        let alarms = EtcdDatabase::open(self.file).and_then(|it| it.alarms());
        let alarms = alarms.map_err(|error| failed(error.to_string()))?;
        store.replay_etcd(&alarms, self.tail).map_err(|failure| failed(failure.reason))
    }
}

/// Creates the content of the data directory that the configuration names, as a restore does. Returns what the
/// snapshot contains. `is_followed`: the cluster goes on to follow the one that saved it.
///
/// # Errors
/// When the data directory holds a node, the snapshot is damaged, or the disk fails.
pub fn import(
    config: &Config,
    file: &Path,
    skipped_revisions: u64,
    chosen_floor: Option<Term>,
    is_followed: bool,
) -> Result<ImportedSummary, Failure> {
    import_as(config, file, None, skipped_revisions, chosen_floor, is_followed)
}

/// Imports the data of a member, with its revisions. Returns what its database contains.
///
/// # Errors
/// As [`import`], and when an entry of the tail cannot be applied.
pub fn import_member(config: &Config, member: MemberData<'_>) -> Result<ImportedSummary, Failure> {
    import_as(config, member.file, Some(member), 0, None, false)
}

/// Without a `member`, the members compare the hash of the file.
fn import_as(
    config: &Config,
    file: &Path,
    member: Option<MemberData<'_>>,
    skipped_revisions: u64,
    chosen_floor: Option<Term>,
    is_followed: bool,
) -> Result<ImportedSummary, Failure> {
    check_empty(&config.data_dir)?;
    // Refuses a witness before the file is sorted on its disk.
    check_space(config, 0)?;
    // Opening a pipe would wait for its writer.
    let Some(metadata) = fs::metadata(file).ok().filter(fs::Metadata::is_file) else {
        let advice = "name a file of `etcdctl snapshot save`, or member/snap/db in the data directory of etcd";
        let message = format!("there is no file {}: {advice}", file.display());
        return Err(Failure::new(Exit::Failure, message));
    };
    let shown = |what| {
        let (mut progress, size_bytes) = (Progress::new(what), metadata.len());
        move |bytes| progress.update(Reached::Bytes(bytes, Some(size_bytes)))
    };
    let failed = |error: EtcdSnapshotError| {
        Failure::new(Exit::Storage, format!("{} cannot be imported: {error}", file.display()))
    };
    let snapshot =
        EtcdSnapshot::open(file, shown("verifying")).map_err(failed)?.followed(is_followed);
    if !snapshot.is_verified() && member.is_none() {
        note(format_args!("{} has no hash: only its structure is checked", file.display()));
    }
    create(&config.data_dir, |draft| {
        let scratch = draft.join(SCRATCH_DIRECTORY);
        for directory in [draft, &scratch] {
            data_directory::create(directory).map_err(|error| open_failure(&error.into()))?;
        }
        let imported = snapshot.convert(&scratch, shown("sorting")).map_err(failed);
        let written = imported.and_then(|mut state| {
            let (summary, size_bytes) = (state.summary(), state.size_estimate().unwrap_or(0));
            check_space(config, size_bytes)?;
            // Members that disagree about following would apply the same commands differently.
            let mark: &[u8] = if is_followed { b"followed" } else { b"" };
            // Releases up to 0.1.2 import an emptied password as none, so that their state would differ.
            let users = snapshot.users().map_err(failed)?.users;
            let has_locked = users.iter().any(|user| user.password_hash == LOCKED);
            let locked: &[u8] = if has_locked { b"locked" } else { b"" };
            let hash = member.map_or_else(|| snapshot.hash().to_vec(), |it| it.hash());
            let source = [&hash[..], mark, locked].concat();
            let fingerprint =
                imported_fingerprint(&config.full_members(), skipped_revisions, &source);
            let (last, origin) = (summary.applied, Origin::of(&fingerprint.to_be_bytes()));
            let beginning = Beginning {
                last,
                size_bytes,
                skipped_revisions,
                fingerprint,
                origin,
                chosen_floor,
            };
            let behind = member.filter(|it| !it.tail.is_empty());
            let advance =
                |store: &mut KvStateMachine| behind.map_or(Ok(last), |it| it.replay(store));
            write(draft, config, &mut state, &beginning, advance).map(|()| summary)
        });
        // Once the draft is published, nothing would remove the scratch files after a crash. What cannot be removed
        // of a draft that has failed is removed by the next attempt.
        let _ = fs::remove_dir_all(if written.is_ok() { &scratch } else { draft });
        written
    })
}
