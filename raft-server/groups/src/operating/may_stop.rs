//! Whether a host may be stopped now.

use futures_util::{StreamExt, stream};
use raft_core::{GroupId, NodeId};
use raft_server_node::{StopAnswer, StopVerdict};

use crate::host::GroupHost;
use crate::registry::Phase;

/// The groups that are asked at a time.
const ASKED_MAX: usize = 64;

/// Stopping.
impl GroupHost {
    /// Whether all groups of this host keep serving if it is stopped now: [`may_stop`](raft_server_node::NodeHandle::may_stop)
    /// for each of its members, until one answer is not yes. It wakes no group. Concurrent calls run one after another.
    pub async fn may_stop(&self) -> StopVerdict {
        let parts = self.parts();
        let (own, _alone) = (parts.identity.node, parts.operating.stop_question.lock().await);
        if parts.stopped.borrow().is_some() {
            return StopVerdict::new(own, StopAnswer::CannotTell, "the host has stopped");
        }
        let groups = parts.registry.all();
        let count = groups.len();
        let asked = groups.into_iter().map(|(group, phase)| objection(own, group, phase));
        let mut objections = stream::iter(asked).buffer_unordered(ASKED_MAX);
        while let Some(found) = objections.next().await {
            if let Some(verdict) = found {
                return verdict;
            }
        }
        StopVerdict::new(own, StopAnswer::Yes, format!("none of its {count} groups needs it"))
    }
}

async fn objection(own: NodeId, group: GroupId, phase: Phase) -> Option<StopVerdict> {
    let mut verdict = match phase {
        Phase::Running(member) => member.may_stop(own).await,
        // Its group is already without it.
        Phase::Stored(Some(_)) => return None,
        Phase::Stored(None) | Phase::Changing => {
            StopVerdict::new(own, StopAnswer::CannotTell, "its member does not run yet")
        }
    };
    verdict.reason = format!("in group {group}, {}", verdict.reason);
    (!verdict.is_yes()).then_some(verdict)
}
