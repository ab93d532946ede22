//! What members report about their histories: none changes its own, hears another one, or yields although it must not.

use std::sync::{Arc, Weak};
use std::time::Duration;

use raft_core::{Body, Effect, Input, Message, Node, NodeId};
use raft_server_node::{HistoryId, HistoryStatus, LeftBehind, NodeHandle, Yielded};
use tokio::time::sleep;

use super::duties::YIELD_OR_ALERT;
use super::ledger::NEVER_MIX;
use super::site::{Member, Site};
use crate::simulation::Harness;

/// No message takes so long, so an older identity was known when the message was sent.
const MESSAGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Sees the inputs of the core of a member. Its host outlives its tasks, and the site has that host.
pub(super) struct Listener(pub(super) Weak<Site>, pub(super) Member);

impl Site {
    /// Follows the reports of a member for as long as it runs.
    pub(super) fn watch(self: &Arc<Self>, member: Member, handle: &NodeHandle) {
        let (site, mut reports) = (Arc::clone(self), handle.history());
        {
            let state = &mut *self.state();
            let replica = state.replica(member);
            replica.last_start = self.shared.elapsed();
            if replica.incarnation.replace(handle.identity().incarnation).is_none() {
                replica.first_start = replica.last_start;
            }
            (replica.is_established, replica.retirement) = (false, None);
        }
        // The commit index is stored later than it is known, but no later than the first entry of a client.
        if reports.borrow().id.is_none() && self.has_only_first_state(member) {
            self.state().replica(member).history = None;
        }
        reports.mark_changed();
        self.machines.get(member.node).spawn(Box::pin(async move {
            while reports.changed().await.is_ok() {
                let report = reports.borrow_and_update().clone();
                site.on_report(member, &report);
            }
        }));
    }

    pub(super) fn on_confirmed(&self, history: HistoryId) {
        self.state().histories.confirmed.insert(history);
    }

    /// Whether the operator or the time may have established a history.
    pub(super) fn may_be_established(&self, history: HistoryId) -> bool {
        let histories = &self.state().histories;
        self.setup.established_after.is_some()
            || histories.last_token > 0
            || histories.confirmed.contains(&history)
            || histories.beginnings_of(history).iter().any(|it| it.is_explicit)
    }

    /// Only a young and implicit history yields, and not to one with another token.
    pub(super) fn on_yielded(&self, member: Member, Yielded { history, peer, .. }: Yielded) {
        self.count("yields");
        let state = &mut *self.state();
        let (started, witness) =
            (state.replica(member).last_start, Member { node: peer, ..member });
        // An earlier incarnation of the peer may have shown the membership, unless it had gone before.
        let other = Some(state.replica(witness)).filter(|it| it.first_start < started);
        let other = other.and_then(|it| it.history).map(|it| it.0);
        let is_established = state.replica(member).is_established;
        let ours = state.histories.beginnings_of(history);
        let theirs = other.map_or(&[][..], |other| state.histories.beginnings_of(other));
        let is_token_new = !theirs.is_empty()
            && !ours.is_empty()
            && ours.iter().all(|one| theirs.iter().all(|other| one.token != other.token));
        let reasons = [
            (is_established, "it is established"),
            (!ours.is_empty() && ours.iter().all(|it| it.is_explicit), "it was begun explicitly"),
            (is_token_new, "it has another token"),
            (other == Some(history), "the peer is of the same history"),
        ];
        if let Some((_, reason)) = reasons.into_iter().find(|it| it.0) {
            let observed = format!("{member} yields to node {peer} although {reason}");
            self.violate(YIELD_OR_ALERT, &observed);
        }
    }

    /// Only a history that was recovered is left behind.
    pub(super) fn on_left_behind(
        &self,
        member: Member,
        LeftBehind { history, peer, .. }: LeftBehind,
    ) {
        self.count("members that are left behind");
        let was_recovered = self.state().histories.recovered.contains(&history);
        if !was_recovered {
            let observed =
                format!("{member} stops for node {peer}, and {history} was never recovered");
            self.violate(YIELD_OR_ALERT, &observed);
        }
    }

    fn on_message(&self, member: Member, message: &Message) {
        let state = &mut *self.state();
        let ours = state.replica(member).history;
        let sender = state.replica(Member { node: message.from, ..member });
        if let (Some((ours, _)), Some((theirs, since))) = (ours, sender.history)
            && ours != theirs
            && sender.incarnation == Some(message.from_incarnation)
            && since + MESSAGE_TIME_MAX < self.shared.elapsed()
        {
            let observed = format!("{member} of history {ours} takes {message:?} of {theirs}");
            self.shared.violate(NEVER_MIX, &observed);
        }
    }

    fn on_report(&self, member: Member, report: &HistoryStatus) {
        let HistoryStatus { is_established, others, removal, has_lost_data, .. } = report;
        let (id, peers) = (report.id.map(|id| id.to_string()), others.keys());
        self.shared.log(format_args!(
            "{member}: history {id:?}, established {is_established}, others {peers:?}, {removal:?}, lost data {has_lost_data}"
        ));
        if !others.is_empty() {
            self.count("alerts");
        }
        let Some(history) = report.id else { return };
        let state = &mut *self.state();
        let replica = state.replica(member);
        replica.is_established |= is_established;
        match replica.history {
            Some((earlier, _)) if earlier != history => {
                let observed = format!("{member} goes from history {earlier} to {history}");
                self.shared.violate(NEVER_MIX, &observed);
            }
            Some(_) => {}
            None => {
                replica.history = Some((history, self.shared.elapsed()));
                let beginning = replica.beginning.clone();
                state.histories.beginnings.entry(history).or_default().extend(beginning);
            }
        }
    }
}

impl Harness for Listener {
    fn core_stepped(&self, _clock: Duration, input: &Input, _effects: &[Effect], core: &Node) {
        let (Some(site), member) = (self.0.upgrade(), self.1) else { return };
        if let Input::Message(message) = input {
            site.on_message(member, message);
            if matches!(message.body(), Body::TimeoutNow(_))
                && core.membership().is_witness(message.from)
            {
                site.count("handovers of witnesses");
            }
            let is_other_kind =
                core.membership().is_witness(member.node) != site.is_witness(member);
            if is_other_kind
                && core.membership().incarnation(member.node)
                    == Some(core.config().identity().incarnation)
                && core.membership().is_voter(member.node)
            {
                site.violate(
                    "voters are of the kind that their membership states",
                    &member.to_string(),
                );
            }
        } else if let Input::ChangeMembership(request) = input
            && request.change.record().is_some()
            && site.shared.one_in(4)
        {
            tokio::spawn(interrupt(site, member.node));
        }
    }
}

/// Cuts a leader off while its identity is on its way: no member may know then whether that is committed.
async fn interrupt(site: Arc<Site>, node: NodeId) {
    sleep(site.shared.millis(0..4 * site.setup.conditions.delay_millis)).await;
    site.note(format_args!("(node {node} changes the record, and is cut off for a moment)"));
    let others: Vec<_> = site.machines.ids().into_iter().filter(|&other| other != node).collect();
    site.machines.cut(node, &others, true, 500 + site.shared.below(3_000)).await;
}
