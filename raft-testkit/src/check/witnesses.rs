//! Checks of witnesses, and of what leaders send to them.

use raft_core::{Body, Effect, LogIndex, Message, NodeId, Outcome, Payload, RoleKind, Status};

use super::checker::Checker;
use super::observed::ObservedNode;
use super::rule::Rule;

impl Checker {
    /// A node has made a step.
    pub(crate) fn check_witnesses(
        &mut self,
        at: usize,
        effects: &[Effect],
        status: &Status,
        record: u64,
    ) {
        if self.witnesses.is_empty() {
            return;
        }
        let is_witness = self.witnesses.contains(&status.node);
        if is_witness {
            // It may compact only what a leader has released.
            self.on_durably_applied(at, self.position.min(status.commit_index));
        }
        for effect in effects {
            let mistake = if is_witness && needs_state(effect, status) {
                Some("is a witness, and acts as if it had a state")
            } else if let Effect::Send(message) = effect {
                self.mistake_in(message, at, status)
            } else if let Effect::SendSnapshot(message) = effect {
                status.membership.is_witness(message.to).then_some("sends its state to a witness")
            } else {
                None
            };
            if let Some(mistake) = mistake {
                let earlier = (format!("the witnesses are {:?}", self.witnesses), record);
                let later = (format!("{:?} {mistake}", status.node), record);
                self.record_violation(Rule::WitnessesOnlyKeepTheLog, earlier, later);
            }
        }
    }

    /// Whether the disk of a node has every entry that a witness may have dropped.
    pub(crate) fn holds_position(&self, at: usize) -> bool {
        let committed = self.committed.at(self.position).map(|entry| entry.digest);
        ObservedNode::at(&self.nodes[at].durable, self.position) == committed
    }

    fn mistake_in(
        &mut self,
        message: &Message,
        at: usize,
        status: &Status,
    ) -> Option<&'static str> {
        let is_to_witness = self.witnesses.contains(&message.to);
        let Body::InstallSnapshot(position) = message.body() else {
            let is_transfer = matches!(message.body(), Body::TimeoutNow(_));
            return (is_transfer && is_to_witness)
                .then_some("transfers its leadership to a witness");
        };
        let index = position.last.index;
        self.position = self.position.max(index);
        if !is_to_witness || ObservedNode::at(&self.nodes[at].durable, index).is_none() {
            return Some("sends a position to a full member, or before it is on its own disk");
        }
        is_needed(index, status).then_some("releases entries that a full voter lacks")
    }
}

fn is_needed(index: LogIndex, leader: &Status) -> bool {
    let lacks =
        |voter: NodeId| leader.progress.get(&voter).is_some_and(|it| it.match_index < index);
    index >= leader.first_index
        && leader.log_bytes <= leader.settings.compaction.follower_bytes_max
        && leader.membership.full_voters().any(lacks)
}

fn needs_state(effect: &Effect, status: &Status) -> bool {
    match effect {
        Effect::Apply(_)
        | Effect::RestoreSnapshot(_)
        | Effect::TakeSnapshot
        | Effect::SendSnapshot(_) => true,
        Effect::Respond(it) => {
            matches!(it.outcome, Outcome::ReadReady { .. } | Outcome::LocalReadReady { .. })
        }
        Effect::Persist(it) => {
            status.role == RoleKind::Leader
                && it.entries.iter().any(|entry| matches!(entry.payload, Payload::Command(_)))
        }
        Effect::Send(_)
        | Effect::SendUrgent(_)
        | Effect::FetchEntries(_)
        | Effect::Compact(_)
        | Effect::Event(_)
        | Effect::Halt(_) => false,
    }
}
