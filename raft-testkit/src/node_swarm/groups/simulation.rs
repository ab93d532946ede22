//! A machine as one group of its host sees it.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Effect, Event, Input, Node, NodeId, RoleCause, RoleKind};
use raft_server_node::{NodeTask, NodeThread, SimulatedHost};

use super::group::Group;
use crate::node_swarm::machine::ProcessHost;

/// Checks the rules between groups, and lets the state machine of this group alone hang.
pub(super) struct GroupMachine {
    pub(super) host: ProcessHost,
    pub(super) node: NodeId,
    pub(super) group: Arc<Group>,
}

impl SimulatedHost for GroupMachine {
    fn now(&self) -> Duration {
        self.host.now()
    }

    fn time_until(&self, reading: Duration) -> Duration {
        self.host.time_until(reading)
    }

    fn work_time(&self, thread: NodeThread) -> Duration {
        let hangs = self.group.state().hangs.get(&self.node).copied();
        let until = hangs.filter(|_| thread == NodeThread::Apply).unwrap_or_default();
        self.host.work_time(thread).max(until.saturating_sub(self.group.shared.elapsed()))
    }

    fn spawn(&self, task: NodeTask) {
        self.host.spawn(task);
    }

    fn core_started(&self, core: &Node) {
        self.host.core_started(core);
    }

    fn core_stepped(&self, input: &Input, effects: &[Effect], core: &Node) {
        let (node, shared) = (self.node, &self.group.shared);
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
        self.host.core_stepped(input, effects, core);
    }

    fn core_ended(&self, core: &Node) {
        self.host.core_ended(core);
    }
}

fn is_own_candidacy(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::Event(Event::RoleChanged { role: RoleKind::Candidate, cause, .. })
            if *cause != RoleCause::TransferRequested
    )
}
