//! What became of each write: no state has writes of two histories, and advice destroys no last copy.

use std::collections::BTreeSet;

use raft_server_node::HistoryId;

use super::directory::Replica;
use super::site::{Member, Site, State};

pub(super) const NEVER_MIX: &str = "histories never mix";
const LAST_COPY: &str = "advice destroys no last copy of an acknowledged write";

/// Histories never mix.
impl Site {
    /// Reports the violation of a rule that an old copy of a directory may break.
    pub(super) fn violate(&self, rule: &str, observed: &str) {
        if !self.setup.has_old_copies {
            self.shared.violate(rule, observed);
        }
    }

    /// The state machine of a member has these writes. Those from the place `from` on are new to it.
    pub(super) fn on_state(&self, member: Member, writes: &[u64], from: usize) {
        let state = &mut *self.state();
        let is_restored = state.ledger.first_states.iter().any(|it| writes.starts_with(it));
        for (place, &write) in writes.iter().enumerate().skip(from) {
            let previous = place.checked_sub(1).map(|before| writes[before]);
            let first = *state.ledger.previous.entry(write).or_insert(previous);
            if first != previous {
                let observed = format!(
                    "{member} has write {write} after {previous:?}, another one after {first:?}"
                );
                self.violate(NEVER_MIX, &observed);
            }
            let replica = state.replica(member);
            if let Some(&had) = replica.writes.get(place).filter(|&&had| had != write) {
                // Founders whose first states differ take that of their first leader.
                let first_state = replica.beginning.as_ref().and_then(|it| it.first_state);
                if !(is_restored && first_state == Some(replica.writes.len())) {
                    let observed = format!("{member} has write {write} where it had write {had}");
                    self.violate(NEVER_MIX, &observed);
                }
                replica.writes.truncate(place);
            }
            if replica.writes.len() == place {
                replica.writes.push(write);
            }
        }
    }

    /// A member has acknowledged a write at this place of its state.
    pub(super) fn on_acknowledged(&self, write: u64, place: u64, history: Option<HistoryId>) {
        let ledger = &mut self.state().ledger;
        ledger.acknowledged.insert(write, history);
        if let Some(history) = history
            && let Some(other) = ledger.places.entry(history).or_default().insert(place, write)
        {
            let observed =
                format!("history {history} has the writes {other} and {write} at {place}");
            self.violate(NEVER_MIX, &observed);
        }
    }

    /// No member has a write that another history has acknowledged, unless a backup had it. This also holds with old copies.
    pub(super) fn check_origins(&self) {
        let State { places, ledger, .. } = &mut *self.state();
        for member in self.members() {
            let place = places.get_mut(&member.node).expect("the run has this machine");
            let replica = place.directory.replica(member.group);
            let Some((history, _)) = replica.history else { continue };
            let own = replica.writes.iter().filter(|it| !ledger.inherited.contains(it));
            let mut origins = own.filter_map(|it| Some((it, (*ledger.acknowledged.get(it)?)?)));
            if let Some((write, other)) = origins.find(|&(_, other)| other != history) {
                let observed =
                    format!("{member} of history {history} has write {write} of {other}");
                self.shared.violate(NEVER_MIX, &observed);
            }
        }
    }
}

/// Advice destroys no last copy.
impl Site {
    /// The operator is about to destroy the data of a stopped member, and no node has advised that.
    pub(super) fn on_accident(&self, member: Member) {
        *self.state().replica(member) = Replica::default();
        // A member that knows of no commit may follow another history.
        let (writes, kept) = (self.stored(member), self.copies(|it| it.history.is_some()));
        let ledger = &mut self.state().ledger;
        ledger.struck_at.extend(writes.iter().map(|&write| (write, self.shared.elapsed())));
        ledger.lost.extend(writes.into_iter().filter(|write| !kept.contains(write)));
    }

    /// The writes in the directory of a member.
    pub(super) fn stored(&self, member: Member) -> Vec<u64> {
        self.state().place(member.node).directory.writes(member.group)
    }

    /// Whether the directory of a member has no write beside those of a backup.
    pub(super) fn has_only_first_state(&self, member: Member) -> bool {
        let (writes, ledger) = (self.stored(member), &self.state().ledger);
        writes.iter().all(|write| ledger.inherited.contains(write))
    }

    /// The operator deletes these writes, because their member has reported its removal.
    pub(super) fn on_deletion(&self, member: Member, writes: Vec<u64>) {
        let state = &mut *self.state();
        let history = std::mem::take(state.replica(member)).history.map(|it| it.0);
        let ledger = &mut state.ledger;
        if let Some(&removed_at) = ledger.removed_at.get(&(member.node, member.group, history)) {
            // The members that remained had every write, until an accident after the removal.
            let is_struck = |write: &u64| ledger.struck_at.get(write) >= Some(&removed_at);
            ledger.lost.extend(writes.into_iter().filter(is_struck));
        } else if writes.iter().any(|write| ledger.acknowledged.contains_key(write)) {
            self.violate(LAST_COPY, &format!("{member} reports a removal that nobody requested"));
        }
    }

    /// Some directory has each acknowledged write, unless an accident has destroyed it.
    pub(super) fn check_copies(&self) {
        let (copies, ledger) = (self.copies(|_| true), &self.state().ledger);
        let is_kept = |it| copies.contains(it) || ledger.lost.contains(it);
        if let Some(write) = ledger.acknowledged.keys().find(|&write| !is_kept(write)) {
            self.violate(LAST_COPY, &format!("no directory has write {write}"));
        }
    }

    /// The writes that the replicas of a kind have stored.
    fn copies(&self, counts: impl Fn(&Replica) -> bool) -> BTreeSet<u64> {
        let (state, mut copies) = (&mut *self.state(), BTreeSet::new());
        let in_use = state.places.values_mut().map(|place| &mut place.directory);
        for directory in in_use.chain(&mut state.aside) {
            for group in self.groups() {
                if counts(directory.replica(group)) {
                    copies.extend(directory.writes(group));
                }
            }
        }
        copies
    }
}
