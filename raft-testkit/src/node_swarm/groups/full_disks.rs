//! Disks that run out of space, on one host or on several at a time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::{Effect, NodeId, Payload};
use raft_server_groups::GroupHostBuilder;
use tokio::time::sleep;

use crate::node_swarm::shared::Shared;
use crate::simulation::AMPLE_BYTES;

const RESERVE_BYTES: u64 = 1 << 20;
/// With these a leader refuses commands, a follower does too, and cleaning pauses.
const SHORTAGES: [u64; 3] = [RESERVE_BYTES * 3 / 4, RESERVE_BYTES / 3, 0];

/// The free space that one host measures. Clones are the same disk.
#[derive(Clone, Default)]
pub(super) struct DiskSpace(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    shortage: Option<u64>,
    /// Whether the host's last measurement found less than half of the reserve.
    is_known_full: bool,
}

impl DiskSpace {
    pub(super) fn measured_by(
        &self,
        host: GroupHostBuilder,
        world: &Arc<Shared>,
    ) -> GroupHostBuilder {
        let (disk, world) = (self.clone(), Arc::clone(world));
        host.reserve_bytes(RESERVE_BYTES).free_bytes(move || {
            let mut state = disk.state();
            let free_bytes =
                state.shortage.filter(|_| !world.faults_ended()).unwrap_or(AMPLE_BYTES);
            state.is_known_full = free_bytes < RESERVE_BYTES / 2;
            Ok(free_bytes)
        })
    }

    /// Causes shortages until the faults end, and calls `count` for each.
    pub(super) async fn run_short(self, node: NodeId, world: Arc<Shared>, count: impl Fn()) {
        loop {
            sleep(world.millis(0..60_000)).await;
            if world.faults_ended() {
                return;
            }
            let (free_bytes, time) =
                (world.random(|prng| *prng.pick(&SHORTAGES)), world.millis(500..6_000));
            world.log(format_args!("host {node} has {free_bytes} bytes free for {time:?}"));
            count();
            self.state().shortage = Some(free_bytes);
            sleep(time).await;
            self.state().shortage = None;
        }
    }

    /// Checks the effects of a step of a member on this disk.
    pub(super) fn check(&self, node: NodeId, effects: &[Effect], group: &Shared) {
        let writes_command = |effect: &Effect| {
            let Effect::Persist(change) = effect else { return false };
            change.entries.iter().any(|entry| matches!(entry.payload, Payload::Command(_)))
        };
        if self.state().is_known_full && effects.iter().any(writes_command) {
            group
                .violate("commands leave half of the reserve", &format!("node {node} appends one"));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
