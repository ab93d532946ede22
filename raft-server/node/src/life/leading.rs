//! What a leader writes to the record: the identity, that the history is established, and agreements.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use raft_core::{MembershipChange, Node, NodeId, Record, RecordError, Term, Timestamp};

use super::gate::{Gate, Knowledge, Peer};
use super::introduction::hash;
use super::own::Own;
use crate::history::origin;
use crate::history::record::{Agreement, History, Recorded};
use crate::managed::view::{AGREEMENT, ManagedView, SESSION_IDS};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::life";

/// How long a first leader waits to learn the release of a founder: so many election timeouts for one that has sent a message,
/// and so many heartbeats for one that has not.
const PATIENCE: u32 = 2;

const UPGRADE_QUESTION_INTERVAL: Duration = Duration::from_secs(10);

/// One term of a leader.
#[derive(Debug)]
pub(super) struct Leading {
    pub(super) term: Term,
    since: Timestamp,
    /// Whether it is the first leader of its history, and accepts no command before the identity is committed.
    pub(super) is_opening: bool,
    /// Whether an earlier leader has committed a membership without an identity: the cluster has run before.
    has_served: bool,
    /// Whether the record has all that this node would put there. Until then time or an applied entry may bring up a duty.
    pub(super) is_settled: bool,
    /// When it has last proposed a record.
    proposed_at: Option<Timestamp>,
}

/// What a leader does next.
pub(super) enum Duty {
    /// These members are to introduce themselves again: one may run another release by now.
    Ask(Vec<NodeId>),
    Propose(MembershipChange),
}

/// What a leader decides from.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) core: &'a Node,
    pub(super) own: &'a Own,
    pub(super) gate: &'a Gate,
    pub(super) now: Timestamp,
    /// Whether equal inputs must give equal identities.
    pub(super) is_simulated: bool,
    pub(super) managed: Option<&'a ManagedView>,
}

impl Leading {
    pub(super) fn begin(core: &Node, own: &Own, now: Timestamp) -> Self {
        let is_opening = own.is_new(core);
        // A first leader appends the pins of the founders with its first entry, so only committed ones show an earlier service.
        let has_served = !own.is_strict
            && own.committed.as_ref().is_some_and(|(version, _)| *version > core.log_base().index);
        let (term, is_settled) = (core.term(), false);
        Self { term, since: now, is_opening, has_served, is_settled, proposed_at: None }
    }

    /// Whether the record in force is one that this leader has proposed a moment ago, and is not committed.
    pub(super) fn is_changing(&self, own: &Own, now: Timestamp, core: &Node) -> bool {
        self.proposed_at.is_some_and(|at| now.since(at) < core.election_timeout_min())
            && own.in_force.0 > core.commit_index()
    }

    pub(super) fn next_duty(&mut self, view: View<'_>) -> Option<Duty> {
        let View { core, own, now, .. } = view;
        let is_recorded = own
            .recorded
            .as_ref()
            .is_some_and(|it| it.is_established == own.description.is_established);
        self.is_settled = is_recorded && view.has_agreed_on_all();
        if self.is_settled {
            return None;
        }
        if is_recorded && view.raised(false).next().is_none() {
            let outdated = view.perhaps_upgraded();
            return (!outdated.is_empty()).then_some(Duty::Ask(outdated));
        }
        let is_ready = core.term_at(core.commit_index()) == Some(self.term)
            && own.in_force.0 <= core.commit_index();
        // The last proposal may have been refused, as during a transfer.
        let has_paused =
            self.proposed_at.is_none_or(|at| now.since(at) >= core.config().heartbeat_interval);
        if !is_ready || !has_paused {
            return None;
        }
        // An agreement does not wait for a witness.
        let counts = |node| own.recorded.is_none() || !own.in_force.1.is_witness(node);
        let stale: Vec<_> = view
            .members()
            .filter(|&(node, peer)| counts(node) && !view.is_recent(peer))
            .map(|it| it.0)
            .collect();
        let recorded = match own.recorded.clone() {
            None if self.is_opening && self.may_open(view) => {
                let founded = view.new_history(true);
                let is_upgrade = self.has_served && stale.is_empty();
                Recorded { is_established: founded.is_established || is_upgrade, ..founded }
            }
            None if self.is_opening || !view.members().all(|(_, peer)| view.is_accepted(peer)) => {
                return None;
            }
            None if stale.is_empty() => view.new_history(false),
            Some(it) if stale.is_empty() || it.is_established != own.description.is_established => {
                Recorded { is_established: own.description.is_established, ..it }
            }
            None | Some(_) => return Some(Duty::Ask(stale)),
        };
        self.proposed_at = Some(now);
        match view.record(&recorded, own.recorded.is_none() && self.is_opening, stale.is_empty()) {
            Ok(record) => Some(Duty::Propose(MembershipChange::set_record(&record))),
            Err(error) => {
                tracing::error!(target: TARGET, "the record of the cluster cannot be changed: {error}");
                None
            }
        }
    }

    /// Whether the identity is appended now. A founder of an earlier release ends the opening without one.
    fn may_open(&mut self, view: View<'_>) -> bool {
        let (config, waited) = (view.core.config(), view.now.since(self.since));
        let is_earlier = |peer: &Peer| matches!(peer.knowledge, Knowledge::EarlierRelease);
        // One that has run and is silent may be of that release too.
        let may_be_earlier = |(node, peer): (NodeId, Option<&Peer>)| {
            let has_run = self.has_served && view.own.in_force.1.incarnation(node).is_some();
            peer.is_some_and(is_earlier)
                || has_run
                    && !view.is_accepted(peer)
                    && waited >= config.heartbeat_interval.saturating_mul(PATIENCE)
        };
        let admits_earlier = !view.own.is_strict && !view.own.in_force.1.has_witnesses();
        if admits_earlier && view.members().any(may_be_earlier) {
            tracing::info!(target: TARGET, "a founder may run an earlier release: the history gets an identity once all are upgraded");
            self.is_opening = false;
            return false;
        }
        let is_awaited = |peer: Option<&Peer>| match peer {
            Some(peer) if peer.introduced().is_some() => false,
            Some(peer) if peer.has_sent => {
                waited < config.election_timeout_min.saturating_mul(PATIENCE)
            }
            Some(_) | None => waited < config.heartbeat_interval.saturating_mul(PATIENCE),
        };
        let own = view.own.description.node;
        (view.own.is_strict || !view.members().any(|(_, peer)| is_awaited(peer)))
            && view
                .own
                .in_force
                .1
                .is_quorum(|node| node == own || view.is_accepted(view.gate.get(node)))
    }
}

impl<'a> View<'a> {
    /// The other members.
    fn members(self) -> impl Iterator<Item = (NodeId, Option<&'a Peer>)> {
        let membership = &self.own.in_force.1;
        let all = membership.voters.iter().chain(&membership.outgoing).chain(&membership.learners);
        all.filter(move |&&node| node != self.own.description.node)
            .map(move |&node| (node, self.gate.get(node)))
    }

    fn is_accepted(self, peer: Option<&Peer>) -> bool {
        peer.is_some_and(|peer| {
            peer.introduced().is_some() && peer.conflict(self.own.is_strict).is_none()
        })
    }

    fn is_recent(self, peer: Option<&Peer>) -> bool {
        self.is_accepted(peer)
            && peer.is_some_and(|peer| {
                self.now.since(peer.heard_at) <= self.core.election_timeout_min()
            })
    }

    /// Whether the members have agreed on each version that this node supports, or only wait for the order to upgrade.
    fn has_agreed_on_all(self) -> bool {
        self.own.description.supports.iter().all(|(name, version)| {
            let agreed = self.own.agreements.get(name).map(|it| it.version);
            let managed = self.managed.filter(|_| name == AGREEMENT);
            agreed >= Some(*version)
                || self.is_deferred(name)
                || managed.is_some_and(|it| agreed >= Some(it.version_wanted().into()))
                    && !self.members().filter_map(|it| it.1).any(|it| self.holds_back(it))
        })
    }

    /// Whether an agreement waits for the order to upgrade. It would end the rollback to a program with an earlier library.
    fn is_deferred(self, name: &str) -> bool {
        name == SESSION_IDS && self.managed.is_some_and(|it| it.version_wanted() < it.version_max)
    }

    /// Whether a full member has stated a lower version than this node.
    fn holds_back(self, peer: &Peer) -> bool {
        peer.introduced().is_some_and(|(it, _)| {
            !it.sender.is_witness
                && self.own.description.supports.iter().any(|(name, version)| {
                    !it.sender.supports.iter().any(|it| it.0 == *name && it.1 >= *version)
                })
        })
    }

    /// The members that held back an agreement when they were last heard, a while ago. An upgraded member introduces
    /// itself, but that message may be lost.
    fn perhaps_upgraded(self) -> Vec<NodeId> {
        let is_due = |peer: &Peer| {
            let last = peer.asked_at.unwrap_or_default().max(peer.heard_at);
            self.now.since(last) >= UPGRADE_QUESTION_INTERVAL && self.holds_back(peer)
        };
        self.members().filter(|(_, peer)| peer.is_some_and(is_due)).map(|it| it.0).collect()
    }

    /// The versions that all members have stated, and that are higher than the agreed ones. A founder that is absent is not
    /// waited for: it is refused if it arrives without them.
    fn raised(self, is_founding: bool) -> impl Iterator<Item = (&'a str, u64)> {
        self.own.description.supports.iter().filter_map(move |(name, own)| {
            let agreed = self.own.agreements.get(name).map(|it| it.version);
            let stated = |(_, peer): (_, Option<&Peer>)| {
                let supports = &peer?.introduced()?.0.sender.supports;
                supports.iter().find(|it| it.0 == *name).map(|it| it.1)
            };
            (Some(*own) > agreed).then_some(())?;
            (is_founding || !self.is_deferred(name)).then_some(())?;
            let managed = self.managed.filter(|_| name == AGREEMENT);
            // A program without the version of its log stops while it replays that log.
            let has_replayed =
                self.core.term_at(self.core.applied_index()) == Some(self.core.term());
            (managed.is_none() || is_founding || has_replayed).then_some(())?;
            let own = managed.map_or(*own, |view| view.version_wanted().into());
            let counted =
                self.members().filter(|&(_, peer)| !is_founding || self.is_accepted(peer));
            // A witness executes no command.
            let counted = counted.filter(|&(node, _)| !self.own.in_force.1.is_witness(node));
            let common = counted.map(stated).fold(Some(own), Ord::min);
            common.filter(|_| common > agreed).map(|version| (name.as_str(), version))
        })
    }

    /// One that is not `founded` now has served before it had an identity.
    fn new_history(self, is_founded: bool) -> Recorded {
        let (config, own) = (self.core.config(), &self.own.description);
        let inputs = hash(&format!(
            "{} {} {} {}",
            config.seed(),
            own.node,
            own.incarnation,
            self.core.term()
        ));
        let id = if self.is_simulated { inputs } else { RandomState::new().hash_one(inputs) };
        let index = self.core.last_log().index.next();
        Recorded {
            history: History { id, index, earlier: self.own.earlier_identities() },
            is_established: own.is_established || !is_founded,
            token: own.token,
            first_state: own.first_state.filter(|_| is_founded),
        }
    }

    /// The record in force with these values, and with the raised agreements if `agrees`.
    fn record(
        self,
        recorded: &Recorded,
        is_founding: bool,
        agrees: bool,
    ) -> Result<Record, RecordError> {
        let mut record = self.own.in_force.1.record().unwrap_or_default();
        recorded.write(&mut record)?;
        if let Some(origin) = self.own.description.origin.filter(|_| is_founding) {
            record.set(origin::NAME, &origin.to_string())?;
        }
        let since = self.core.last_log().index.next();
        for (name, version) in self.raised(is_founding).filter(|_| agrees || is_founding) {
            Agreement { version, since }.write(name, &mut record)?;
        }
        Ok(record)
    }
}

/// Whether the log has an agreement on a managed state machine, or is about to get its first agreements.
pub(super) fn may_be_managed(core: &Node, own: &Own, gate: &Gate) -> bool {
    // A founder of an earlier release ends the opening without an agreement.
    let is_earlier = |peer: &Peer| matches!(peer.knowledge, Knowledge::EarlierRelease);
    let opens = own.is_strict || !gate.iter().any(is_earlier);
    own.is_new(core) && opens || own.agreements.contains_key(AGREEMENT)
}
