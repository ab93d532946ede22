//! Makes the data directory of a member of a new cluster out of a saved snapshot.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use raft_core::ports::{SnapshotMetadata, SnapshotReader};
use raft_core::{ClusterId, Identity, LogId, Membership, ReadableBytes, Term};
use raft_server_node::Origin;
use raft_server_node::recovery::{clock_floor, first_change};
use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::space;
use raft_storage::data_directory::{self, DirectoryLock, HeldDirectory, LOCK_FILE, Stage};
use raft_storage::open_snapshot_file;

use super::failure::open_failure;
use super::open::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY, new_record};
use crate::config::Config;
use crate::data::member_directory::MemberDirectory;
use crate::data::node_record::{
    DRAFT_DIRECTORY, IDENTITY_FILE, first_membership, is_restoring, restored_fingerprint,
};
use crate::data::ownership::KeptOwner;
use crate::data::{node_log, ownership};
use crate::process::exit::{Exit, Failure};
use crate::terminal::stderr::note;

/// Whether the new cluster may have the id of the saved one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterIdRule {
    /// A new id: nodes of the saved cluster that still run refuse the new one.
    New,
    /// The saved one: the caller knows that every node of the saved cluster is gone.
    Same,
}

/// The state with which a new cluster begins.
#[derive(Debug)]
pub struct Beginning {
    /// The last entry that it covers.
    pub last: LogId,
    /// The size of the saved state.
    pub size_bytes: u64,
    /// How many revisions the new cluster skips.
    pub skipped_revisions: u64,
    /// Members with another one refuse this node.
    pub fingerprint: u64,
    /// The same at all members that begin with this state.
    pub origin: Origin,
    /// The term floor that the operator has chosen.
    pub chosen_floor: Option<Term>,
}

impl Beginning {
    /// That of a cluster which is restored from this backup.
    pub fn of(
        config: &Config,
        backup: &SnapshotMetadata,
        skipped_revisions: u64,
        chosen_floor: Option<Term>,
    ) -> Self {
        let SnapshotMetadata { last, size_bytes, checksum, .. } = *backup;
        let fingerprint = restored_fingerprint(&config.full_members(), skipped_revisions);
        // Members whose logs begin after different states must not follow each other.
        let shared = [fingerprint, last.term.get(), last.index.get(), size_bytes, checksum.into()];
        let origin = Origin::of(shared.map(u64::to_be_bytes).as_flattened());
        Self { last, size_bytes, skipped_revisions, fingerprint, origin, chosen_floor }
    }
}

/// Lets `fill` write a draft, whose directory does not exist yet, and makes that the content of the data directory.
pub fn create<T>(
    data_dir: &Path,
    fill: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    // Dropped after the stores are closed.
    let mut kept = KeptOwner::of(data_dir);
    // The stores of the draft are moved, perhaps before their last thread has ended.
    let held = data_directory::create(data_dir).and_then(|()| HeldDirectory::open_apart(data_dir));
    let held = held.map_err(|error| open_failure(&error.into()))?;
    let data_dir = held.path();
    let _lock = claim(data_dir)?;
    data_directory::make_private(data_dir);
    kept.replaces(&[
        LOCK_FILE,
        DRAFT_DIRECTORY,
        LOG_DIRECTORY,
        STORE_DIRECTORY,
        SNAPSHOT_DIRECTORY,
    ]);
    let draft = data_dir.join(DRAFT_DIRECTORY);
    let filled = fill(&draft);
    held.check_alone().inspect_err(|_| kept.abandon())?;
    let filled = filled?;
    publish(&draft, data_dir)
        .map_err(|error| Failure::new(Exit::Storage, failed("renaming", &draft, &error)))?;
    Ok(filled)
}

/// Opens a saved snapshot.
///
/// # Errors
/// When there is no such file, or it is none.
pub fn open_saved(file: &Path) -> Result<Box<dyn SnapshotReader>, Failure> {
    if !file.exists() {
        return Err(Failure::new(Exit::Failure, format!("there is no file {}", file.display())));
    }
    if file.is_dir() {
        return Err(unusable(
            file,
            &format!("it is a directory: name a file of `{PROGRAM} snapshot save`"),
        ));
    }
    open_snapshot_file(file).map_err(|error| unusable(file, &error))
}

/// A saved snapshot that cannot be read to its end.
pub fn unusable(file: &Path, reason: &dyn Display) -> Failure {
    let message = format!("{} is not a usable snapshot: {reason}", file.display());
    Failure::new(Exit::Storage, message)
}

/// Writes the data of a node whose log begins after the snapshot, with the members of the
/// configuration. `write_state` writes the state machine, and returns the entry that its durable state covers.
pub fn write(
    directory: &Path,
    config: &Config,
    beginning: &Beginning,
    member: Option<MemberDirectory>,
    write_state: impl FnOnce(Identity, &Membership) -> Result<LogId, Failure>,
) -> Result<(), Failure> {
    let Beginning { fingerprint, origin, chosen_floor, .. } = *beginning;
    let mut record = new_record(config, Some(fingerprint));
    record.stage = Stage::Ready;

    record.member = member;
    let identity = record.identity;
    data_directory::create(directory).map_err(|error| open_failure(&error.into()))?;
    let mut log = node_log::open(
        &directory.join(LOG_DIRECTORY),
        identity,
        config.new_log_store(),
        config.memory,
    )
    .map_err(|error| open_failure(&error))?;
    for witness in config.members.iter().filter(|it| config.witnesses.contains(&it.id)) {
        let add = if witness.client.is_empty() {
            format!("etcdctl member add NAME --peer-urls=SCHEME://witness@{}", witness.peer)
        } else {
            format!("{PROGRAM} members add {witness} --witness")
        };
        note(format_args!(
            "the cluster begins without its witness: start that empty, and run `{add}`"
        ));
    }
    let founders = origin.mark(first_membership(&config.full_members()));
    let last = write_state(identity, &founders)?;
    let unwritable = |error| Failure::with_sources(Exit::Storage, &error);
    log.recover().map_err(unwritable)?;

    let first = first_change(last, founders, term_floor(last.term, chosen_floor));
    log.persist(&[first]).map_err(unwritable)?;
    record.write(directory).map_err(|error| open_failure(&error.into()))
}

/// The term above which a cluster begins whose data has the term `known`: that of the clock, or the one that the operator has
/// `chosen` if that is higher. Warns if there is neither.
pub fn term_floor(known: Term, chosen: Option<Term>) -> Term {
    let of_clock = clock_floor(known);
    if let (Err(behind), None) = (of_clock, chosen) {
        note(format_args!("{behind} (--term-floor)"));
    }
    of_clock.unwrap_or(known).max(chosen.unwrap_or_default())
}

/// Locks the data directory against a first start and other restores, and clears it. Either may have filled it
/// while the snapshot was verified.
pub fn claim(data_dir: &Path) -> Result<DirectoryLock, Failure> {
    let lock = data_directory::create(data_dir)
        .and_then(|()| DirectoryLock::acquire(data_dir))
        .map_err(|error| open_failure(&error.into()))?;
    check_empty(data_dir)?;
    remove_interrupted(data_dir)?;
    Ok(lock)
}

/// Refuses a directory with files of a node, unless an interrupted restore has left them. Other files stay as they are.
pub fn check_empty(data_dir: &Path) -> Result<(), Failure> {
    let entries = match fs::read_dir(data_dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(Failure::new(Exit::Storage, failed("reading", data_dir, &error))),
    };
    let is_interrupted = is_restoring(data_dir);
    let is_unpublished = data_dir.join(DRAFT_DIRECTORY).join(IDENTITY_FILE).exists();
    let is_of_node = |name: &str| {
        name == IDENTITY_FILE
            || name == SNAPSHOT_DIRECTORY && !is_unpublished
            || !is_interrupted && [LOG_DIRECTORY, STORE_DIRECTORY].contains(&name)
    };
    let mut names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let Some(found) = names.find(|name| is_of_node(name)) else { return Ok(()) };
    let message = format!(
        "{} is not empty: it holds {found}; restore into a new data directory, and keep the old one until the \
         new cluster works",
        data_dir.display()
    );
    Err(Failure::new(Exit::Config, message))
}

/// Refuses the id of the saved cluster, unless the rule permits it.
pub fn check_cluster(
    config: &Config,
    saved: Option<ClusterId>,
    rule: ClusterIdRule,
) -> Result<(), Failure> {
    if rule == ClusterIdRule::Same || saved != Some(config.cluster) {
        return Ok(());
    }
    let message = format!(
        "cluster_id {} is that of the saved cluster, whose nodes could join the new one: set a new \
         cluster_id with new certificates, or add --same-cluster-id if every node of the saved \
         cluster is gone for good",
        config.cluster
    );
    Err(Failure::new(Exit::Config, message))
}

/// The new database takes about the size of the snapshot. A witness has no room for any.
pub fn check_space(config: &Config, size_bytes: u64) -> Result<(), Failure> {
    if config.is_witness() {
        let message = "a witness has no state: run this at the full members, then add the witness";
        return Err(Failure::new(Exit::Config, message));
    }
    let disk = ownership::existing(&config.data_dir).unwrap_or_else(|| Path::new("/"));
    let free_bytes = match space::free_bytes(disk) {
        Ok(free_bytes) => free_bytes,
        Err(error) => return Err(Failure::new(Exit::Storage, failed("reading", disk, &error))),
    };
    if free_bytes >= size_bytes {
        return Ok(());
    }
    let message = format!(
        "the disk of {} has {} free, and the snapshot has {}",
        disk.display(),
        ReadableBytes(free_bytes),
        ReadableBytes(size_bytes)
    );
    Err(Failure::new(Exit::Storage, message))
}

/// Removes what an interrupted restore has left.
fn remove_interrupted(data_dir: &Path) -> Result<(), Failure> {
    // The draft comes last: it marks the others.
    for name in [LOG_DIRECTORY, STORE_DIRECTORY, SNAPSHOT_DIRECTORY, DRAFT_DIRECTORY] {
        let path = data_dir.join(name);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(Failure::new(Exit::Storage, failed("removing", &path, &error)));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Moves the content of the draft to the data directory. The identity file comes last: without it no node
/// starts.
fn publish(draft: &Path, data_dir: &Path) -> std::io::Result<()> {
    let sync = || File::open(data_dir)?.sync_all();
    let snapshots = Some(SNAPSHOT_DIRECTORY).filter(|name| draft.join(name).exists());
    for name in [LOG_DIRECTORY, STORE_DIRECTORY].into_iter().chain(snapshots) {
        fs::rename(draft.join(name), data_dir.join(name))?;
    }
    sync()?;
    fs::rename(draft.join(IDENTITY_FILE), data_dir.join(IDENTITY_FILE))?;
    sync()?;
    fs::remove_dir_all(draft)
}

fn failed(operation: &str, path: &Path, error: &std::io::Error) -> String {
    format!("{operation} {} failed: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_removes_nothing_of_another_restore_or_of_a_node() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        let first = claim(data_dir).unwrap();
        for name in [DRAFT_DIRECTORY, LOG_DIRECTORY] {
            fs::create_dir(data_dir.join(name)).unwrap();
        }
        assert!(claim(data_dir).is_err(), "the first one is in progress");
        fs::write(data_dir.join(IDENTITY_FILE), "").unwrap();
        drop(first);
        assert!(claim(data_dir).is_err(), "the first one is complete");
        assert!(data_dir.join(LOG_DIRECTORY).exists());
    }

    #[test]
    fn directory_in_place_of_a_saved_snapshot_is_refused_with_the_remedy() {
        let error = open_saved(Path::new(".")).err().unwrap().to_string();
        assert!(error.contains("it is a directory: name a file of"), "{error}");
    }
}
