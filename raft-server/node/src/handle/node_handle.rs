//! The handle, and the requests that it passes to the driver once.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Contradiction, DeclineReason, Input, LogIndex, Membership, NodeId, ReadConsistency, Refusal,
    Term, TransferFailure,
};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::consistency::{AppliedCommand, Consistency, Freshness, ReadOutput};
use crate::error::{ProposeError, ReadError, StopReason, TransferError};
use crate::mailbox::{AdminCommand, QueuedProposal, QueuedRead, QueuedTransfer, SnapshotRequest};
use crate::observation::peer_refusals::RefusedBy;
use crate::observation::status::{Leadership, MembershipInForce, NodeStatus, QueueDepths};
use crate::shared::Shared;
use crate::snapshot_error::SnapshotRequestError;

/// How long [`NodeHandle::status`] waits for the driver.
pub(super) const STATUS_TIME_MAX: Duration = Duration::from_secs(1);

/// How a transfer fails whose target cannot lead for now. The leader passes that target over in the next one.
pub(super) const UNFIT: TransferFailure = TransferFailure::Declined(DeclineReason::StorageStalled);

/// So many further targets are tried then, if the caller has named none.
const FURTHER_TARGETS_MAX: usize = 8;

/// A handle to a node.
///
/// Clones are handles to the same node and may be used on any thread and any runtime. The node
/// shuts down when the last one is dropped.
///
/// # Requests
///
/// [`propose`](Self::propose) replicates a command; [`read`](Self::read) and
/// [`read_barrier`](Self::read_barrier) have a [`Consistency`]. A request waits in a bounded queue for the driver, which processes all waiting requests
/// as one batch: throughput comes from many requests at the same time. If a queue is full, the
/// request is refused with [`Refusal::Busy`](raft_core::Refusal::Busy) at once.
///
/// Every node serves proposals and linearizable reads with the help of the leader, if
/// [`Settings::follower_proposals`](raft_core::Settings::follower_proposals) and
/// [`Settings::follower_reads`](raft_core::Settings::follower_reads) permit it. Otherwise only the
/// leader does. Another node refuses with
/// [`Refusal::NotLeader`](raft_core::Refusal::NotLeader), which names the leader, or with
/// [`Refusal::NoLeader`](raft_core::Refusal::NoLeader).
///
/// Each request is made once. The methods that end in `_within`, such as
/// [`propose_within`](Self::propose_within), repeat it through elections while that is safe, and pass
/// changes of the membership and transfers on to the leader.
///
/// Proposals and reads have an outcome within
/// [`NodeBuilder::response_time_max`](crate::NodeBuilder::response_time_max), whatever the quorum, the disk
/// and the state machine do. At a leader that has lost its quorum that is when the leader steps down
/// (check-quorum, thesis §6.2), if that is earlier. A caller limits the time further by dropping the
/// future. That cancels the request if the driver has not taken it yet; later, the command may still take
/// effect.
///
/// # Errors
///
/// [`ProposeError`] and [`ReadError`] state what is known about the request and whether a retry is
/// safe. After the node has stopped, every request returns `Stopped`.
#[derive(Clone)]
pub struct NodeHandle {
    inner: Arc<LastHandle>,
}

/// Shuts the node down when the last handle is dropped.
struct LastHandle {
    shared: Arc<Shared>,
}

impl NodeHandle {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { inner: Arc::new(LastHandle { shared }) }
    }

    /// The identity of this node, with the incarnation that a `Replace` of it needs.
    #[must_use]
    pub fn identity(&self) -> raft_core::Identity {
        self.shared().identity
    }

    /// Whether this node is a [witness](crate::NodeBuilder::witness).
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.shared().is_witness
    }

    /// Replicates a command and returns the output of this node's state machine, once the command
    /// is committed and applied here.
    ///
    /// # Errors
    /// [`ProposeError`]: the command is refused and has no effect, its outcome is unknown, or it
    /// is committed and this node's state machine failed at it.
    pub async fn propose(&self, command: Bytes) -> Result<Bytes, ProposeError> {
        self.propose_entry(command).await.map(|applied| applied.output)
    }

    /// As [`propose`](Self::propose), and also returns the index of the command.
    ///
    /// # Errors
    /// Those of `propose`.
    pub async fn propose_entry(&self, command: Bytes) -> Result<AppliedCommand, ProposeError> {
        self.propose_once(command, None).await
    }

    pub(super) async fn propose_once(
        &self,
        command: Bytes,
        term: Option<Term>,
    ) -> Result<AppliedCommand, ProposeError> {
        let (outcome, receiver) = oneshot::channel();
        self.shared().mailbox.propose(QueuedProposal { command, term, outcome })?;
        // A driver that was dropped may have accepted the command before.
        receiver.await.unwrap_or(Err(ProposeError::Unknown { leader: None }))
    }

    /// Proposes several commands as one batch, and returns their outcomes in the same order. Those that take
    /// effect do so in this order. The batch is not atomic: some may be refused or have an unknown outcome,
    /// such as those beyond [`QueueLimits::pending_max`](crate::QueueLimits::pending_max).
    pub async fn propose_all(
        &self,
        commands: impl IntoIterator<Item = Bytes>,
    ) -> Vec<Result<Bytes, ProposeError>> {
        self.propose_all_for(commands, None).await
    }

    /// As [`propose_all`](Self::propose_all). Outcomes that are missing after `time_max` are unknown.
    pub(crate) async fn propose_all_for(
        &self,
        commands: impl IntoIterator<Item = Bytes>,
        time_max: Option<Duration>,
    ) -> Vec<Result<Bytes, ProposeError>> {
        let outcomes = self.propose_entries(commands, time_max).await.into_iter();
        outcomes.map(|outcome| outcome.map(|applied| applied.output)).collect()
    }

    /// The same with the index of each command.
    pub async fn propose_entries(
        &self,
        commands: impl IntoIterator<Item = Bytes>,
        time_max: Option<Duration>,
    ) -> Vec<Result<AppliedCommand, ProposeError>> {
        let deadline = time_max.and_then(|time_max| Instant::now().checked_add(time_max));
        let queued = |command| {
            let (outcome, receiver) = oneshot::channel();
            (QueuedProposal { command, term: None, outcome }, receiver)
        };
        let (proposals, receivers): (Vec<_>, Vec<_>) = commands.into_iter().map(queued).unzip();
        if let Err(refused) = self.shared().mailbox.propose_all(proposals) {
            return vec![Err(refused); receivers.len()];
        }
        let mut outcomes = Vec::with_capacity(receivers.len());
        for receiver in receivers {
            let outcome = match deadline {
                Some(deadline) => timeout_at(deadline, receiver).await.ok().and_then(Result::ok),
                None => receiver.await.ok(),
            };
            outcomes.push(outcome.unwrap_or(Err(ProposeError::Unknown { leader: None })));
        }
        outcomes
    }

    /// Waits until the state of this node is as fresh as `consistency` requires. Afterwards a read
    /// of its state machine has that consistency; with [`ReadConsistency::Linearizable`] the state
    /// contains every command that was committed in the cluster when this was called (thesis §6.4).
    ///
    /// # Errors
    /// [`ReadError`]: this node cannot serve the read. A retry is safe.
    pub async fn read_barrier(&self, consistency: ReadConsistency) -> Result<Freshness, ReadError> {
        self.read_with(|outcome| QueuedRead::Barrier { consistency, outcome }).await
    }

    /// Queries the state machine of this node once its state is as fresh as `consistency` requires.
    ///
    /// # Errors
    /// [`ReadError`]: this node cannot serve the read, or the query failed. A retry is safe.
    pub async fn read(
        &self,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<ReadOutput, ReadError> {
        self.read_with(|outcome| QueuedRead::Query { query, consistency, outcome }).await
    }

    /// The state of the node, no older than this call: it covers every response that a caller has
    /// got before. The driver publishes it in its next cycle, so that it costs a wake-up of the
    /// driver and some allocations: suitable for a metrics endpoint, not for every request.
    ///
    /// Waits at most a second. If the driver does not respond in that time, or if the node has
    /// stopped, the last published state is returned; [`NodeStatus::raft_age`] is its age.
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn status(&self) -> NodeStatus {
        let shared = self.shared();
        let (published, receiver) = oneshot::channel();
        shared.mailbox.request_status(published);
        // An error means that the node has stopped or that the driver does not respond.
        let _ = tokio::time::timeout(STATUS_TIME_MAX, receiver).await;
        let status = shared.status(Clone::clone);
        let (inbox, proposals, reads) = shared.mailbox.depths();
        let counters = &shared.counters;
        let [pending, pending_proposals] = [&counters.pending, &counters.pending_proposals]
            .map(|count| usize::try_from(count.get()).unwrap_or(usize::MAX));
        let mut values = counters.values();
        values.full_copies = status.full_copies.map(|count| count as u64);
        if let Some(transport) = shared.service_messages.transport() {
            let (voters, unconnected) =
                (&status.raft.membership.voters, transport.unconnected_peers());
            let connected =
                voters.iter().filter(|voter| unconnected.iter().all(|it| it.0 != **voter));
            values.voters_connected = connected.count() as u64;
            values.certificate_expiry = transport.certificate_expiry();
        }
        NodeStatus {
            raft: status.raft,
            raft_age: status.at.elapsed(),
            queues: QueueDepths { inbox, proposals, reads, pending, pending_proposals },
            counters: values,
            refused_by: shared.refused_by(),
            snapshots: shared.list_snapshots(),
            transfers: shared.snapshots().map(|own| own.transfers()).unwrap_or_default(),
            stopped: shared.stopped.get(),
        }
    }

    /// Returns a handle for as long as another one exists.
    pub(super) fn downgrade(&self) -> impl Fn() -> Option<Self> + Send + use<> {
        let inner = Arc::downgrade(&self.inner);
        move || Some(Self { inner: inner.upgrade()? })
    }

    /// The leader, as this node knows it. Cheap: no request to the driver.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        self.shared().leadership.get()
    }

    /// The leader whose log contradicts what is committed at this node, if there is one. The node refuses
    /// all reads then; a program that reads the state machine by other means must not do so either.
    /// Cheap: no request to the driver.
    #[must_use]
    pub fn contradiction(&self) -> Option<Contradiction> {
        self.shared().contradiction.get()
    }

    /// A receiver for the leader, now and after each change. It holds the latest value only.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Leadership> {
        self.shared().leadership.subscribe()
    }

    /// Starts an election as if the election timeout had passed. Has no effect at a leader, at a
    /// node that is no voter, and while its disk is stalled. Returns when the core has taken the
    /// command and [`leadership`](Self::leadership) shows the campaign;
    /// [`subscribe`](Self::subscribe) shows the result of the election.
    pub async fn campaign(&self) {
        self.admin(Input::Campaign).await;
    }

    /// Gives up leadership or candidacy. Returns when the core has taken the command and
    /// [`leadership`](Self::leadership) shows the change.
    pub async fn step_down(&self) {
        self.admin(Input::StepDown).await;
    }

    /// Sets whether this node, as a leader, accepts commands that followers forward; at first it does.
    /// If not, followers refuse them with [`Refusal::NotLeader`](raft_core::Refusal::NotLeader), so that
    /// their callers turn to this node. Returns when the core has taken the setting.
    pub async fn accept_forwarded(&self, accepts: bool) {
        self.admin(Input::AcceptForwarded(accepts)).await;
    }

    /// Transfers the leadership to another voter, and returns the new leader (thesis §3.10). With
    /// `None` the leader chooses the target. Until the transfer ends, after an election timeout at
    /// the latest, the node refuses proposals with
    /// [`Refusal::TransferInProgress`](raft_core::Refusal::TransferInProgress).
    ///
    /// A voter is no target while a [healthier](crate::Health) one exists. To stop a leader, see
    /// [`shutdown_gracefully`](Self::shutdown_gracefully).
    ///
    /// # Errors
    /// When the node does not lead, the target cannot take over, or does not in time. The node may
    /// then still lead, or another node may.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let mut outcome = self.transfer_once(to).await;
        for _ in 0..FURTHER_TARGETS_MAX {
            if to.is_some() || outcome != Err(TransferError::Failed(UNFIT)) {
                break;
            }
            match self.transfer_once(None).await {
                Err(TransferError::Refused(Refusal::NoTarget)) => break,
                next => outcome = next,
            }
        }
        outcome
    }

    async fn transfer_once(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let (outcome, receiver) = oneshot::channel();
        self.shared().mailbox.transfer(QueuedTransfer { to, outcome })?;
        receiver.await.unwrap_or(Err(TransferError::Stopped))
    }

    /// Compacts the log of this node now, whatever its
    /// [`CompactionPolicy`](raft_core::CompactionPolicy) keeps for followers that may return: only
    /// the entries that its followers are known to need are kept, within their budgets. The applied
    /// entries are made durable outside of the log first, which may take a snapshot. Returns the
    /// index of the first entry of the log.
    ///
    /// # Errors
    /// When the node has no snapshot store, no snapshot can be taken, or the node has stopped.
    pub async fn compact(&self) -> Result<LogIndex, SnapshotRequestError> {
        if self.is_witness() {
            return Err(SnapshotRequestError::Witness);
        }
        let (outcome, receiver) = oneshot::channel();
        self.shared().mailbox.snapshot(SnapshotRequest::Compact(outcome))?;
        receiver.await.unwrap_or(Err(SnapshotRequestError::Stopped))?;
        Ok(self.status().await.raft.first_index)
    }

    /// A receiver for the configuration in force, now and after each change. It holds the latest
    /// value only.
    #[must_use]
    pub fn membership(&self) -> watch::Receiver<MembershipInForce> {
        self.shared().membership.subscribe()
    }

    /// The latest configuration that this node knows to be committed, or else the first one in its log. Unlike the
    /// [configuration in force](Self::membership), no leader can roll it back. It may be
    /// [joint](Membership::is_joint), and then still needs a quorum of the outgoing voters.
    ///
    /// Cheap: no request to the driver. It is at least as recent as the last [`status`](Self::status).
    #[must_use]
    pub fn committed_membership(&self) -> Arc<Membership> {
        Arc::clone(&self.shared().membership.known().committed)
    }

    /// A receiver for the peers that refuse this node, now and after each change.
    #[must_use]
    pub fn refusals(&self) -> watch::Receiver<BTreeMap<NodeId, RefusedBy>> {
        self.shared().refusals.subscribe()
    }

    /// Waits until the node has stopped: its threads have ended, and its log store, state machine
    /// and transport are dropped. Returns the reason.
    pub async fn stopped(&self) -> StopReason {
        let mut stopped = self.shared().stopped.subscribe();
        // This handle holds the sender, so that the channel stays open.
        match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or(StopReason::RuntimeEnded),
            Err(_) => StopReason::RuntimeEnded,
        }
    }

    /// Shuts the node down and waits until it has [stopped](Self::stopped). New requests are
    /// refused. Pending ones may finish for at most twice
    /// [`election_timeout_min`](raft_core::Settings::election_timeout_min); after that they return
    /// `Unknown` or `Stopped`. Then the threads finish the work that they have, for at most
    /// [`NodeBuilder::shutdown_time_max`](crate::NodeBuilder::shutdown_time_max): one that a call does not
    /// return to is left behind. A leader does not step down first;
    /// [`shutdown_gracefully`](Self::shutdown_gracefully) makes another node lead at once.
    ///
    /// Has no effect on a node that has stopped.
    pub async fn shutdown(&self) {
        self.shared().mailbox.shut_down();
        self.stopped().await;
    }

    /// As [`shutdown`](Self::shutdown), but pending requests may finish for at most `time_max`. A request that waits for
    /// a quorum which is gone would otherwise hold up a program that has less than two election timeouts to exit.
    pub async fn shutdown_within(&self, time_max: Duration) {
        if tokio::time::timeout(time_max, self.shutdown()).await.is_err() {
            self.shared().mailbox.fail(StopReason::Shutdown);
            self.stopped().await;
        }
    }

    async fn read_with<T>(
        &self,
        read: impl FnOnce(oneshot::Sender<Result<T, ReadError>>) -> QueuedRead,
    ) -> Result<T, ReadError> {
        let (outcome, receiver) = oneshot::channel();
        self.shared().mailbox.read(read(outcome))?;
        receiver.await.unwrap_or(Err(ReadError::Stopped))
    }

    async fn admin(&self, input: Input) {
        let (taken, receiver) = oneshot::channel();
        self.shared().mailbox.admin(AdminCommand { input, taken });
        // An error means that the node stops; the command is obsolete then.
        let _ = receiver.await;
    }

    /// Whether the node runs in a simulation, which knows nothing of other threads.
    pub(crate) fn is_simulated(&self) -> bool {
        self.shared().is_simulated
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.inner.shared
    }
}

impl fmt::Debug for NodeHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeHandle").field("leadership", &self.leadership()).finish_non_exhaustive()
    }
}

impl Drop for LastHandle {
    fn drop(&mut self) {
        self.shared.mailbox.shut_down();
    }
}
