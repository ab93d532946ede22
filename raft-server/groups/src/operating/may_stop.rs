//! Whether a host may be stopped now.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use raft_core::GroupId;
use raft_server_node::{StopAnswer, StopVerdict};

use crate::host::GroupHost;
use crate::registry::Phase;

/// The groups that are asked at a time.
const ASKED_MAX: usize = 64;

const NOT_RUNNING: &str = "its member does not run yet";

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
        let known = BTreeSet::from_iter(groups.iter().map(|it| it.0));
        let asked = groups.into_iter().map(|(group, phase)| self.objection(group, phase));
        let mut objections = stream::iter(asked).buffer_unordered(ASKED_MAX);
        while let Some(found) = objections.next().await {
            if let Some(verdict) = found {
                return verdict;
            }
        }
        if let Some(child) = self.shards_beside(&known, own).first() {
            let reason = format!("in group {child}, {NOT_RUNNING}");
            return StopVerdict::new(own, StopAnswer::CannotTell, reason);
        }
        let count = known.len();
        StopVerdict::new(own, StopAnswer::Yes, format!("none of its {count} groups needs it"))
    }

    async fn objection(&self, group: GroupId, phase: Phase) -> Option<StopVerdict> {
        let own = self.parts().identity.node;
        let cannot_tell = |reason| StopVerdict::new(own, StopAnswer::CannotTell, reason);
        let mut verdict = match phase {
            Phase::Running(member) => match member.may_stop(own).await {
                verdict if verdict.is_yes() && self.may_hide_child(&member, own) => cannot_tell(
                    "its member has yet to apply entries, and a child of that shard may need this host",
                ),
                verdict => verdict,
            },
            // Its group is already without it.
            Phase::Stored(Some(_)) => return None,
            Phase::Stored(None) | Phase::Changing => cannot_tell(NOT_RUNNING),
        };
        verdict.reason = format!("in group {group}, {}", verdict.reason);
        (!verdict.is_yes()).then_some(verdict)
    }
}
