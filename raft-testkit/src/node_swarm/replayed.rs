//! The replay of what the nodes of a run have recorded.

use std::time::Duration;

use bytes::Bytes;
use raft_core::Timestamp;
use raft_core::recording::{self, Cause, Label, Note};

use crate::Cluster;
use crate::replay::{Point, Replay, ReplayError, Window};
use crate::trace::format::Format;

/// The size of the ring: in a third of the runs so small that it has many checkpoints, and drops most of them.
pub(super) const fn ring_bytes(seed: u64) -> usize {
    [8 << 10, 64 << 10, 1 << 20][(seed % 3) as usize]
}

/// Adds the file of a core that ends. Its wall clock tells only the order of the files.
pub(super) fn add_file(files: &mut Vec<u8>, core: &raft_core::Node) {
    let unix_time = Some(Duration::from_nanos(files.len() as u64));
    let mut label = Label { cause: Cause::Request, now: Timestamp(0), unix_time };
    match core.recording(label).as_ref().and_then(|it| it.notes().last()) {
        Some((_, Note::ShutDown)) => label.cause = Cause::Shutdown,
        Some((_, Note::Failed(_))) => label.cause = Cause::Failure,
        // A process that crashes records no stop.
        _ => {}
    }
    files.extend(core.recording(label).map(|recording| recording.to_vec()).unwrap_or_default());
}

/// Replays all processes of a run, and returns the number of steps. For half of the seeds, an incident is rendered and the recording is
/// continued too.
pub(super) fn check(files: Bytes, seed: u64) -> Result<u64, String> {
    let replay = replay(files.clone())?;
    if seed.is_multiple_of(2) {
        let time = replay.length().mul_f64((seed / 2 % 97) as f64 / 97.0);
        let moment = replay.moment(time).map_err(|error| error.to_string())?;
        let _ = Format::Terminal.render(&replay.trace(&moment, Window::default()));
        // The messages of a dropped part no longer order the nodes, and neither do these clocks.
        let is_whole =
            recording::read(files).is_ok_and(|it| it.parts.iter().all(|part| part.is_first));
        continue_at(&replay, time, is_whole)?;
    }
    Ok(replay.steps())
}

/// Replays all processes of one group. The error is how a replay differs.
pub(super) fn replay(files: Bytes) -> Result<Replay, String> {
    let replay = Replay::of(files).map_err(|error| error.to_string())?;
    replay.defect().map(|defect| defect.answer.clone()).map_or(Ok(replay), Err)
}

fn continue_at(replay: &Replay, time: Duration, keeps_rules: bool) -> Result<(), String> {
    let mut cluster = match Cluster::from_replay(replay, Point::At(time)) {
        Ok(cluster) => cluster.untraced().without_panic(),
        Err(ReplayError::TooEarly { .. }) => return Ok(()),
        Err(ReplayError::Unsuitable { reason, .. })
            if ["no node", "its disk", "its clock"].iter().any(|it| reason.starts_with(it)) =>
        {
            return Ok(());
        }
        Err(error) => return Err(error.to_string()),
    };
    cluster.run_for(Duration::from_secs(1));
    cluster
        .violation()
        .filter(|_| keeps_rules)
        .map_or(Ok(()), |violation| Err(format!("after {time:?}: {violation}")))
}
