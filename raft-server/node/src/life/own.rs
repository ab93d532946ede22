//! What a node reads from its log about itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::{LogId, LogIndex, Membership, Node, NodeId, Term};

use super::introduction::{Additions, Description, Introduction, Member, Position, Regard, hash};
use super::options::LifeOptions;
use super::repair_request::{Answer, RepairNotes, Request};
use crate::history::record::{Agreement, EARLIER_MAX, HistoryId, Recorded};
use crate::history::{Origin, StatedRoles, replaced};

/// The terms in the tail of an introduction.
pub(super) const TAIL_MAX: usize = 8;
/// A log with more entries has some of clients.
const WITHOUT_COMMANDS_MAX: u64 = 256;

/// A node at one moment.
#[derive(Debug)]
pub(super) struct Own {
    pub(super) description: Description,
    pub(super) position: Position,
    /// Whether it talks only to peers that it has judged.
    pub(super) is_strict: bool,
    /// What the record in force has, unless that is of another origin.
    pub(super) recorded: Option<Recorded>,
    /// The agreements in force.
    pub(super) agreements: BTreeMap<String, Agreement>,
    pub(super) in_force: (LogIndex, Arc<Membership>),
    pub(super) committed: Option<(LogIndex, Arc<Membership>)>,
    pub(super) last_term: Term,
    pub(super) repair_request: Option<Request>,
    roles: Option<StatedRoles>,
}

/// What a node knows beside its log.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) options: LifeOptions,
    /// Whether its history is established, although the record may not say so yet.
    pub(super) is_confirmed: bool,
    /// Identifies the bytes of its first state.
    pub(super) first_state: Option<u64>,
}

impl Own {
    pub(super) fn of(core: &Node, known: &Known) -> Self {
        let (identity, commit, options) =
            (core.config().identity(), core.commit_index(), &known.options);
        let version = core.membership_at(core.last_log().index).map_or(LogIndex::ZERO, |it| it.0);
        let membership = Arc::clone(core.membership());
        let committed = core.membership_at(commit).map(|(index, committed)| {
            (
                index,
                if index == version {
                    Arc::clone(&membership)
                } else {
                    Arc::new(committed.clone())
                },
            )
        });
        let (record, recorded_origin) = (membership.record(), Origin::read(&membership));
        let is_void = options.origin.is_some_and(|origin| Some(origin) != recorded_origin);
        let recorded = record.as_ref().and_then(Recorded::read).filter(|_| !is_void);
        let is_strict = record.is_some() || options.origin.is_some();
        let is_established = recorded.as_ref().map_or(is_strict, |it| {
            it.is_established || options.confirmed.is_some_and(|id| id.0 == it.history.id)
        });
        let pinned = committed.as_ref().and_then(|it| it.1.incarnation(identity.node));
        let is_bound = recorded.as_ref().is_some_and(|it| it.history.index <= commit);
        let replaces = if is_bound { replaced::replaced_by(&membership) } else { Vec::new() };
        let description = Description {
            cluster: identity.cluster,
            node: identity.node,
            incarnation: identity.incarnation,
            history: recorded.as_ref().map(|it| it.history.clone()),
            is_bound,
            is_established: is_established || known.is_confirmed,
            is_pinned: pinned == Some(identity.incarnation),
            is_unused: is_unused(core),
            origin: if is_strict {
                options.origin.or(recorded_origin)
            } else {
                implicit_origin(core)
            },
            token: recorded.as_ref().map_or(options.token, |it| it.token),
            first_state: known.first_state.or_else(|| recorded.as_ref()?.first_state),
            supports: options.supports.clone().into_iter().collect(),
            is_witness: core.config().is_witness(),
            additions: Additions {
                replaces: replaces.into_iter().map(|it| it.0).collect(),
                founders: (is_unused(core) && membership.size() > 0)
                    .then(|| hash_of_roles(&membership)),
            },
        };
        let own = (identity.node, identity.incarnation);
        let of_member = || Request::of_member(own, &membership, description.is_pinned);
        let of_stand_in = options.stands_in.map(|it| Request::SetAside(it.0));
        Self {
            repair_request: of_stand_in.or_else(|| options.self_repair.and_then(|_| of_member())),
            position: position(core, description.is_bound),
            description,
            is_strict,
            recorded,
            agreements: record.as_ref().map(Agreement::all_in).unwrap_or_default(),
            in_force: (version, membership),
            committed,
            last_term: core.last_log().term,
            roles: options.roles.map(|(roles, _)| roles),
        }
    }

    /// Whether the log has changed in more than its position. Called after each step.
    pub(super) fn is_outdated(&self, core: &Node) -> bool {
        let committed = self.committed.as_ref().map(|it| it.0);
        !Arc::ptr_eq(&self.in_force.1, core.membership())
            || self.last_term != core.last_log().term
            || self.description.is_unused && !is_unused(core)
            || committed != Some(self.in_force.0)
                && committed != core.membership_at(core.commit_index()).map(|it| it.0)
    }

    /// Whether the history gets its identity before its first command.
    pub(super) fn is_new(&self, core: &Node) -> bool {
        let is_explicit = self.is_strict && self.description.origin.is_some();
        !self.description.is_bound && (is_explicit || has_no_commands(core))
    }

    pub(super) fn id(&self) -> Option<u64> {
        self.description.history.as_ref().map(|history| history.id)
    }

    pub(super) fn introduction(&self, to: NodeId, position: Position) -> Introduction {
        let (version, in_force) = &self.in_force;
        let committed = self.committed.as_ref();
        let receiver = Regard {
            committed: committed.map(|it| it.0),
            member: committed.filter(|it| it.1.contains(to)).map(|(_, membership)| Member {
                incarnation: membership.incarnation(to),
                address: address_in(membership, to),
            }),
            in_force: in_force.contains(to).then(|| (*version, in_force.incarnation(to))),
        };
        let sender = self.description.clone();
        let answer = committed.and_then(|it| Answer::about(to, &it.1));
        let repair = RepairNotes { request: self.repair_request, answer };
        Introduction {
            sender,
            position,
            receiver,
            refuses: false,
            wants_answer: false,
            repair,
            roles: self.roles,
        }
    }

    /// The histories that recoveries have replaced by that of this node, which may have no identity yet. A recovery that
    /// needs other members has replaced nothing until they have committed it: it may never begin.
    pub(super) fn replaced_identities(&self) -> Vec<HistoryId> {
        let is_alone = self.in_force.1.is_quorum(|voter| voter == self.description.node);
        if !self.description.is_bound && !is_alone {
            return Vec::new();
        }
        let in_log = match &self.description.history {
            Some(history) => history.earlier.clone(),
            None => self.earlier_identities(),
        };
        in_log.into_iter().map(HistoryId).chain(replaced::replaced_by(&self.in_force.1)).collect()
    }

    /// The identities in the log, for a history that begins after them.
    pub(super) fn earlier_identities(&self) -> Vec<u64> {
        let last = self.in_force.1.record().as_ref().and_then(Recorded::read);
        let all =
            last.into_iter().flat_map(|it| [it.history.id].into_iter().chain(it.history.earlier));
        all.take(EARLIER_MAX).collect()
    }
}

pub(super) fn address_in(membership: &Membership, node: NodeId) -> Option<u64> {
    let address = &membership.nodes.get(&node)?.peer_address;
    (!address.is_empty()).then(|| hash(&address.to_ascii_lowercase()))
}

pub(super) fn position(core: &Node, is_bound: bool) -> Position {
    let (commit, mut tail, mut last) = (core.commit_index(), Vec::new(), core.last_log());
    while !is_bound && last.index > commit && tail.len() < TAIL_MAX {
        tail.push(last);
        let before = first_from_term(core, last.term, commit.next()).previous();
        last = LogId::new(core.term_at(before).unwrap_or_default(), before);
    }
    Position { commit, tail }
}

/// Whether the log has an entry of this term at the index `from` or after it.
pub(super) fn has_term(core: &Node, term: Term, from: LogIndex) -> bool {
    core.term_at(first_from_term(core, term, from)) == Some(term)
}

/// Whether the log begins with a bootstrap, and has only the first entries of leaders and memberships after it.
pub(super) fn has_no_commands(core: &Node) -> bool {
    let (base, last) = (core.log_base().index, core.last_log().index);
    let is_of_raft = |index: LogIndex| {
        core.term_at(index) != core.term_at(index.previous())
            || core.membership_at(index).is_some_and(|(version, _)| version == index)
    };
    (core.log_base() == LogId::ORIGIN || implicit_origin(core).is_some())
        && last.distance_from(base) <= WITHOUT_COMMANDS_MAX
        && (base.get() + 1..=last.get()).map(LogIndex).all(is_of_raft)
}

/// Addresses do not count: founders may know one node by different ones.
fn hash_of_roles(founders: &Membership) -> u64 {
    let role = |node| {
        let (is_voter, is_witness) = (founders.is_voter(node), founders.is_witness(node));
        format!("{node} {is_voter} {is_witness}\n")
    };
    hash(&founders.members().into_iter().map(role).collect::<String>())
}

fn is_unused(core: &Node) -> bool {
    let last = core.last_log();
    last == LogId::ORIGIN || last == core.log_base() && implicit_origin(core).is_some()
}

/// That of a log which still begins with its bootstrap.
fn implicit_origin(core: &Node) -> Option<Origin> {
    let base = core.log_base();
    core.membership_at(base.index).filter(|&(version, _)| version == base.index)?;
    match base {
        LogId::ORIGIN => Some(Origin::EMPTY),
        LogId::FIRST_STATE => Some(Origin::STATE),
        _ => None,
    }
}

/// The first index from `from` on whose entry has this term or a later one; after the log if there is none.
fn first_from_term(core: &Node, term: Term, from: LogIndex) -> LogIndex {
    let (mut low, mut high) =
        (from.max(core.log_base().index).get(), core.last_log().index.get() + 1);
    while low < high {
        let middle = low.midpoint(high);
        if core.term_at(LogIndex(middle)) < Some(term) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    LogIndex(low)
}
