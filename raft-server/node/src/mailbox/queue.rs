//! The queue in front of the driver.

use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use raft_core::recording::Recording;
use raft_core::{Budget, Message, PersistId, Refusal};
use raft_inline_tasks::is_in_turn;
use tokio::sync::oneshot;

use super::arrivals::{ApplierReport, Arrivals};
use super::deferral::Deferral;
use super::owner::Owner;
use super::queue_limits::{QueueLimits, busy};
use super::request::{
    AdminCommand, QueuedLeaderRequest, QueuedMembershipChange, QueuedProposal, QueuedRead,
    QueuedTransfer,
};
use super::snapshot_report::SnapshotRequest;
use crate::error::{ChangeMembershipError, ProposeError, ReadError, StopReason, TransferError};
use crate::snapshot_error::SnapshotRequestError;

/// Transfers, and changes of the membership, that wait for the driver. The core carries out one at a time.
const TRANSFERS_MAX: usize = 16;

/// Captures and compactions that wait for the driver.
const SNAPSHOT_REQUESTS_MAX: usize = 16;

/// Collects what arrives from callers, peers and threads, and wakes the driver once for all of it.
/// The driver takes the whole content in exchange for an empty one.
#[derive(Debug)]
pub(crate) struct Mailbox {
    limits: QueueLimits,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    arrivals: Option<Box<Arrivals>>,
    /// Whether the driver was woken for content that it has not taken.
    pending: bool,
    driver: Option<Waker>,
    /// In place of `driver` in a host of many groups, with the key of the driver.
    owner: Option<(Arc<Owner>, usize)>,
    deferral: Deferral,
}

/// What the mailbox accepts. Phases follow each other in this order and do not return.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Phase {
    /// Everything.
    #[default]
    Open,
    /// No requests and no admin commands: the node shuts down.
    Draining,
    /// Completions only: the driver runs no further cycle.
    Stopping,
    /// Nothing.
    Closed,
}

impl Mailbox {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self { limits, state: Mutex::default() }
    }

    /// Queues a proposal.
    pub(crate) fn propose(&self, proposal: QueuedProposal) -> Result<(), ProposeError> {
        self.propose_all([proposal])
    }

    /// Queues all of these proposals, or none. An empty queue takes any number.
    pub(crate) fn propose_all(
        &self,
        proposals: impl AsRef<[QueuedProposal]> + IntoIterator<Item = QueuedProposal>,
    ) -> Result<(), ProposeError> {
        let added_bytes = proposals.as_ref().iter().map(|one| one.command.len() as u64).sum();
        let mut state = self.state();
        if state.phase > Phase::Open {
            return Err(ProposeError::Stopped);
        }
        let queued = state.arrivals();
        let bytes = queued.proposal_bytes.saturating_add(added_bytes);
        let full = queued.proposals.len() + proposals.as_ref().len() > self.limits.proposals_max
            || bytes > self.limits.proposals_bytes_max;
        if full && !queued.proposals.is_empty() {
            return Err(busy(Budget::QueuedProposals).into());
        }
        queued.proposal_bytes = bytes;
        queued.proposals.extend(proposals);
        wake_for_usual(state);
        Ok(())
    }

    /// Queues a read.
    pub(crate) fn read(&self, read: QueuedRead) -> Result<(), ReadError> {
        let mut state = self.state();
        if state.phase > Phase::Open {
            return Err(ReadError::Stopped);
        }
        let queued = state.arrivals();
        let bytes = queued.read_bytes.saturating_add(read.query_bytes());
        let full =
            queued.reads.len() >= self.limits.reads_max || bytes > self.limits.reads_bytes_max;
        if full && !queued.reads.is_empty() {
            return Err(busy(Budget::QueuedReads).into());
        }
        queued.read_bytes = bytes;
        queued.reads.push(read);
        wake_for_usual(state);
        Ok(())
    }

    /// Queues a transfer of the leadership.
    pub(crate) fn transfer(&self, transfer: QueuedTransfer) -> Result<(), TransferError> {
        let mut state = self.state();
        if state.phase > Phase::Open {
            return Err(TransferError::Stopped);
        }
        if state.arrivals().transfers.len() >= TRANSFERS_MAX {
            return Err(busy(Budget::QueuedChanges).into());
        }
        state.arrivals().transfers.push(transfer);
        wake(state);
        Ok(())
    }

    /// Queues a request for a capture or a compaction.
    pub(crate) fn snapshot(&self, request: SnapshotRequest) -> Result<(), SnapshotRequestError> {
        let mut state = self.state();
        if state.phase > Phase::Open {
            return Err(SnapshotRequestError::Stopped);
        }
        if state.arrivals().snapshot_requests.len() >= SNAPSHOT_REQUESTS_MAX {
            return Err(SnapshotRequestError::Busy);
        }
        state.arrivals().snapshot_requests.push(request);
        wake(state);
        Ok(())
    }

    /// Queues a change of the membership.
    pub(crate) fn change_membership(
        &self,
        change: QueuedMembershipChange,
    ) -> Result<(), ChangeMembershipError> {
        let mut state = self.state();
        if state.phase > Phase::Open {
            return Err(ChangeMembershipError::Stopped);
        }
        if state.arrivals().membership_changes.len() >= TRANSFERS_MAX {
            return Err(busy(Budget::QueuedChanges).into());
        }
        state.arrivals().membership_changes.push(change);
        wake(state);
        Ok(())
    }

    /// Queues a request for the leader.
    pub(crate) fn request_of_leader(&self, request: QueuedLeaderRequest) -> Result<(), Refusal> {
        let mut state = self.state();
        if state.phase > Phase::Open {
            return Err(Refusal::Stopped);
        }
        if state.arrivals().leader_requests.len() >= TRANSFERS_MAX {
            return Err(busy(Budget::QueuedChanges));
        }
        state.arrivals().leader_requests.push(request);
        wake(state);
        Ok(())
    }

    /// Queues an admin command. It is dropped when the node shuts down or has stopped.
    pub(crate) fn admin(&self, command: AdminCommand) {
        let mut state = self.state();
        if state.phase == Phase::Open {
            state.arrivals().admin_commands.push(command);
            wake(state);
        }
    }

    /// Requests that the driver publishes the status. The request is dropped once the driver has
    /// published the last one.
    pub(crate) fn request_status(&self, published: oneshot::Sender<()>) {
        let mut state = self.state();
        if state.phase < Phase::Stopping {
            state.arrivals().status_requests.push(published);
            wake(state);
        }
    }

    /// Queues messages with their weights in bytes; returns how many did not fit.
    pub(crate) fn deliver(&self, messages: impl Iterator<Item = (Message, u64)>) -> u64 {
        let mut dropped = 0;
        let mut state = self.state();
        if state.phase >= Phase::Stopping {
            return 0;
        }
        let mut is_deferred = true;
        for (message, bytes) in messages {
            is_deferred &= state.deferral.covers(&message);
            let queued = state.arrivals();
            queued.note_kind_of(&message);
            let total = queued.message_bytes.saturating_add(bytes);
            let full = queued.messages.len() >= self.limits.inbox_messages_max
                || total > self.limits.inbox_bytes_max;
            if full && !queued.messages.is_empty() {
                dropped += 1;
            } else {
                queued.message_bytes = total;
                queued.messages.push(message);
            }
        }
        if !is_deferred || dropped > 0 {
            wake_for_usual(state);
        }
        dropped
    }

    /// The log is durable up to this persist.
    pub(crate) fn report_persisted(&self, last: PersistId) {
        self.report(Deferral::Persisted, |arrivals| arrivals.persisted = Some(last));
    }

    pub(crate) fn report_of_applier(&self, report: ApplierReport) {
        let is_failure = matches!(report, ApplierReport::Failed { .. });
        let add = |arrivals: &mut Arrivals| arrivals.applier_reports.push(report);
        if is_failure { self.post(add) } else { self.report(Deferral::Applied, add) }
    }

    fn report(&self, kind: Deferral, add: impl FnOnce(&mut Arrivals)) {
        let mut state = self.state();
        if state.phase < Phase::Closed {
            add(state.arrivals());
            if state.deferral != kind {
                wake_for_usual(state);
            }
        }
    }

    /// A worker takes the content from now on.
    pub(crate) fn attach(&self, owner: Arc<Owner>, key: usize) {
        self.state().owner = Some((owner, key));
    }

    /// Wakes the driver if it may hold back entries for the state machine, or their report.
    pub(super) fn hurry_applying(&self) {
        let state = self.state();
        if state.owner.is_some() || !self.limits.apply_delay_max.is_zero() {
            wake_for_usual(state);
        }
    }

    /// Takes the content for a worker, and ends the deferral.
    pub(crate) fn take(&self) -> Option<Box<Arrivals>> {
        let mut state = self.state();
        (state.pending, state.deferral) = (false, Deferral::Nothing);
        state.arrivals.take()
    }

    /// Holds until the next [`take`](Self::take).
    pub(crate) fn defer(&self, deferral: Deferral) {
        if deferral != Deferral::Nothing {
            self.state().deferral = deferral;
        }
    }

    /// Requests what the core has recorded. The request is dropped once the driver has taken the last recording.
    pub(crate) fn request_recording(&self, taken: oneshot::Sender<Recording>) {
        let mut state = self.state();
        if state.phase < Phase::Stopping {
            state.arrivals().recording_requests.push(taken);
            wake(state);
        }
    }

    /// Adds content that needs no limit here: completions, whose number the core's limits bound,
    /// and unreachable peers.
    pub(crate) fn post(&self, add: impl FnOnce(&mut Arrivals)) {
        let mut state = self.state();
        if state.phase < Phase::Closed {
            add(state.arrivals());
            wake(state);
        }
    }

    /// Refuses further requests and lets the driver stop once no request is pending.
    pub(crate) fn shut_down(&self) {
        self.advance(Phase::Draining);
        self.post(|arrivals| arrivals.shutdown = true);
    }

    /// Stops the node; the first of several reasons counts.
    pub(crate) fn fail(&self, reason: StopReason) {
        self.post(|arrivals| {
            arrivals.failure.get_or_insert(reason);
        });
    }

    /// Frees the room for content, unless there is some.
    pub(crate) fn shrink(&self) {
        let mut state = self.state();
        if !state.pending {
            state.arrivals = None;
        }
    }

    pub(crate) fn has_content(&self) -> bool {
        self.state().pending
    }

    /// Exchanges the content for `empty`, or registers the driver's waker if there is none.
    pub(crate) fn poll_take(
        &self,
        context: &Context<'_>,
        empty: &mut Option<Box<Arrivals>>,
    ) -> Poll<()> {
        let mut state = self.state();
        if state.pending {
            (state.pending, state.driver) = (false, None);
            mem::swap(&mut state.arrivals, empty);
            return Poll::Ready(());
        }
        match &mut state.driver {
            Some(driver) => driver.clone_from(context.waker()),
            None => state.driver = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Accepts only completions from now on, and drops the status requests.
    pub(crate) fn stop(&self) {
        self.advance(Phase::Stopping);
        self.state().arrivals().status_requests.clear();
    }

    /// Whether the driver runs no further cycle.
    pub(crate) fn is_stopping(&self) -> bool {
        self.state().phase >= Phase::Stopping
    }

    /// Accepts nothing from now on, and returns the content.
    pub(crate) fn close(&self) -> Arrivals {
        self.advance(Phase::Closed);
        let mut state = self.state();
        state.pending = false;
        // The inbox of a worker may refer to this mailbox.
        let (arrivals, _driver) =
            (state.arrivals.take(), (state.driver.take(), state.owner.take()));
        drop(state);
        arrivals.map(|arrivals| *arrivals).unwrap_or_default()
    }

    /// The bounds of the queues.
    pub(crate) const fn limits(&self) -> QueueLimits {
        self.limits
    }

    /// The number of messages, proposals and reads in the mailbox.
    pub(crate) fn depths(&self) -> (usize, usize, usize) {
        let state = self.state();
        let depths = |it: &Arrivals| (it.messages.len(), it.proposals.len(), it.reads.len());
        state.arrivals.as_deref().map(depths).unwrap_or_default()
    }

    fn advance(&self, phase: Phase) {
        let mut state = self.state();
        state.phase = state.phase.max(phase);
    }

    /// Code that runs under the lock cannot panic between two changes that belong together, so the
    /// content behind a poisoned lock is whole.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn arrivals(&mut self) -> &mut Arrivals {
        let spare = || self.owner.as_ref().map(|(owner, _)| owner.take_spare()).unwrap_or_default();
        self.arrivals.get_or_insert_with(spare)
    }
}

/// Wakes the driver for a cycle that includes the rare concerns.
fn wake(mut state: MutexGuard<'_, State>) {
    state.arrivals().has_rare = true;
    wake_for_usual(state);
}

/// Marks the content as new and wakes the driver. A task is woken after the lock is released.
fn wake_for_usual(mut state: MutexGuard<'_, State>) {
    let was_pending = mem::replace(&mut state.pending, true);
    if let Some((owner, key)) = state.owner.as_ref().filter(|_| !was_pending) {
        return owner.inbox.wake(*key);
    }
    // This thread may poll the driver only later. What others add meanwhile must not wait for that.
    let driver = if is_in_turn() { state.driver.clone() } else { state.driver.take() };
    drop(state);
    if let Some(driver) = driver {
        driver.wake();
    }
}

#[cfg(test)]
impl Mailbox {
    /// What the driver would take now.
    pub(crate) fn take_now(&self) -> Option<Arrivals> {
        let mut arrivals = None;
        let taken = self.poll_take(&Context::from_waker(Waker::noop()), &mut arrivals);
        taken.is_ready().then(|| *arrivals.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{Input, MembershipChange, NodeId};

    use super::*;
    use crate::consistency::Consistency;

    fn mailbox() -> Mailbox {
        let mut limits = QueueLimits::default();
        (limits.proposals_max, limits.proposals_bytes_max) = (3, 10);
        (limits.reads_max, limits.reads_bytes_max) = (3, 10);
        Mailbox::new(limits)
    }

    fn propose(mailbox: &Mailbox, bytes: usize) -> Result<(), ProposeError> {
        let command = Bytes::from(vec![0; bytes]);
        mailbox.propose(QueuedProposal { command, term: None, outcome: oneshot::channel().0 })
    }

    fn read(mailbox: &Mailbox, bytes: usize) -> Result<(), ReadError> {
        let query = Bytes::from(vec![0; bytes]);
        let outcome = oneshot::channel().0;
        mailbox.read(QueuedRead::Query { query, consistency: Consistency::Linearizable, outcome })
    }

    fn transfer(mailbox: &Mailbox) -> Result<(), TransferError> {
        mailbox.transfer(QueuedTransfer { to: None, outcome: oneshot::channel().0 })
    }

    fn compact(mailbox: &Mailbox) -> Result<(), SnapshotRequestError> {
        mailbox.snapshot(SnapshotRequest::Compact(oneshot::channel().0))
    }

    fn change_membership(mailbox: &Mailbox) -> Result<(), ChangeMembershipError> {
        let change = MembershipChange::Remove { node: NodeId(2) };
        let outcome = oneshot::channel().0;
        mailbox.change_membership(QueuedMembershipChange {
            change,
            if_version: None,
            is_forced: false,
            outcome,
        })
    }

    #[test]
    fn requests_beyond_the_number_or_the_bytes_are_refused() {
        let mailbox = mailbox();
        for bytes in [5, 5, 0] {
            propose(&mailbox, bytes).unwrap();
            read(&mailbox, bytes).unwrap();
        }
        assert_eq!(mailbox.depths(), (0, 3, 3));
        assert_eq!(mailbox.limits().reads_max, 3);
        assert!(matches!(propose(&mailbox, 0), Err(ProposeError::Refused(_))));
        assert!(matches!(read(&mailbox, 0), Err(ReadError::Refused(_))));
        mailbox.take_now().unwrap();
        propose(&mailbox, 6).unwrap();
        read(&mailbox, 6).unwrap();
        assert!(matches!(propose(&mailbox, 5), Err(ProposeError::Refused(_))));
        assert!(matches!(read(&mailbox, 5), Err(ReadError::Refused(_))));
    }

    /// The driver uses the vectors of one cycle again in the next.
    #[test]
    fn content_that_is_used_again_has_no_weight() {
        let mailbox = mailbox();
        for _ in 0..3 {
            propose(&mailbox, 10).unwrap();
            read(&mailbox, 10).unwrap();
            let mut arrivals = mailbox.take_now().unwrap();
            arrivals.proposals.clear();
            arrivals.reads.clear();
            arrivals.reset_weights();
            propose(&mailbox, 0).unwrap();
            let context = Context::from_waker(Waker::noop());
            assert!(mailbox.poll_take(&context, &mut Some(Box::new(arrivals))).is_ready());
            for _ in 0..2 {
                propose(&mailbox, 5).unwrap();
                read(&mailbox, 5).unwrap();
            }
            mailbox.take_now().unwrap();
        }
    }

    #[test]
    fn few_requests_of_operators_wait_at_a_time() {
        let mailbox = mailbox();
        for _ in 0..TRANSFERS_MAX {
            transfer(&mailbox).unwrap();
            change_membership(&mailbox).unwrap();
        }
        (0..SNAPSHOT_REQUESTS_MAX).for_each(|_| compact(&mailbox).unwrap());
        assert!(matches!(transfer(&mailbox), Err(TransferError::Refused(_))));
        assert!(matches!(change_membership(&mailbox), Err(ChangeMembershipError::Refused(_))));
        assert!(matches!(compact(&mailbox), Err(SnapshotRequestError::Busy)));
    }

    #[test]
    fn a_node_that_shuts_down_accepts_no_request_but_serves_its_status() {
        let mailbox = mailbox();
        mailbox.shut_down();
        assert!(matches!(propose(&mailbox, 0), Err(ProposeError::Stopped)));
        assert!(matches!(read(&mailbox, 0), Err(ReadError::Stopped)));
        assert!(matches!(transfer(&mailbox), Err(TransferError::Stopped)));
        assert!(matches!(change_membership(&mailbox), Err(ChangeMembershipError::Stopped)));
        assert!(matches!(compact(&mailbox), Err(SnapshotRequestError::Stopped)));
        let (taken, mut command) = oneshot::channel();
        mailbox.admin(AdminCommand { input: Input::StepDown, taken });
        assert!(command.try_recv().is_err());
        let (published, mut status) = oneshot::channel();
        mailbox.request_status(published);
        assert!(!mailbox.is_stopping());
        assert_eq!(status.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        mailbox.stop();
        assert!(mailbox.is_stopping());
        assert_eq!(status.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        let (published, mut status) = oneshot::channel();
        mailbox.request_status(published);
        assert_eq!(status.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }

    /// The thread that has the first wake-up may hang before it polls the driver.
    #[test]
    fn driver_can_be_woken_again_while_a_turn_has_its_wake_up() {
        struct Counts(std::sync::atomic::AtomicUsize);
        impl std::task::Wake for Counts {
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            }
        }
        let (mailbox, wakes) = (Mailbox::new(QueueLimits::default()), Arc::new(Counts(0.into())));
        let waker = Waker::from(Arc::clone(&wakes));
        assert!(mailbox.poll_take(&Context::from_waker(&waker), &mut None).is_pending());
        raft_inline_tasks::then_poll_woken(|| mailbox.post(|_| {}));
        (0..3).for_each(|_| mailbox.post(|_| {}));
        assert_eq!(wakes.0.load(std::sync::atomic::Ordering::Relaxed), 2);
    }
}
