//! Requests that are made again until a time limit.
//!
//! This module owns the retries of embedders. It repeats only what was refused, and so had no effect. A
//! command with an unknown outcome needs a session for that, as the key-value server has.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    FollowerProposals, FollowerReads, LogIndex, MembershipRefusal, NodeId, Refusal, Settings, Term,
};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::node_handle::{NodeHandle, UNFIT};
use crate::consistency::{AppliedCommand, Consistency, ReadOutput};
use crate::error::{ProposeError, ReadError, TransferError, WaitError};
use crate::mailbox::{LeaderRequest, LeaderResponse, QueuedLeaderRequest};

/// The pauses between attempts double from the first of these to the second.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// How long the response of a leader is expected after the next one is known.
const LATE_RESPONSE_MAX: Duration = Duration::from_secs(1);

/// These need a Tokio runtime with timers, and panic without one.
impl NodeHandle {
    /// Has this node apply each entry as soon as it can, until the result is dropped: for a caller that observes the
    /// state machine by other means than this handle. It matters only with
    /// [`QueueLimits::apply_delay_max`](crate::QueueLimits::apply_delay_max).
    pub fn apply_promptly(&self) -> crate::PromptApply {
        self.shared().apply_waiters.add(&self.shared().mailbox)
    }

    /// Waits until this node knows a leader, which may be the node itself, and returns it. A leader that has
    /// failed stays known until the next election begins.
    ///
    /// # Errors
    /// When the node stops, or the time is over: the error then explains what the node waits for.
    pub async fn wait_for_leader(&self, time_max: Duration) -> Result<NodeId, WaitError> {
        let mut leadership = self.subscribe();
        let known =
            async { leadership.wait_for(|known| known.leader.is_some()).await.ok()?.leader };
        tokio::select! {
            biased;
            _ = self.stopped() => Err(WaitError::Stopped),
            Some(leader) = known => Ok(leader),
            () = sleep(time_max) => {
                Err(WaitError::TimedOut { explanation: self.explain().await.to_string() })
            }
        }
    }

    /// Waits until the state machine of this node has applied the entry at `index`, without a message to the
    /// leader. With the index of its last write, a client then reads that write at any node.
    ///
    /// # Errors
    /// When the node stops, or the time is over: the error then explains what the node waits for.
    pub async fn wait_for_applied(
        &self,
        index: LogIndex,
        time_max: Duration,
    ) -> Result<(), WaitError> {
        match timeout(time_max, self.shared().applied_to(index)).await {
            Ok(applied) => applied.map(drop).ok_or(WaitError::Stopped),
            Err(_) => {
                Err(WaitError::NotApplied { index, explanation: self.explain().await.to_string() })
            }
        }
    }

    /// As [`propose`](Self::propose), and again while the command is refused for a reason that passes: an
    /// election, a transfer, a full queue. The command takes effect at most once.
    ///
    /// # Errors
    /// The last refusal when the time is over, or [`ProposeError::Unknown`] if it ends during an attempt.
    /// [`Refusal::NotLeader`] at once if followers do not forward commands.
    pub async fn propose_within(
        &self,
        command: Bytes,
        time_max: Duration,
    ) -> Result<Bytes, ProposeError> {
        Ok(self.propose_entry_within(command, None, time_max).await?.output)
    }

    /// As [`propose_within`](Self::propose_within), and also returns the index of the command. With a `term` each
    /// attempt is a [`propose_in_term`](Self::propose_in_term).
    ///
    /// # Errors
    /// Those of `propose_within`, and [`ProposeError::OtherTerm`] as soon as the term is over.
    pub async fn propose_entry_within(
        &self,
        command: Bytes,
        term: Option<Term>,
        time_max: Duration,
    ) -> Result<AppliedCommand, ProposeError> {
        let mut attempts = Attempts::within(time_max);
        loop {
            let outcome = timeout(attempts.left(), self.propose_once(command.clone(), term)).await;
            let outcome =
                outcome.map_err(|_| ProposeError::Unknown { leader: self.leadership().leader })?;
            let Err(error) = &outcome else { return outcome };
            if !self.proposal_passes(error).await || !attempts.pause().await {
                return outcome;
            }
        }
    }

    /// Whether a command had no effect, for a reason that passes.
    pub(crate) async fn proposal_passes(&self, error: &ProposeError) -> bool {
        let forwards =
            |settings: &Settings| settings.follower_proposals == FollowerProposals::Forward;
        if let ProposeError::Refused(refusal) = *error {
            self.passes(refusal, forwards).await
        } else if let ProposeError::OtherTerm { required, current } = error {
            current < required
        } else {
            matches!(error, ProposeError::Restoring { .. })
        }
    }

    /// As [`read`](Self::read), and again while this node cannot serve it yet.
    ///
    /// # Errors
    /// The last error when the time is over. [`Refusal::NotLeader`] at once if followers serve no reads.
    pub async fn read_within(
        &self,
        query: Bytes,
        consistency: Consistency,
        time_max: Duration,
    ) -> Result<ReadOutput, ReadError> {
        self.repeat_read(time_max, || self.read(query.clone(), consistency)).await
    }

    /// Waits as [`read_within`](Self::read_within) does, and runs no query.
    pub(crate) async fn wait_until_fresh(
        &self,
        consistency: Consistency,
        time_max: Duration,
    ) -> Result<(), ReadError> {
        match consistency.confirmation() {
            Some(kind) => self.repeat_read(time_max, || self.read_barrier(kind)).await.map(drop),
            None if self.shared().mailbox.is_stopping() => Err(ReadError::Stopped),
            None => self.wait_for_replay(time_max).await,
        }
    }

    /// Waits until the state is as recent as before the start of the node.
    async fn wait_for_replay(&self, time_max: Duration) -> Result<(), ReadError> {
        let shared = self.shared();
        if shared.applied.get() >= shared.commit_at_start {
            return Ok(());
        }
        let _prompt = self.apply_promptly();
        shared.mailbox.post(|_| {});
        let applied = timeout(time_max, shared.applied_to(shared.commit_at_start)).await;
        applied.map_err(|_| ReadError::TimedOut)?.map(drop).ok_or(ReadError::Stopped)
    }

    async fn repeat_read<T, F: Future<Output = Result<T, ReadError>>>(
        &self,
        time_max: Duration,
        read: impl Fn() -> F,
    ) -> Result<T, ReadError> {
        let mut attempts = Attempts::within(time_max);
        loop {
            let outcome = timeout(attempts.left(), read()).await;
            let outcome = outcome.map_err(|_| ReadError::TimedOut)?;
            let serves = |settings: &Settings| settings.follower_reads == FollowerReads::ReadIndex;
            let passes = if let Err(ReadError::Refused(refusal)) = outcome {
                self.passes(refusal, serves).await
            } else {
                matches!(outcome, Err(ReadError::Restoring { .. } | ReadError::TimedOut))
            };
            if !passes || !attempts.pause().await {
                return outcome;
            }
        }
    }

    /// As [`transfer_leadership`](Self::transfer_leadership), at any member. A target that leads already is
    /// a success. Before a shutdown use [`hand_over`](Self::hand_over), which leaves another leader alone.
    ///
    /// # Errors
    /// As [`change_membership_within`](Self::change_membership_within), and when the transfer fails.
    pub async fn transfer_leadership_within(
        &self,
        to: Option<NodeId>,
        time_max: Duration,
    ) -> Result<NodeId, TransferError> {
        match self.request_of_leader(LeaderRequest::Transfer { to }, time_max).await {
            LeaderResponse::Transferred(leader) => Ok(leader),
            LeaderResponse::Refused(Refusal::InvalidTarget { node })
                if self.leadership().leader == Some(node) =>
            {
                Ok(node)
            }
            LeaderResponse::Refused(Refusal::Stopped) => Err(TransferError::Stopped),
            LeaderResponse::Refused(refusal) => Err(refusal.into()),
            LeaderResponse::TransferFailed(failure) => Err(failure.into()),
            LeaderResponse::Unsupported => Err(self.redirection().into()),
            LeaderResponse::Unknown
            | LeaderResponse::MembershipChanged(_)
            | LeaderResponse::QuorumAtRisk(_)
            | LeaderResponse::Present(_) => Err(TransferError::Unknown),
        }
    }

    pub(super) async fn request_of_leader(
        &self,
        request: LeaderRequest,
        time_max: Duration,
    ) -> LeaderResponse {
        let mut attempts = Attempts::within(time_max);
        loop {
            let response = timeout(attempts.left(), self.request_once(request.clone())).await;
            let response = response.unwrap_or(LeaderResponse::Unknown);
            let passes = matches!(response, LeaderResponse::Refused(refusal) if is_transient(refusal))
                || request == (LeaderRequest::Transfer { to: None })
                    && response == LeaderResponse::TransferFailed(UNFIT);
            if !passes || !attempts.pause().await {
                return response;
            }
        }
    }

    async fn request_once(&self, request: LeaderRequest) -> LeaderResponse {
        let mut leadership = self.subscribe();
        let before = *leadership.borrow();
        if before.leader.is_none() && !self.shared().mailbox.is_stopping() {
            return LeaderResponse::Refused(Refusal::NoLeader);
        }
        let (outcome, response) = oneshot::channel();
        if let Err(refusal) =
            self.shared().mailbox.request_of_leader(QueuedLeaderRequest { request, outcome })
        {
            return LeaderResponse::Refused(refusal);
        }
        // A leader that has failed never responds. One that has transferred its leadership does so late.
        let superseded = async {
            let _ = leadership.wait_for(|now| now.term > before.term && now.leader.is_some()).await;
            sleep(LATE_RESPONSE_MAX).await;
        };
        tokio::select! {
            biased;
            response = response => response.unwrap_or(LeaderResponse::Unknown),
            () = superseded => LeaderResponse::Unknown,
        }
    }

    /// Whether a refusal passes. That of a follower does if the settings let followers serve the request.
    async fn passes(&self, refusal: Refusal, followers_serve: fn(&Settings) -> bool) -> bool {
        if matches!(refusal, Refusal::NotLeader { .. }) {
            !self.is_witness() && followers_serve(&self.status().await.raft.settings)
        } else {
            is_transient(refusal)
        }
    }

    pub(super) fn redirection(&self) -> Refusal {
        self.leadership().leader.map_or(Refusal::NoLeader, |leader| Refusal::NotLeader { leader })
    }
}

const fn is_transient(refusal: Refusal) -> bool {
    match refusal {
        Refusal::NotLeader { .. }
        | Refusal::NoLeader
        | Refusal::NotReady
        | Refusal::NoReadIndex
        | Refusal::TooStale { .. }
        | Refusal::Busy { .. }
        | Refusal::TransferInProgress { .. }
        | Refusal::NoTarget => true,
        Refusal::Membership(refusal) => {
            matches!(refusal, MembershipRefusal::ChangeInProgress { .. })
        }
        Refusal::TooLarge { .. } | Refusal::InvalidTarget { .. } | Refusal::Stopped => false,
    }
}

/// The time for the attempts of one request.
pub(crate) struct Attempts {
    began: Instant,
    time_max: Duration,
    pause: Duration,
}

impl Attempts {
    pub(crate) fn within(time_max: Duration) -> Self {
        Self { began: Instant::now(), time_max, pause: PAUSE_MIN }
    }

    pub(crate) fn left(&self) -> Duration {
        self.time_max.saturating_sub(self.began.elapsed())
    }

    /// Pauses, and returns whether there is time for another attempt. One that began just before the end
    /// would turn a refusal into an unknown outcome.
    pub(crate) async fn pause(&mut self) -> bool {
        let pause = self.pause;
        self.pause = PAUSE_MAX.min(pause * 2);
        sleep(pause.min(self.left())).await;
        self.left() > pause
    }
}
