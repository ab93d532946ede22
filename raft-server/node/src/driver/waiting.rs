//! The requests that wait for a change of the record.

use std::mem;

use raft_core::{Message, Timestamp};

use crate::mailbox::{Arrivals, QueuedMembershipChange, QueuedProposal};

/// The requests that wait at a leader until its change of the record is committed.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) since: Option<Timestamp>,
    pub(super) proposals: Vec<QueuedProposal>,
    pub(super) changes: Vec<QueuedMembershipChange>,
    pub(super) forwarded: Vec<Message>,
}

impl Waiting {
    /// Puts the requests of callers before those that have arrived since.
    pub(super) fn return_to(&mut self, arrivals: &mut Arrivals) {
        arrivals.proposals.splice(..0, mem::take(&mut self.proposals));
        arrivals.membership_changes.splice(..0, mem::take(&mut self.changes));
    }
}
