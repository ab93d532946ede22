//! What a leader remembers of the commands that other nodes have forwarded to it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::message::{Propose, ProposeResponse};
use crate::recorded::recorded;
use crate::types::{LogIndex, NodeId, Round};

/// The last forwarded commands of each node, so that a message which arrives again appends nothing. One
/// record for each node that was a member in this term: a removed one may return.
#[derive(Clone, Debug, Default)]
pub(super) struct ForwardedToLeader {
    nodes: BTreeMap<NodeId, LastForwarded>,
}

#[derive(Clone, Debug)]
struct LastForwarded {
    /// The response to the last message that was accepted.
    response: ProposeResponse,
    /// The round in which the first message of its forwarding was accepted.
    began_in: Round,
    /// The first and the last entry of the node that it does not know to be committed.
    uncommitted: Option<(LogIndex, LogIndex)>,
}

recorded!(ForwardedToLeader { nodes });
recorded!(LastForwarded { response, began_in, uncommitted });

/// What to do with forwarded commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Arrival {
    /// They are new.
    New,
    /// They arrived before: this is the response.
    Repeated(ProposeResponse),
    /// Later ones of the same node have arrived, or may have.
    Outdated,
}

impl ForwardedToLeader {
    /// Whether these commands have arrived before. See [`Propose`] for the rules.
    ///
    /// A node that restarts begins another forwarding. All messages of the previous one were sent
    /// before that, and carry rounds that had begun then. So none of them carries a later round than
    /// the one in which the first message after the restart was accepted.
    pub(super) fn examine(&self, from: NodeId, propose: &Propose) -> Arrival {
        let Some(last) = self.nodes.get(&from) else { return Arrival::New };
        let (id, last_id) = (propose.id, last.response.id);
        let is_new = if id.forwarding == last_id.forwarding {
            id.number > last_id.number
        } else {
            propose.round > last.began_in
        };
        if is_new {
            Arrival::New
        } else if id == last_id {
            Arrival::Repeated(last.response)
        } else {
            Arrival::Outdated
        }
    }

    /// New commands were appended or refused in this round.
    pub(super) fn record(&mut self, from: NodeId, response: ProposeResponse, round: Round) {
        let last = self.nodes.get(&from);
        let began_in = last
            .filter(|last| last.response.id.forwarding == response.id.forwarding)
            .map_or(round, |last| last.began_in);
        let mut uncommitted = last.and_then(|last| last.uncommitted);
        if response.appended > 0 {
            let first = uncommitted.map_or(response.first, |(first, _)| first);
            uncommitted = Some((first, (response.first + response.appended).previous()));
        }
        self.nodes.insert(from, LastForwarded { response, began_in, uncommitted });
    }

    /// The log is committed up to `index`. Returns the nodes that wait for one of these entries.
    pub(super) fn on_committed(&mut self, index: LogIndex) -> Vec<NodeId> {
        let mut waiting = Vec::new();
        for (&node, forwarded) in &mut self.nodes {
            if let Some((first, last)) = forwarded.uncommitted
                && first <= index
            {
                forwarded.uncommitted = (last > index).then_some((index.next(), last));
                waiting.push(node);
            }
        }
        waiting
    }
}
