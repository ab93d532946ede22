//! The fence that keeps etcd out of a data directory: at a start, in `check`, and in `raft-server unfence`.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_server_daemon::etcd_fence;
use raft_server_daemon::member_directory::{ETCD_DATABASE, etcd_database};
use raft_server_daemon::server::superseded::StoppedNode;
use raft_server_operations::data::node_record::NodeRecord;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::Failure;
use raft_server_operations::server::{LOG_DIRECTORY, open_failure};
use raft_storage::data_directory::DirectoryLock;
use rustix::fs::{Access, StatVfs, access, statvfs};

use super::place::refusal;
use crate::output::print_text;

/// Room for the two small files of a fence, with large blocks.
const FREE_BYTES_MIN: u64 = 128 << 10;

/// The arguments of `unfence`.
#[derive(Args, Debug)]
pub(crate) struct UnfenceArgs {
    /// The data directory of a stopped member
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: PathBuf,
}

/// Fences etcd before the node starts: a majority that has acknowledged a write must not be a majority of etcd too.
/// Returns what is to be logged.
pub(super) fn raise(data_dir: &Path, record: &NodeRecord) -> Result<Option<String>, Failure> {
    if etcd_fence::is_raised(data_dir) {
        return Ok(None);
    }
    let _stopped = StoppedNode::lock(data_dir, record)?;
    match etcd_fence::raise(data_dir) {
        // Without data of etcd, a full disk is no reason to stay down.
        Err(error) if !etcd_database(data_dir).exists() => Ok(Some(error.to_string())),
        raised => raised.map(|()| None),
    }
}

/// Gives etcd its files back. The files of the node stay.
pub(crate) fn unfence(UnfenceArgs { data_dir }: &UnfenceArgs) -> Result<(), Failure> {
    let _kept = KeptOwner::of(data_dir);
    // The node's files may be damaged or moved away, so its record is not read.
    let directories = [data_dir.clone(), data_dir.join(LOG_DIRECTORY)];
    let locks = directories.iter().filter(|it| it.is_dir()).map(|it| DirectoryLock::acquire(it));
    let _stopped = locks.collect::<Result<Vec<_>, _>>().map_err(|it| open_failure(&it.into()))?;
    etcd_fence::lift(data_dir)?;
    print_text(&format!(
        "etcd can start in {}. Its files have no write that a node has acknowledged. The files of a node stay as they \
         are, and its next start fences etcd again",
        data_dir.display()
    ))
}

/// The upgrade steps of a directory in which etcd could still start.
pub(crate) fn upgrade_warnings(data_dir: &Path) -> Vec<String> {
    let database = data_dir.join(ETCD_DATABASE);
    if !database.is_file() {
        return Vec::new();
    }
    let mut warnings = vec![format!(
        "the next start with etcd's flags moves {} aside, so that etcd no longer starts there. Replace a job that \
         copies this file with `etcdctl snapshot save`",
        database.display()
    )];
    warnings.extend(obstacle(&data_dir.join("member")).map(|obstacle| {
        format!("the next start with etcd's flags fails, because it cannot fence etcd: {obstacle}")
    }));
    warnings
}

/// Why `snap` in this directory cannot be replaced by a file, and what to do.
fn obstacle(member: &Path) -> Option<String> {
    let (snap, shown) = (member.join("snap"), member.display());
    let is_full = |it: StatVfs| {
        it.f_bavail.saturating_mul(it.f_frsize) < FREE_BYTES_MIN
            || it.f_files > 0 && it.f_favail < 2
    };
    // Root may write there, also if the user of the node may not.
    let is_protected = member.metadata().is_ok_and(|it| it.uid() != 0 && it.mode() & 0o200 == 0);
    if is_mount_point(&snap) {
        Some(format!("{} is a mount point: unmount it before that start", snap.display()))
    } else if is_protected || access(member, Access::WRITE_OK).is_err() {
        Some(format!("{shown} is not writable: let the user of the node write there"))
    } else if statvfs(member).is_ok_and(is_full) {
        Some(format!("the disk of {shown} is full: free some space"))
    } else {
        None
    }
}

#[cfg(target_os = "linux")]
fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

    // The device does not show a bind mount.
    match statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()) {
        Ok(it) if it.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        Ok(_) | Err(_) => is_on_other_device(path),
    }
}

#[cfg(not(target_os = "linux"))]
fn is_mount_point(path: &Path) -> bool {
    is_on_other_device(path)
}

fn is_on_other_device(path: &Path) -> bool {
    let parent = path.parent().and_then(|it| it.metadata().ok());
    path.symlink_metadata().ok().zip(parent).is_some_and(|(own, parent)| own.dev() != parent.dev())
}

/// For fenced data of etcd without its node. An import would go back to the time of the migration.
pub(super) fn without_node(data_dir: &Path) -> Failure {
    refusal(format!(
        "etcd's data in {0} was migrated, and the node that has the later writes is missing there. Put IDENTITY, log, \
         store and snapshots back. If they are lost, run `etcdctl member remove` and `etcdctl member add`, and start \
         with an empty data directory. To give up the later writes, stop all members, run `raft-server unfence \
         --data-dir {0}` on each, and move the node's files and etcd-promise away",
        data_dir.display()
    ))
}
