//! The memberships in the logs of a run: which replace others, and which were read by operators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::{Effect, Input, LogIndex, Membership, NodeId, Payload, Persist, Status, Term};

use super::inputs::NodeInputs;

/// What is known of the memberships of a run.
#[derive(Default)]
pub(super) struct MembershipRecords {
    /// That of each node after its last step, with the commit index.
    present: BTreeMap<NodeId, Present>,
    /// The terms in which leaders appended one at an index.
    terms: BTreeMap<LogIndex, BTreeSet<Term>>,
    /// Those that operators have read, by the version that they require for a change.
    read: BTreeMap<LogIndex, Vec<Arc<Membership>>>,
}

struct Present {
    version: LogIndex,
    membership: Arc<Membership>,
    commit: LogIndex,
}

impl MembershipRecords {
    /// An operator has read a membership. A change that requires this version is for no other one.
    pub(super) fn on_read(&mut self, version: LogIndex, membership: Arc<Membership>) {
        self.read.entry(version).or_default().push(membership);
    }

    /// The process of a node starts.
    pub(super) fn on_start(&mut self, status: &Status) {
        self.present.insert(status.node, Present::of(status));
    }

    /// A node has handled an input. Returns the contradiction if a change was made to another membership
    /// than the one that was read.
    pub(super) fn on_step(
        &mut self,
        input: &Input,
        effects: &[Effect],
        status: &Status,
        inputs: &mut NodeInputs,
    ) -> Option<String> {
        let before = self.present.insert(status.node, Present::of(status))?;
        for effect in effects {
            if let Effect::Persist(change) = effect {
                self.on_persist(change, &before, status, inputs);
            }
        }
        let Input::ChangeMembership(request) = input else { return None };
        let required = request.if_version?;
        let is_changed = status.membership_version != before.version;
        let read = self.read.get(&required)?;
        // Operators read memberships without their records.
        let members = |it: &Membership| it.clone().without_record();
        (is_changed && !read.iter().any(|it| members(it) == members(&before.membership))).then(
            || {
                format!(
                    "node {} changes {:?}, the change was requested for {read:?}",
                    status.node, before.membership
                )
            },
        )
    }

    fn on_persist(
        &mut self,
        change: &Persist,
        before: &Present,
        status: &Status,
        inputs: &mut NodeInputs,
    ) {
        for entry in &change.entries {
            if let Payload::Membership(_) = &entry.payload {
                self.terms.entry(entry.index()).or_default().insert(entry.term());
            }
        }
        let is_reset = change.reset.as_ref().is_some_and(|reset| !reset.keeps_later_entries);
        let is_truncated = change.truncate_from.is_some_and(|from| from <= before.version);
        if before.version <= before.commit || !(is_reset || is_truncated) {
            return;
        }
        if self.terms.get(&before.version).is_some_and(|terms| terms.len() > 1) {
            inputs.rivals_equal += 1;
        } else {
            inputs.rivals_differ += 1;
        }
        if !is_reset {
            inputs.rival_truncated += 1;
        } else if status.membership_version == before.version {
            inputs.rival_in_snapshot_equal += 1;
        } else {
            inputs.rival_in_snapshot += 1;
        }
        match status.leader {
            Some(leader) if before.membership.contains(leader) => inputs.rival_leads += 1,
            Some(_) => inputs.rival_stranger_leads += 1,
            None => {}
        }
    }
}

impl Present {
    fn of(status: &Status) -> Self {
        Self {
            version: status.membership_version,
            membership: Arc::clone(&status.membership),
            commit: status.commit_index,
        }
    }
}
