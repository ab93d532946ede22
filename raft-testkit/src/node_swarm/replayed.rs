//! The replay of what the nodes of a run have recorded.

use std::time::Duration;

use bytes::Bytes;
use raft_core::Timestamp;
use raft_core::recording::{Cause, Label};

use crate::Cluster;
use crate::replay::{Point, Replay, ReplayError, Window};
use crate::trace::format::Format;

/// The size of the ring: in a third of the runs so small that it has many checkpoints, and drops most of them.
pub(super) const fn ring_bytes(seed: u64) -> usize {
    [8 << 10, 64 << 10, 1 << 20][(seed % 3) as usize]
}

/// The file of a core that ends.
pub(super) fn file_of(core: &raft_core::Node) -> Vec<u8> {
    let label = Label { cause: Cause::Shutdown, now: Timestamp(0), unix_time: None };
    core.recording(label).map(|recording| recording.to_vec()).unwrap_or_default()
}

/// Replays all processes of a run, and returns the number of steps. For some seeds, an incident is rendered and the recording is
/// continued too.
pub(super) fn check(files: Bytes, seed: u64) -> Result<u64, String> {
    let replay = Replay::of(files).map_err(|error| error.to_string())?;
    if let Some(defect) = replay.defect() {
        return Err(defect.answer.clone());
    }
    if seed.is_multiple_of(8) {
        let time = replay.length().mul_f64((seed / 8 % 97) as f64 / 97.0);
        let moment = replay.moment(time).map_err(|error| error.to_string())?;
        let _ = Format::Terminal.render(&replay.trace(&moment, Window::default()));
        continue_at(&replay, time)?;
    }
    Ok(replay.steps())
}

fn continue_at(replay: &Replay, time: Duration) -> Result<(), String> {
    let mut cluster = match Cluster::from_replay(replay, Point::At(time)) {
        Ok(cluster) => cluster.untraced().without_panic(),
        Err(ReplayError::TooEarly { .. }) => return Ok(()),
        Err(ReplayError::Unsuitable { reason, .. })
            if reason.starts_with("no node") || reason.starts_with("its disk") =>
        {
            return Ok(());
        }
        Err(error) => return Err(error.to_string()),
    };
    cluster.run_for(Duration::from_secs(1));
    cluster.violation().map_or(Ok(()), |violation| Err(format!("after {time:?}: {violation}")))
}
