//! Commands for the log: of this node's callers, and of other nodes.

use alloc::vec::Vec;

use bytes::Bytes;

use super::Leader;
use crate::entry::Entry;
use crate::input::Proposal;
use crate::message::{Body, Propose, ProposeRefusal, ProposeResponse};
use crate::role::follower_proposals::refuse_proposal;
use crate::role::leader::forwarded::Arrival;
use crate::state::NodeState;
use crate::types::{LogId, NodeId, RequestId};

impl Leader {
    /// Appends a batch of commands and sends it to every member (Raft §5.3).
    pub(crate) fn on_propose(&mut self, state: &mut NodeState, proposals: Vec<Proposal>) {
        let last_before = state.log().last();
        for Proposal { id, command } in proposals {
            if let Err(refusal) = self.append_command(state, command, Some(id)) {
                refuse_proposal(state, id, refusal);
            }
        }
        if state.log().last() != last_before {
            self.replication.send_to_all(state);
        }
    }

    /// Appends the commands that a member forwards, unless they arrived before, and responds where they
    /// are in the log. The response depends on no persisted state: no other entry has their log ids,
    /// whether or not they become durable.
    pub(crate) fn on_forwarded(&mut self, state: &mut NodeState, from: NodeId, propose: Propose) {
        if !self.serves(state, from) {
            return;
        }
        let is_member = state.membership().contains(from);
        match self.forwarded.examine(from, &propose) {
            Arrival::New => {}
            // The first response may wait behind entries.
            Arrival::Repeated(response) if state.has_rules_of_format_3 => {
                return state.send_urgent(from, Body::ProposeResponse(response));
            }
            Arrival::Repeated(response) => {
                state.send(from, Body::ProposeResponse(response));
                return;
            }
            Arrival::Outdated => return,
        }
        let first = state.log().last().index.next();
        let (mut appended, mut refusal) = (0, None);

        if state.is_witness() {
            refusal = Some(ProposeRefusal::TransferInProgress {
                to: self.transfer_target().unwrap_or(from),
            });
        } else if state.settings.accepts_forwarded() && is_member {
            // A node that does not know of its removal yet would not learn the outcome.
            for command in propose.commands {
                if let Err(reason) = self.append_command(state, command, None) {
                    refusal = Some(reason);
                    break;
                }
                appended += 1;
            }
        } else {
            refusal = Some(ProposeRefusal::NotForwarded);
        }
        let response = ProposeResponse { id: propose.id, first, appended, refusal };
        self.forwarded.record(from, response, self.replication.round());
        // Before the entries: the node then knows of them before it applies them.
        state.send(from, Body::ProposeResponse(response));
        self.replication.send_to_all(state);
    }

    /// Appends a command, for which `request` waits at this node.
    fn append_command(
        &self,
        state: &mut NodeState,
        command: Bytes,
        request: Option<RequestId>,
    ) -> Result<(), ProposeRefusal> {
        if let Some(to) = self.transfer_target() {
            return Err(ProposeRefusal::TransferInProgress { to });
        }
        let limits = state.config().limits;
        let (bytes, bytes_max) = (command.len() as u64, limits.command_bytes_max);
        if bytes > bytes_max {
            return Err(ProposeRefusal::TooLarge { bytes, bytes_max });
        }
        let index = state.log().last().index.next();
        let entry = Entry::command(LogId::new(state.term(), index), command);
        // Entries of an earlier leadership that no caller waits for are not counted: they are
        // durable, since this node's vote for itself was made durable after them.
        let unapplied_bytes = state.apply.unapplied_bytes() + entry.weight_bytes();
        if unapplied_bytes > limits.unapplied_bytes_max {
            return Err(ProposeRefusal::Busy {
                retry_after: state.apply.time_until_commands_fit(state.config(), state.now()),
            });
        }
        state.apply.register_proposed(&entry, request, state.now());
        state.append(entry);
        Ok(())
    }
}
