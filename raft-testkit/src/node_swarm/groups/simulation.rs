//! The harness of a member of a group.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Effect, Event, Input, Node, RoleCause, RoleKind};
use raft_server_node::NodeThread;

use super::full_disks::DiskSpace;
use super::group::Group;
use crate::node_swarm::observed::ObservedNode;
use crate::node_swarm::shared::Shared;
use crate::simulation::Harness;

/// Checks the rules between groups, and lets the state machine of this group alone hang.
pub(super) struct Member {
    pub(super) observed: ObservedNode,
    pub(super) world: Arc<Shared>,
    pub(super) group: Arc<Group>,
    pub(super) disk: DiskSpace,
}

impl Harness for Member {
    fn work_time_min(&self, thread: NodeThread) -> Duration {
        let hangs = self.group.state().hangs.get(&self.observed.node).copied();
        let until = hangs.filter(|_| thread == NodeThread::Apply).unwrap_or_default();
        until.saturating_sub(self.group.shared.elapsed())
    }

    fn core_started(&self, core: &Node) {
        self.observed.core_started(core);
    }

    fn core_stepped(&self, clock: Duration, input: &Input, effects: &[Effect], core: &Node) {
        let (node, shared) = (self.observed.node, &self.group.shared);
        if let Input::Message(message) = input
            && message.group != self.group.id
        {
            let observed = format!("node {node} gets a message of group {}", message.group);
            shared.violate("nothing crosses groups", &observed);
        }
        let (destroyed, is_calm) = {
            let state = self.group.state();
            (state.destroyed.get(&node).copied(), state.is_calm)
        };
        if Some(core.config().identity().incarnation) <= destroyed {
            shared.violate(
                "a destroyed member does not come back",
                &format!("that on host {node} does"),
            );
        }
        if is_calm && effects.iter().any(is_own_candidacy) {
            let observed = format!("node {node} begins term {}", core.term());
            shared.violate("no term rises while a quorum hears its leader", &observed);
        }
        self.disk.check(node, effects, shared);
        self.group.observer.core_stepped(clock, input, effects, core);
        self.observed.delay_restore(effects, &self.world);
    }

    fn core_ended(&self, core: &Node) {
        self.observed.core_ended(core);
    }
}

fn is_own_candidacy(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::Event(Event::RoleChanged { role: RoleKind::Candidate, cause, .. })
            if *cause != RoleCause::TransferRequested
    )
}
