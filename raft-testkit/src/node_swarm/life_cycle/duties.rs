//! The rules that need time: histories that meet yield or raise an alert, a healthy majority serves, and witnesses shed.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Incarnation, LogIndex, RoleKind, Status};
use raft_server_node::{HistoryId, HistoryStatus};
use tokio::time::sleep;

use super::site::{Member, Site};

pub(super) const YIELD_OR_ALERT: &str =
    "of two histories that meet one yields, or both raise an alert";
const MAJORITY_SERVES: &str = "a healthy majority serves";
const WITNESSES_SHED: &str = "a witness that is low on space sheds its log";

/// The time that nodes have for a duty, on a good network.
const DUTY_TIME_MAX: Duration = Duration::from_secs(20);
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// A member that runs.
struct Seen {
    member: Member,
    incarnation: Incarnation,
    raft: Status,
    history: HistoryStatus,
}

/// A rule, and what is missing for it.
type Duty = (&'static str, String);

impl Site {
    /// Waits until the members that run have done what the rules require. All links work meanwhile.
    pub(super) async fn await_duties(&self) {
        let (mut lengths, mut since) = (BTreeMap::new(), BTreeMap::new());
        let mut commits = BTreeMap::new();
        while self.shared.violation().is_none() {
            let (all, now) = (self.look().await, self.shared.elapsed());
            let mut duties = Vec::new();
            for one in &all {
                let group: Vec<_> =
                    all.iter().filter(|it| it.member.group == one.member.group).collect();
                duties.extend(group.iter().filter_map(|other| self.meeting(one, other, &group)));
                duties.extend(self.service(one, &group, &mut lengths));
                duties.extend(self.founding(one, &group));
                duties.extend(self.shedding(one, &group, &mut commits));
            }
            if duties.is_empty() {
                return;
            }
            since.retain(|duty, _| duties.contains(duty));
            for duty in duties {
                if now - *since.entry(duty.clone()).or_insert(now) > DUTY_TIME_MAX {
                    let states: Vec<_> = all.iter().map(Seen::describe).collect();
                    self.violate(duty.0, &format!("{}\n{}", duty.1, states.join("\n")));
                }
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn look(&self) -> Vec<Seen> {
        let mut all = Vec::new();
        for (member, handle) in self.running() {
            let (raft, incarnation) = (handle.status().await.raft, handle.identity().incarnation);
            all.push(Seen { member, incarnation, raft, history: handle.history_now() });
        }
        all
    }

    /// A history acknowledges a write if a quorum runs with its data, by the membership of its latest log. `lengths` has
    /// what each had acknowledged when it was first seen.
    fn service(
        &self,
        one: &Seen,
        group: &[&Seen],
        lengths: &mut BTreeMap<HistoryId, u64>,
    ) -> Option<Duty> {
        let history = one.history.id?;
        let own = || group.iter().filter(|it| it.history.id == Some(history));
        let membership = &own().max_by_key(|it| it.raft.last_log)?.raft.membership;
        let is_admitted = |it: &Seen| {
            membership.incarnation(it.member.node).is_none_or(|pinned| pinned == it.incarnation)
        };
        let is_healthy =
            membership.is_quorum(|node| own().any(|it| it.member.node == node && is_admitted(it)));
        let is_voter = |it: &Seen| membership.voters.contains(&it.member.node) && is_admitted(it);
        let (witnesses, full): (Vec<&Seen>, Vec<&Seen>) =
            own().copied().filter(|it| is_voter(it)).partition(|it| self.is_witness(it.member));
        // Beyond the budget of a witness only one full member can go on.
        let can_help = |witness: &&Seen| {
            full.iter().any(|it| it.raft.commit_index.next() >= witness.raft.first_index)
        };
        let is_healthy = is_healthy && witnesses.iter().all(can_help);
        let length = self.state().ledger.length(history);
        (is_healthy && *lengths.entry(history).or_insert(length) == length)
            .then(|| (MAJORITY_SERVES, format!("history {history} acknowledges no write")))
    }

    /// A voting witness that is low on space drops what it had committed when it was first seen, which `commits` has. It needs a
    /// full voter as its leader, and no full member that runs may lack those entries.
    fn shedding(
        &self,
        one: &Seen,
        group: &[&Seen],
        commits: &mut BTreeMap<Member, LogIndex>,
    ) -> Option<Duty> {
        let (node, commit) =
            (one.member.node, *commits.entry(one.member).or_insert(one.raft.commit_index));
        let leader = &group.iter().find(|it| Some(it.member.node) == one.raft.leader)?.raft;
        let has = |it: &&Seen| {
            leader.progress.get(&it.member.node).is_none_or(|it| it.match_index >= commit)
        };
        let is_due = self.is_low_on_space(one.member)
            && (leader.role, leader.term) == (RoleKind::Leader, one.raft.term)
            && leader.membership.full_voters().any(|voter| voter == leader.node)
            && leader.membership.is_voter(node)
            && leader.membership.incarnation(node) == Some(one.incarnation)
            && leader.commit_index >= commit
            && group.iter().all(has);
        if is_due {
            self.count("witnesses that have to shed");
        }
        (is_due && one.raft.first_index <= commit)
            .then(|| (WITNESSES_SHED, format!("{} keeps entry {commit}", one.member)))
    }

    /// Founders that were all set up in one step begin a history. Implicit ones need not, if another member names one of them
    /// or has done so.
    fn founding(&self, one: &Seen, group: &[&Seen]) -> Option<Duty> {
        let beginning = self.state().replica(one.member).beginning.clone()?;
        let founders = &beginning.founders;
        let is_founder = |it: &Seen| {
            it.history.id.is_none()
                && !it.history.has_lost_data
                && self.state().replica(it.member).beginning.as_ref() == Some(&beginning)
        };
        let names = |it: &Seen| founders.iter().any(|&node| it.raft.membership.contains(node));
        let is_free = beginning.is_explicit || group.iter().all(|it| is_founder(it) || !names(it));
        let are_all = group.iter().filter(|it| is_founder(it)).count() == founders.len();
        (is_founder(one) && are_all && is_free)
            .then(|| (MAJORITY_SERVES, format!("{} begins no history", one.member)))
    }

    /// What is due if the committed membership of one member names a member of another history.
    fn meeting(&self, one: &Seen, other: &Seen, group: &[&Seen]) -> Option<Duty> {
        let (raft, node) = (&one.raft, other.member.node);
        let (ours, theirs) = (one.history.id?, other.history.id?);
        let dials = raft.membership.contains(node)
            && raft.membership_version <= raft.commit_index
            && one.history.removal.is_none();
        if ours == theirs || !dials {
            return None;
        }
        let is_earlier = raft.membership.incarnation(node).is_some_and(|it| it < other.incarnation);
        if is_earlier && !(other.history.is_established && self.may_be_established(theirs)) {
            let missing = format!("{} does not yield to node {}", other.member, one.member.node);
            return Some((YIELD_OR_ALERT, missing));
        }
        let is_pinned = raft.membership.incarnation(one.member.node) == Some(one.incarnation);
        if is_pinned && other.history.replaces.contains(&ours) {
            let missing = format!("{} goes on beside the recovered node {node}", one.member);
            return Some((YIELD_OR_ALERT, missing));
        }
        let of = |history| group.iter().filter(move |it| it.history.id == Some(history));
        let alerts = |at, about| {
            of(at).any(|it| of(about).any(|peer| it.history.others.contains_key(&peer.member.node)))
        };
        let (at, about) =
            [(ours, theirs), (theirs, ours)].into_iter().find(|it| !alerts(it.0, it.1))?;
        Some((YIELD_OR_ALERT, format!("no member of history {at} raises an alert about {about}")))
    }
}

impl Seen {
    fn describe(&self) -> String {
        let Self { member, incarnation, raft, history } = self;
        let Status { role, term, commit_index, last_log, membership, membership_version, .. } =
            raft;
        let HistoryStatus { is_established, others, removal, has_lost_data, .. } = history;
        let id = history.id.map(|id| id.to_string());
        let pinned = |node| (node, membership.incarnation(node).map(Incarnation::get));
        let members: Vec<_> = membership.members().into_iter().map(pinned).collect();
        format!(
            "  {member}, incarnation {incarnation}: {role:?} in term {term}, committed {commit_index} of {last_log}, \
             membership {membership_version} {members:?} with the voters {:?}, history {id:?}, established {is_established}, {others:?}, {removal:?}, lost data {has_lost_data}",
            membership.voters
        )
    }
}
