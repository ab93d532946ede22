//! Makes an empty log that of a founder of a cluster.

use raft_core::ports::{LogReset, LogStore};
use raft_core::{
    Config, HardState, Incarnation, LogId, Membership, Persist, Recovered, RecoveryError, Term,
    TermRuns,
};
use tokio::sync::oneshot;

use crate::error::StartError;
use crate::history::Origin;
use crate::snapshots::first_state::{FirstState, OpenFirstState};
use crate::term_floor::{TERM_FLOOR_MAX, clock_floor};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::bootstrap";

/// How a new cluster begins.
pub(crate) struct Bootstrap {
    /// With an origin if the cluster is created explicitly, and else without a record.
    pub(crate) membership: Membership,
    /// `None` for an empty state.
    first_state: Option<OpenFirstState>,
    /// The term of the backup, or zero.
    pub(crate) known_term: Term,
    /// The floor that the operator has chosen.
    pub(crate) term_floor: Option<Term>,
    /// Whether the clock of the machine gives a floor too.
    reads_clock: bool,
    /// Without a first state: the entry that the state machine has applied, and after which the log begins.
    base: LogId,
    /// Whether the founders name this node as a witness, if it runs as the other kind.
    other_kind: Option<bool>,
}

/// The thread of the log asks that of the state machine to install the first state.
pub(crate) struct FirstStateRequest {
    pub(crate) state: FirstState,
    pub(crate) installed: oneshot::Sender<Result<(), StartError>>,
}

impl Bootstrap {
    /// Has no effect on a log that exists. The membership may be that of a running cluster, whose record does not
    /// belong to the new history.
    pub(crate) fn implicit(founders: Membership, first_state: Option<OpenFirstState>) -> Self {
        let (membership, reads_clock) = (founders.without_record(), first_state.is_some());
        Self {
            membership,
            first_state,
            known_term: Term(0),
            term_floor: None,
            reads_clock,
            base: LogId::ORIGIN,
            other_kind: None,
        }
    }

    /// For a state machine that is durable at `base`. The membership keeps its record.
    pub(crate) const fn after(base: LogId, membership: Membership) -> Self {
        Self {
            membership,
            first_state: None,
            known_term: base.term,
            term_floor: None,
            reads_clock: false,
            base,
            other_kind: None,
        }
    }

    /// Fails on a log that exists.
    pub(crate) fn explicit(founders: Membership, first_state: Option<OpenFirstState>) -> Self {
        let origin = if first_state.is_some() { Origin::STATE } else { Origin::EMPTY };
        let implicit = Self::implicit(founders, first_state);
        Self { membership: origin.mark(implicit.membership), ..implicit }
    }

    /// The same for this node, if it is valid there.
    pub(crate) fn at(mut self, config: &Config, is_simulated: bool) -> Result<Self, StartError> {
        let node = config.identity().node;
        self.membership.check().map_err(RecoveryError::from)?;
        if self.is_explicit() && self.base == LogId::ORIGIN && !self.membership.contains(node) {
            return Err(StartError::NotAFounder(node));
        }
        if let Some(term) = self.term_floor.filter(|&term| term > TERM_FLOOR_MAX) {
            return Err(StartError::TermFloor(term));
        }
        // A witness cannot compare first states, so it must not pass the first entry from one founder to another.
        let founders = &self.membership;
        if self.first_state.is_some()
            && founders.full_voters().count() > 1
            && !founders.is_quorum(|it| !founders.is_witness(it))
        {
            return Err(StartError::Missing(
                "fewer witnesses than full members among founders with a state",
            ));
        }
        let is_witness = self.membership.is_witness(node);
        // A later member with the id of a founder may be of the other kind.
        self.other_kind = (self.membership.contains(node) && is_witness != config.is_witness())
            .then_some(is_witness);
        if config.is_witness() && self.first_state.take().is_some() {
            self.base = LogId::FIRST_STATE;
            self.known_term = self.known_term.max(self.base.term);
        }
        Ok(Self { reads_clock: self.reads_clock && !is_simulated, ..self })
    }

    fn is_explicit(&self) -> bool {
        self.membership.has_record()
    }

    /// Whether the log holds what this bootstrap writes, and no entry of a leader.
    fn has_written(&self, log: &Recovered) -> bool {
        let base = if self.first_state.is_some() { LogId::FIRST_STATE } else { self.base };
        log.terms.last() == base && log.memberships == [(base.index, self.membership.clone())]
    }

    /// The term before the first election.
    fn term(&self) -> Term {
        let chosen = self.term_floor.unwrap_or_default().max(self.known_term);
        match self.reads_clock.then(|| clock_floor(self.known_term)) {
            Some(Ok(floor)) => floor.max(chosen),
            Some(Err(behind)) if self.term_floor.is_none() => {
                tracing::warn!(target: TARGET, "{behind}");
                chosen
            }
            Some(Err(_)) | None => chosen,
        }
    }
}

/// The first change of a log that begins after the entry `base`, with these founders and in a term of at least
/// `term_floor`. The state after that entry must be durable before.
#[must_use]
pub fn first_change(base: LogId, founders: Membership, term_floor: Term) -> Persist {
    let term = base.term.max(term_floor);
    let membership = (base.index, founders);
    Persist {
        hard_state: Some(HardState { term, voted_for: None, commit: base.index }),
        reset: Some(LogReset { base, membership, keeps_later_entries: false }),
        ..Persist::bootstrap(Membership::default())
    }
}

/// Recovers a store. An empty one is bootstrapped, if that is requested. `incarnation` is that of the store, if it has to be checked.
pub(crate) async fn recover(
    store: &mut dyn LogStore,
    incarnation: Option<Incarnation>,
    bootstrap: Option<Bootstrap>,
    applier: oneshot::Sender<FirstStateRequest>,
) -> Result<Recovered, StartError> {
    let recovered = store.recover()?;
    if let Some(constant) = incarnation.filter(|it| it.looks_constant())
        && !has_had_leader(&recovered)
    {
        return Err(StartError::ConstantIncarnation(constant));
    }
    let (recovered, first) = prepare(recovered, bootstrap, applier).await?;
    if let Some(first) = first {
        store.persist(&[first])?;
    }
    Ok(recovered)
}

/// Does all of a bootstrap but the write to the log, which comes last: it decides whether the bootstrap has taken place.
/// Returns the contents after that write, and the write.
///
/// The same explicit creation may be repeated until the log has an entry: the process may have ended before its operator
/// learned of the write.
pub(crate) async fn prepare(
    recovered: Recovered,
    bootstrap: Option<Bootstrap>,
    applier: oneshot::Sender<FirstStateRequest>,
) -> Result<(Recovered, Option<Persist>), StartError> {
    let is_repeated = !is_empty(&recovered);
    let Some(bootstrap) = bootstrap.filter(|it| !is_repeated || it.is_explicit()) else {
        return Ok((recovered, None));
    };
    if is_repeated && !bootstrap.has_written(&recovered) {
        return Err(StartError::NotEmpty);
    }
    if let Some(is_witness) = bootstrap.other_kind {
        return Err(StartError::OtherKind { is_witness });
    }
    let term = bootstrap.term();
    let Bootstrap { membership, first_state, base, .. } = bootstrap;
    let Some(open) = first_state else {
        let first = match term {
            Term(0) => Persist::bootstrap(membership),
            _ => first_change(base, membership, term),
        };
        return Ok(written(recovered, first));
    };
    let (installed, outcome) = oneshot::channel();
    let state = FirstState { open, membership: membership.clone(), is_repeated };
    let _ = applier.send(FirstStateRequest { state, installed });
    // The start reports the panic of the other thread in place of this error.
    outcome.await.unwrap_or(Err(StartError::FirstState(String::new())))?;
    Ok(written(recovered, first_change(LogId::FIRST_STATE, membership, term)))
}

/// The contents of a log after its first change, and that change. A repetition only raises the term: the node may have
/// voted since.
fn written(mut log: Recovered, mut first: Persist) -> (Recovered, Option<Persist>) {
    if !is_empty(&log) {
        first.reset = None;
        first.hard_state = first.hard_state.filter(|it| it.term > log.hard_state.term);
    }
    log.hard_state = first.hard_state.unwrap_or(log.hard_state);
    if let Some(LogReset { base, membership, .. }) = first.reset.clone() {
        (log.base, log.terms) = (base, TermRuns::starting_after(base));
        log.memberships = vec![membership];
    }
    let changes = first.reset.is_some() || first.hard_state.is_some();
    (log, changes.then_some(first))
}

/// Whether the log has more than a bootstrap writes, with or without a first state.
fn has_had_leader(log: &Recovered) -> bool {
    let last = log.terms.last();
    let has_first_state =
        log.memberships.first().is_some_and(|it| it.0 == LogId::FIRST_STATE.index);
    last != LogId::ORIGIN && !(has_first_state && last == LogId::FIRST_STATE)
}

/// Whether nothing was ever written to the store. A store with a vote is not empty: it is that of a
/// node that waits for a leader, or of one that has run with a configuration.
pub(crate) fn is_empty(recovered: &Recovered) -> bool {
    recovered.memberships.is_empty()
        && recovered.terms.last() == LogId::ORIGIN
        && recovered.hard_state == HardState::default()
}
