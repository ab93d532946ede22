//! The rules for nodes whose earlier steps are not known, as in a recording.
//!
//! The other checks compare whole logs of all nodes. These need only what the observed steps show, and the nodes may be
//! observed one after another.

use raft_core::{
    AppendOutcome, Body, Effect, Event, LogId, LogIndex, Membership, Node, NodeId, RoleKind, Term,
};

use super::checker::Checker;
use super::glimpses::Glimpses;
use super::rule::Rule;

impl Checker {
    /// A checker of the nodes of a recording.
    pub(crate) fn without_history() -> Self {
        Self {
            model: None,
            glimpses: Some(Glimpses::default()),
            ..Self::new(0, &Membership::default())
        }
    }

    /// The next step of the node does not follow its last one: it has restarted, or steps are missing.
    pub(crate) fn on_recorded_start(&mut self, node: NodeId) {
        if let Some(glimpses) = &mut self.glimpses {
            glimpses.nodes.remove(&node);
        }
    }

    /// A node after a step. No effect in a checker that has the history.
    pub(crate) fn on_recorded_step(&mut self, core: &Node, effects: &[Effect], record: u64) {
        let Some(mut glimpses) = self.glimpses.take() else { return };
        let id = core.config().identity().node;
        let (term, commit, role) = (core.term(), core.commit_index(), core.role());
        let before = glimpses.nodes.insert(id, (term, commit, role));
        let mut found = before.and_then(|before| own_rule(core, effects, before)).map(
            |(rule, earlier, later)| {
                (rule, (format!("{id:?} {earlier}"), record), (format!("{id:?} {later}"), record))
            },
        );
        for effect in effects {
            if let Effect::Persist(persist) = effect {
                found = found.or_else(|| {
                    persist.entries.iter().find_map(|it| glimpses.on_append(it, id, record))
                });
            }
        }
        if before.is_none_or(|(_, earlier, _)| earlier < commit)
            && let Some(of_entry) = core.term_at(commit).filter(|_| commit > LogIndex::ZERO)
        {
            found = found
                .or_else(|| glimpses.on_commit((LogId::new(of_entry, commit), id, record), term));
        }
        if role == RoleKind::Leader
            && before.is_some_and(|before| (before.0, before.2) != (term, role))
        {
            let mut earlier =
                (core.log_base().index.get()..=core.last_log().index.get()).rev().map(LogIndex);
            let last = earlier.find_map(|index| {
                Some(LogId::new(core.term_at(index).filter(|&it| it < term)?, index))
            });
            found = found.or_else(|| glimpses.on_elected((last?, id, record), term));
        }
        self.glimpses = Some(glimpses);
        if let Some((rule, earlier, later)) = found {
            self.record_violation(rule, earlier, later);
        }
        if let Some(leader) = core.leader() {
            self.check_only_leader(leader, term, record);
        }
    }
}

/// The rule that a step breaks by itself, and the two observations without their node.
fn own_rule(
    core: &Node,
    effects: &[Effect],
    before: (Term, LogIndex, RoleKind),
) -> Option<(Rule, String, String)> {
    let ((term_before, commit_before, role_before), term, commit) =
        (before, core.term(), core.commit_index());
    let leads = role_before == RoleKind::Leader && term == term_before;
    if term < term_before {
        return Some((
            Rule::TermMonotonic,
            format!("was in term {term_before}"),
            format!("is in term {term}"),
        ));
    } else if commit < commit_before {
        return Some((
            Rule::CommitMonotonic,
            format!("had committed {commit_before}"),
            format!("has committed {commit}"),
        ));
    } else if leads && commit > commit_before && core.term_at(commit).is_some_and(|it| it != term) {
        return Some((
            Rule::CommitInOwnTerm,
            format!("leads term {term}"),
            format!("commits entry {commit} of another"),
        ));
    }
    effects.iter().find_map(|effect| {
        if let Effect::Event(Event::Truncated { from, .. }) = *effect {
            let removes = format!("removes the entries from {from} on");
            let of_leader = leads
                .then(|| (Rule::LeaderAppendOnly, format!("leads term {term}"), removes.clone()));
            of_leader.or_else(|| {
                (from <= commit_before).then(|| {
                    (Rule::CommittedKept, format!("had committed {commit_before}"), removes)
                })
            })
        } else if let Effect::Send(message) | Effect::SendUrgent(message) = effect
            && let Body::AppendEntriesResponse(response) = message.body()
            && let AppendOutcome::Matched { match_index } = response.outcome
            && match_index > core.persisted_index()
            // While a snapshot replaces the log, earlier entries become durable without raising that index.
            && match_index >= core.log_base().index
        {
            let durable = format!("has {} durable entries", core.persisted_index());
            Some((
                Rule::PersistBeforeSend,
                durable,
                format!("acknowledges the entries up to {match_index}"),
            ))
        } else {
            None
        }
    })
}
