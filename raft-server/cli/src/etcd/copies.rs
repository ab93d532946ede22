//! Notices that an earlier copy of `member` was put back. To etcd that is a restore, but the copy has none of the node's
//! writes. Only a `member` with the node's mark gets a number, and so never one of a stopped etcd.

use std::path::Path;

use raft_server_daemon::member_directory::{
    MemberDirectory, RUN, read_mark, read_run, read_snap_mark, snap_mark, write_run,
};
use raft_server_daemon::server::superseded::{self, StoppedNode};
use raft_server_operations::data::node_record::NodeRecord;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Exit, Failure};

/// The mark of the node, if `member` has it.
pub(super) fn own_mark(data_dir: &Path, record: &NodeRecord) -> Option<u64> {
    let mark = record.member?.mark?;
    (record.is_ready() && read_mark(data_dir).ok()? == Some(mark)).then_some(mark)
}

/// The number that follows the one in `member`. Refuses a copy that is older than the node.
pub(super) fn next_run(data_dir: &Path, record: &NodeRecord) -> Result<u64, Failure> {
    let found = read_run(data_dir)?.unwrap_or(record.run);
    if found < record.run {
        let message = format!(
            "`member` in {} is an earlier copy, and no backup: the node's data is beside it, and was not put back. A \
             backup is a file of `etcdctl snapshot save`, which `etcdutl snapshot restore` restores. To continue with \
             the node's present data, delete {RUN}",
            data_dir.display()
        );
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(found.saturating_add(1))
}

/// Refuses the `snap` of an earlier node, unless this one has just imported it.
pub(super) fn check_snap(data_dir: &Path, record: &NodeRecord) -> Result<(), Failure> {
    let Some(mark) = own_mark(data_dir, record).filter(|_| record.run > 0) else { return Ok(()) };
    let Some(other) = read_snap_mark(data_dir)?.filter(|it| *it != mark) else { return Ok(()) };
    let earlier = MemberDirectory {
        mark: Some(other),
        ..raft_server_daemon::member_directory::read_member(data_dir)?
    };
    let snap_mark = snap_mark(data_dir);
    let snap_mark = snap_mark.strip_prefix(data_dir).unwrap_or(&snap_mark).display();
    let way_back = match superseded::find(data_dir, &earlier) {
        Some(_) => format!("To bring that node back, copy {snap_mark} to member/raft-server"),
        None => format!("That node is not here. To go back to its snapshot, delete {snap_mark}"),
    };
    let message = format!(
        "member/snap in {} belongs to an earlier node. {way_back}. To continue with the present data, move `snap` and \
         `wal` out of `member`",
        data_dir.display()
    );
    Err(Failure::new(Exit::Config, message))
}

/// `member` gets the number before the record does, so a crash never makes it look like an earlier copy.
pub(super) fn record_run(data_dir: &Path, record: &NodeRecord, run: u64) -> Result<(), Failure> {
    let stopped = StoppedNode::lock(data_dir, record)?;
    write_run(data_dir, run)?;
    let mut changed = record.clone();
    changed.run = run;
    stopped.write(&changed)
}

/// Makes the copies that were taken while the node ran earlier ones. If that fails, the next start does it.
pub(super) fn after_stop(data_dir: &Path) {
    let _kept = KeptOwner::of(data_dir);
    if let Ok(Some(record)) = NodeRecord::read(data_dir)
        && own_mark(data_dir, &record).is_some()
        && (record.run > 0 || record.member.is_some_and(|it| it.is_created_by_node()))
        && let Ok(run) = next_run(data_dir, &record)
    {
        let _ = record_run(data_dir, &record, run);
    }
}
