//! Identities that are created with the data of a node.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use raft_core::{ClusterId, GroupId, Identity, Incarnation, NodeId};

use crate::OpenError;
use crate::host_group::HOST_GROUP;
#[cfg(unix)]
use crate::{FileLogOptions, FileLogStore};
#[cfg(feature = "rocksdb")]
use crate::{RocksLogStore, RocksOptions};

/// As in [`Incarnation::created_at`].
const INCARNATIONS_OF_A_MILLISECOND: u64 = 1 << 12;

/// The identity of a node whose data begins now, in group 0: a new incarnation.
///
/// Call this once for each log store, when it is created. For a log in memory ([`MemLogStore`]) that is at
/// every start of the process: the other members admit the node again before it votes. For a log on disk use
/// `open_node` of its store, which calls this for a new directory and keeps the result there. A store of your
/// own has to keep it as well, for example in an [`IdentityFile`].
///
/// A node that returns without its data and with its former identity counts for entries that it has lost:
/// acknowledged writes may be lost then.
///
/// The incarnation is later than every other that this process has created, also if the clock is set back.
/// Among processes the time of day decides: see [`Incarnation::created_at`].
///
/// [`MemLogStore`]: crate::MemLogStore
/// [`IdentityFile`]: crate::data_directory::IdentityFile
#[must_use]
pub fn new_identity(cluster: ClusterId, node: NodeId) -> Identity {
    /// The last incarnation that this process has created, and when.
    static LAST: Mutex<Option<(Incarnation, Instant)>> = Mutex::new(None);
    /// The operating system provides the keys of this hasher. It is drawn once: the highest of several numbers
    /// would be about the same in every process whose clock is not set.
    static RANDOM: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));

    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let least = last.map_or(Incarnation(0), |(last, at)| after(last, at.elapsed()));
    let incarnation = Incarnation::created_at(since_1970, *RANDOM).max(least);
    *last = Some((incarnation, Instant::now()));
    Identity { cluster, group: GroupId(0), node, incarnation }
}

/// The lowest incarnation so long after another, also if the clock stands or was set back. It grows as the clock would make
/// it: a host of many groups counts up from its incarnation, and must not reach that of its next disk.
fn after(last: Incarnation, elapsed: Duration) -> Incarnation {
    let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    let distance = millis.saturating_mul(INCARNATIONS_OF_A_MILLISECOND).max(1);
    Incarnation(last.get().saturating_add(distance))
}

/// The identity in a directory, or a new one. That of another node stays as it is, so that the store refuses
/// it with both identities.
fn identity_for(found: Option<Identity>, cluster: ClusterId, node: NodeId) -> Identity {
    match found {
        Some(found) if found.group == HOST_GROUP => {
            Identity { cluster, group: GroupId(0), node, ..found }
        }
        Some(found) => Identity { cluster, node, ..found },
        None => new_identity(cluster, node),
    }
}

/// The same for a host of many groups.
fn host_identity_for(found: Option<Identity>, cluster: ClusterId, node: NodeId) -> Identity {
    Identity { group: HOST_GROUP, ..identity_for(found, cluster, node) }
}

#[cfg(unix)]
impl FileLogStore {
    /// Opens the log of a node in a directory, and returns it with the identity that the directory keeps.
    /// If the directory is empty or missing, creates a log with a [new identity](new_identity): a node whose
    /// disk was lost neither votes nor counts until the other members admit it.
    ///
    /// # Errors
    /// See [`OpenError`]. A directory of another node or cluster, or of a host of many groups, is refused.
    pub fn open_node(
        directory: impl AsRef<Path>,
        cluster: ClusterId,
        node: NodeId,
        options: FileLogOptions,
    ) -> Result<(Self, Identity), OpenError> {
        let identity = identity_for(Self::identity_of(&directory)?, cluster, node);
        Ok((Self::open(directory, identity, options)?, identity))
    }

    /// As [`open_node`](Self::open_node), for the [shared log](crate::shared_log) of a host of many groups. The
    /// group of the identity is [`HOST_GROUP`].
    ///
    /// # Errors
    /// See [`OpenError`]. A directory of another host or cluster, or of a single node, is refused.
    pub fn open_host(
        directory: impl AsRef<Path>,
        cluster: ClusterId,
        node: NodeId,
        options: FileLogOptions,
    ) -> Result<(Self, Identity), OpenError> {
        let identity = host_identity_for(Self::identity_of(&directory)?, cluster, node);
        Ok((Self::open(directory, identity, options)?, identity))
    }
}

#[cfg(feature = "rocksdb")]
impl RocksLogStore {
    /// Opens the log of a node in a directory, and returns it with the identity that the directory keeps.
    /// If the directory is empty or missing, creates a log with a [new identity](new_identity): a node whose
    /// disk was lost neither votes nor counts until the other members admit it.
    ///
    /// # Errors
    /// See [`OpenError`]. A directory of another node or cluster, or of a host of many groups, is refused.
    pub fn open_node(
        directory: impl AsRef<Path>,
        cluster: ClusterId,
        node: NodeId,
        options: RocksOptions,
    ) -> Result<(Self, Identity), OpenError> {
        let identity = identity_for(Self::identity_of(&directory)?, cluster, node);
        Ok((Self::open(directory, identity, options)?, identity))
    }

    /// As [`open_node`](Self::open_node), for the [shared log](crate::shared_log) of a host of many groups. The
    /// group of the identity is [`HOST_GROUP`].
    ///
    /// # Errors
    /// See [`OpenError`]. A directory of another host or cluster, or of a single node, is refused.
    pub fn open_host(
        directory: impl AsRef<Path>,
        cluster: ClusterId,
        node: NodeId,
        options: RocksOptions,
    ) -> Result<(Self, Identity), OpenError> {
        let identity = host_identity_for(Self::identity_of(&directory)?, cluster, node);
        Ok((Self::open(directory, identity, options)?, identity))
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(7);

    /// A wiped disk under an old node id must not vote.
    #[test]
    fn identity_is_kept_with_the_log_and_lost_with_it() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let open = |node| {
            FileLogStore::open_node(&log, CLUSTER, NodeId(node), FileLogOptions::default())
                .map(|(_, identity)| identity)
        };
        let first = open(1).unwrap();
        assert_eq!(open(1).unwrap(), first);
        assert_eq!(FileLogStore::identity_of(&log).unwrap(), Some(first));
        assert!(matches!(open(2), Err(OpenError::OtherIdentity { .. })));
        std::fs::remove_dir_all(&log).unwrap();
        assert_ne!(open(1).unwrap(), first);
    }

    /// A log in memory is replaced within a millisecond. Under the same incarnation it would count for the
    /// entries of its predecessor, and under a lower one it could never be admitted.
    #[test]
    fn each_identity_of_a_process_is_later_than_the_ones_before() {
        let create = || -> Vec<_> {
            (0..10_000).map(|_| new_identity(CLUSTER, NodeId(1)).incarnation).collect()
        };
        let other_thread = std::thread::spawn(create);
        let (here, there) = (create(), other_thread.join().unwrap());
        assert!(here.is_sorted());
        assert!(there.is_sorted());
        let distinct: BTreeSet<_> = here.iter().chain(&there).collect();
        assert_eq!(distinct.len(), here.len() + there.len());
    }

    /// The members of a group on the first disk have the numbers 7, 8, 9 and so on.
    #[test]
    fn next_disk_leaves_room_for_the_members_of_the_last_one_although_the_clock_stands() {
        assert_eq!(after(Incarnation(7), Duration::ZERO), Incarnation(8));
        assert!(after(Incarnation(7), Duration::from_secs(1)) > Incarnation(1_000_000));
    }

    /// Programs that chose the incarnation themselves keep their data.
    #[test]
    fn log_of_a_chosen_incarnation_is_opened_under_it() {
        let directory = tempfile::tempdir().unwrap();
        let chosen = Identity { incarnation: Incarnation(1), ..new_identity(CLUSTER, NodeId(1)) };
        drop(FileLogStore::open(&directory, chosen, FileLogOptions::default()).unwrap());
        let options = FileLogOptions::default();
        let (_, identity) =
            FileLogStore::open_node(&directory, CLUSTER, NodeId(1), options).unwrap();
        assert_eq!(identity, chosen);
    }
}
