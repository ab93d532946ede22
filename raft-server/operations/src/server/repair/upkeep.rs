//! What a running node with self-repair does in its data directory: it writes its history down, and deletes the data of its
//! predecessors.

use std::path::Path;
use std::time::Duration;

use raft_server_node::{HistoryId, NodeHandle, ProblemKind};
use raft_server_protocol::space;
use raft_storage::data_directory::{self, HeldDirectory, shown};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::aside::Aside;
use super::note::Note;
use crate::data::node_record::NodeRecord;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::repair";

/// How long damaged data is kept after a successor has caught up, for those who want to know what has damaged it.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
const PAUSE: Duration = Duration::from_secs(1);
/// The pause after the disk has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Runs as long as the node.
pub(in crate::server) async fn keep_up(
    node: NodeHandle,
    record: NodeRecord,
    data_dir: HeldDirectory,
    reserve_bytes: u64,
) {
    tokio::join!(
        note_history(&node, &record, &data_dir),
        delete_predecessors(&node, &data_dir, reserve_bytes),
        async {
            if node.stopped().await.retirement().is_some() {
                forbid(&data_dir);
            }
        }
    );
}

/// Keeps self-repair away from the data of a node that has yielded or was left behind, also if damage hides that later: it may
/// be the last copy of acknowledged writes. A node that serves again records its history again.
pub(in crate::server) fn forbid(data_dir: &Path) {
    if let Err(error) = Note::remove(data_dir) {
        tracing::error!(target: TARGET, %error, "self_repair could still set this data aside: turn it off at this node");
    }
}

async fn note_history(node: &NodeHandle, record: &NodeRecord, data_dir: &HeldDirectory) {
    let (mut status, mut noted) = (node.history(), Note::read(data_dir).map(|it| it.history));
    // A successor may replay the identity from before a recovery first.
    while let Ok(Some(history)) =
        status.wait_for(|it| it.id.is_some() && it.id != noted).await.map(|it| it.id)
    {
        let (note, data_dir) = (Note::of(record, history), data_dir.clone());
        if let Ok(Err(error)) = spawn_blocking(move || note.write(&data_dir)).await {
            tracing::warn!(target: TARGET, %error, "self_repair cannot repair damage until it has recorded the history");
            sleep(RETRY_PAUSE).await;
        } else {
            noted = Some(history);
        }
    }
}

async fn delete_predecessors(node: &NodeHandle, data_dir: &HeldDirectory, reserve_bytes: u64) {
    loop {
        let (history, data_dir) = (history_if_caught_up(node).await, data_dir.clone());
        let pause = spawn_blocking(move || sweep(&data_dir, history, reserve_bytes)).await;
        let Ok(Some(pause)) = pause else { return };
        sleep(pause).await;
    }
}

/// The history of which this node has all that its predecessors had: they were replaced after their last entry.
async fn history_if_caught_up(node: &NodeHandle) -> Option<HistoryId> {
    let (own, history) = (node.identity(), node.history_now());
    let is_admitted = node.committed_membership().incarnation(own.node) == Some(own.incarnation);
    let id = history.id.filter(|_| is_admitted && history.repair.is_none())?;
    let lags = |kind: ProblemKind| kind.fails_readiness() || kind == ProblemKind::Restoring;
    (!node.own_problems().await.iter().any(|it| lags(it.kind))).then_some(id)
}

/// Returns the pause until the next sweep, if anything is left.
fn sweep(
    data_dir: &Path,
    caught_up_with: Option<HistoryId>,
    reserve_bytes: u64,
) -> Option<Duration> {
    // What the successor holds may be out of reach of the next start.
    data_directory::check(data_dir).ok()?;
    let all = Aside::all_in(data_dir);
    let is_short = space::free_bytes(data_dir).is_ok_and(|it| it < reserve_bytes.saturating_mul(2));
    let mut pause = PAUSE;
    // The data of another history may be its last copy.
    for aside in all.iter().filter(|it| Some(it.history) == caught_up_with) {
        match aside.replaced_for() {
            None => drop(aside.mark_replaced(data_dir)),
            Some(time) if time >= KEPT_FOR || is_short => {
                delete(aside);
                pause = RETRY_PAUSE;
            }
            Some(_) => {}
        }
    }
    (!all.is_empty()).then_some(pause)
}

pub(super) fn delete(aside: &Aside) {
    let path = shown(&aside.path);
    let directory = path.display();
    match aside.delete() {
        Ok(None) => {
            tracing::info!(target: TARGET, %directory, "the damaged data of a predecessor is deleted")
        }
        Ok(Some(kept)) => {
            tracing::warn!(target: TARGET, "{} keeps the files that were no data of the damaged node", shown(&kept).display());
        }
        Err(error) => {
            tracing::warn!(target: TARGET, %directory, %error, "damaged data cannot be deleted")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn data_is_deleted_only_a_day_after_a_successor_of_its_history_has_caught_up_or_for_space() {
        for (age, reserve_bytes) in [(KEPT_FOR, 0), (Duration::ZERO, u64::MAX)] {
            let directory = tempfile::tempdir().unwrap();
            let (data_dir, own) = (directory.path(), Some(HistoryId(7)));
            let aside = data_dir.join("self-repair/0000000000000007-5");
            [aside.join("log"), data_dir.join("log")]
                .iter()
                .for_each(|it| fs::create_dir_all(it).unwrap());
            for history in [None, None, Some(HistoryId(8)), Some(HistoryId(8))] {
                sweep(data_dir, history, u64::MAX);
            }
            sweep(data_dir, own, 0);
            sweep(data_dir, own, 0);
            assert!(aside.join("log").exists());
            File::open(aside.join("REPLACED"))
                .unwrap()
                .set_modified(SystemTime::now() - age)
                .unwrap();
            sweep(data_dir, own, reserve_bytes);
            assert_eq!((aside.exists(), sweep(data_dir, own, 0)), (false, None));
        }
    }
}
