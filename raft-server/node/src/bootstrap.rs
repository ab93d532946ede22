//! Makes an empty log that of a founder of a cluster.

use raft_core::ports::LogStore;
use raft_core::{HardState, LogId, LogIndex, Membership, Persist, Recovered, TermRuns};
use tokio::sync::oneshot;

use crate::error::StartError;
use crate::snapshots::first_state::OpenFirstState;

/// How a new cluster begins.
pub(crate) struct Bootstrap {
    pub(crate) membership: Membership,
    /// `None` for an empty state.
    pub(crate) first_state: Option<OpenFirstState>,
}

/// The thread of the log asks that of the state machine to install the first state.
pub(crate) struct FirstStateRequest {
    pub(crate) open: OpenFirstState,
    pub(crate) membership: Membership,
    pub(crate) installed: oneshot::Sender<Result<(), StartError>>,
}

/// Recovers a store. An empty one is bootstrapped, if that is requested.
pub(crate) async fn recover(
    store: &mut dyn LogStore,
    bootstrap: Option<Bootstrap>,
    applier: oneshot::Sender<FirstStateRequest>,
) -> Result<Recovered, StartError> {
    let (recovered, first) = prepare(store.recover()?, bootstrap, applier).await?;
    if let Some(first) = first {
        store.persist(&[first])?;
    }
    Ok(recovered)
}

/// Does all of a bootstrap but the write to the log, which comes last: it decides whether the bootstrap has taken place.
/// Returns the contents after that write, and the write.
pub(crate) async fn prepare(
    mut recovered: Recovered,
    bootstrap: Option<Bootstrap>,
    applier: oneshot::Sender<FirstStateRequest>,
) -> Result<(Recovered, Option<Persist>), StartError> {
    let Some(Bootstrap { membership, first_state }) = bootstrap.filter(|_| is_empty(&recovered))
    else {
        return Ok((recovered, None));
    };
    let Some(open) = first_state else {
        recovered.memberships.push((LogIndex::ZERO, membership.clone()));
        return Ok((recovered, Some(Persist::bootstrap(membership))));
    };
    let (installed, outcome) = oneshot::channel();
    let _ = applier.send(FirstStateRequest { open, membership: membership.clone(), installed });
    // The start reports the panic of the other thread in place of this error.
    outcome.await.unwrap_or(Err(StartError::FirstState(String::new())))?;
    let persist = Persist::bootstrap_after_state(membership.clone());
    let base = LogId::FIRST_STATE;
    let recovered = Recovered {
        hard_state: persist.hard_state.unwrap_or_default(),
        base,
        terms: TermRuns::starting_after(base),
        memberships: vec![(base.index, membership)],
        ..recovered
    };
    Ok((recovered, Some(persist)))
}

/// Whether nothing was ever written to the store. A store with a vote is not empty: it is that of a
/// node that waits for a leader, or of one that has run with a configuration.
fn is_empty(recovered: &Recovered) -> bool {
    recovered.memberships.is_empty()
        && recovered.terms.last() == LogId::ORIGIN
        && recovered.hard_state == HardState::default()
}
