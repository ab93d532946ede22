//! The way of every command into the log, from either port: its turn among large ones, disk space, and the attempts.

pub(super) mod batches;
mod disk_space;
mod memory;
pub(super) mod operations;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::NotSent;
use raft_core::{Budget, LogIndex, NodeId, Refusal, Term};
use raft_server_node::{Leadership, ProposeError};
use raft_server_protocol::space::{NoSpace, SpaceUse};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use tokio::time::{Instant, sleep, timeout_at};

use self::batches::ProposalBatches;
use super::layers::built_on;
use super::local::Local;
use super::replica::attempts::{PAUSE, error_of, is_passing};
use raft_server_port::budgets::{LARGE_BYTES, LargeCommands, note_queued, while_moving};
use raft_server_port::timing::{self, Stage};

/// The range from which the pause after an unknown outcome is drawn, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 5..20;
/// A native command stops waiting when the node has applied nothing for so long: its client may try another node.
const NATIVE_PATIENCE: Duration = Duration::from_secs(2);
/// When that client tries again.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Proposes the commands of one runtime. It checks no rights.
pub(crate) struct Proposer {
    local: Local,
    /// Shared by all runtimes.
    large_commands: Arc<LargeCommands>,
    /// `None` in the runtime of the node, whose driver takes all commands that wait.
    batches: Option<ProposalBatches>,
}
built_on!(Proposer.local: Local);

/// An entry for the log.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) command: Bytes,
    pub(crate) space_use: SpaceUse,
}

/// After which attempts another one follows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Retry {
    /// After none.
    Never,
    /// After those without an effect, until the deadline of the call. If the leader takes no forwarded command, it is
    /// called. Clients of etcd expect a member to wait for an election, and know no redirects.
    WhileRefused,
    /// For this time after an unknown outcome: a session applies the command once. A refusal of the first attempt
    /// goes to the client, which can choose another node, unless the command was lost with its leader.
    InSession(Duration),
    /// The same for a command that opens a session. A second one is of no consequence, so a redirect ends it.
    Opening(Duration),
}

/// The output of a command.
#[derive(Debug)]
pub(crate) struct Proposed {
    pub(crate) output: Bytes,
    /// Whether an earlier attempt may be in the log.
    pub(crate) is_repeated: bool,
}

/// Why a command has no output.
#[derive(Debug)]
pub(crate) enum NoOutput {
    Node(ProposeError),
    /// It has waited for its turn, and the node applies nothing.
    Crowded(Refusal),
    /// This node leads, and its disk has too little space for such a command.
    NoSpace(NoSpace, SpaceUse),
    /// The leader could not be called, no longer leads, or serves too many calls.
    NotCalled(Error),
    /// The call of the leader has failed, or the time is over.
    Failed(Error),
}

impl Proposer {
    pub(super) fn new(local: Local) -> Self {
        Self { large_commands: Arc::new(LargeCommands::new()), batches: None, local }
    }

    /// The proposer of another runtime.
    pub(super) fn with_batches(&self, batches: ProposalBatches) -> Self {
        Self {
            local: self.local.clone(),
            large_commands: Arc::clone(&self.large_commands),
            batches: Some(batches),
        }
    }

    /// Proposes a command, and returns its output. It waits for its turn and for room in the queues of the node, as long
    /// as that applies other commands. The time limit of `retry` begins afterwards.
    pub(crate) async fn propose_with(
        &self,
        proposal: &Proposal,
        retry: Retry,
    ) -> Result<Proposed, NoOutput> {
        timing::enter(Stage::Replicate);
        let (large, bytes) = (&self.large_commands, proposal.command.len());
        // The futures of waits are large, and most commands do not wait.
        let _admitted = if bytes < LARGE_BYTES {
            large.note_small();
            None
        } else {
            Some(Box::pin(self.wait_in_turn(retry, large.admit(bytes))).await?)
        };
        let mut stall = None;
        loop {
            let proposed = self.attempts_of(proposal, retry).await;
            let Some(pause) = proposed.as_ref().err().and_then(NoOutput::pause_if_busy) else {
                return proposed;
            };
            if Box::pin(self.wait_for_room(retry, pause, &mut stall)).await.is_none() {
                return proposed;
            }
        }
    }

    /// Lets a command wait for something that other commands hold.
    pub(crate) async fn wait_in_turn<T>(
        &self,
        retry: Retry,
        turn: impl Future<Output = T>,
    ) -> Result<T, NoOutput> {
        self.while_applying(self.patience(retry), turn).await.ok_or_else(|| {
            if self.node.leadership().leader.is_none() {
                return NoOutput::Crowded(Refusal::NoLeader);
            }
            self.node.count_busy_proposal();
            let budget = Budget::QueuedProposals;
            NoOutput::Crowded(Refusal::Busy { budget, retry_after: RETRY_AFTER })
        })
    }

    /// `None` once the node has applied nothing for the time `patience`.
    pub(super) fn while_applying<T>(
        &self,
        patience: Duration,
        turn: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        while_moving(patience, || self.node.applied_index(), turn)
    }

    /// Pauses after a refusal as busy. `None` once the node has applied nothing for too long: `stall` has its last entry,
    /// and when that time ends.
    ///
    /// The pause does not wait for an entry: those that filled the queue may be applied here already.
    async fn wait_for_room(
        &self,
        retry: Retry,
        pause: Duration,
        stall: &mut Option<(LogIndex, Instant)>,
    ) -> Option<()> {
        let (applied, now) = (self.node.applied_index(), Instant::now());
        stall.take_if(|(before, _)| *before != applied);
        let (_, end) = *stall.get_or_insert((applied, now + self.patience(retry)));
        if now >= end {
            return None;
        }
        note_queued();
        sleep(pause.max(PAUSE).mul_f64(1.0 + fastrand::f64()).min(end - now)).await;
        Some(())
    }

    fn patience(&self, retry: Retry) -> Duration {
        if retry == Retry::WhileRefused { self.replica.call_time_max() } else { NATIVE_PATIENCE }
    }

    async fn attempts_of(&self, proposal: &Proposal, retry: Retry) -> Result<Proposed, NoOutput> {
        let once = |output| Proposed { output, is_repeated: false };
        match retry {
            Retry::Never => self.attempt(proposal, false).await.map(once),
            Retry::WhileRefused => {
                let deadline = self.replica.deadline();
                let proposed = timeout_at(deadline, self.while_refused(proposal, deadline)).await;
                proposed.unwrap_or(Err(NoOutput::Failed(Error::TIMED_OUT))).map(once)
            }
            Retry::InSession(time_max) | Retry::Opening(time_max) => {
                self.until_known(proposal, time_max, matches!(retry, Retry::Opening(_))).await
            }
        }
    }

    /// The end of a command whose outcome this node cannot learn.
    pub(crate) fn unknown_outcome(&self) -> NoOutput {
        NoOutput::Node(ProposeError::Unknown { leader: self.node.leadership().leader })
    }

    /// A command that may be in the log already is repeated also if the disk is short of space.
    async fn attempt(&self, proposal: &Proposal, is_repeated: bool) -> Result<Bytes, NoOutput> {
        let Proposal { command, space_use } = proposal;
        // Forgets the entry of an earlier attempt.
        timing::enter(Stage::Replicate);
        if !is_repeated && let Err(no_space) = self.admit_to_disk(*space_use, command.len()) {
            return Err(NoOutput::NoSpace(no_space, *space_use));
        }
        let applied = match &self.batches {
            Some(batches) => batches.propose(command.clone()).await,
            None => self.node.propose_entry(command.clone()).await,
        };
        let applied = applied.map_err(NoOutput::Node)?;
        timing::note_entry(applied.index);
        self.charge_deletions(&applied.output);
        Ok(applied.output)
    }

    async fn while_refused(
        &self,
        proposal: &Proposal,
        deadline: Instant,
    ) -> Result<Bytes, NoOutput> {
        loop {
            let term = self.node.leadership().term;
            let attempted = match self.attempt(proposal, false).await {
                // In a later term the command was lost with its leader, and the next one may take it as usual.
                Err(NoOutput::Node(ProposeError::Refused(Refusal::NotLeader { leader })))
                    if self.node.leadership().term == term =>
                {
                    Box::pin(self.attempt_at(leader, &proposal.command)).await
                }
                attempted => attempted,
            };
            match attempted {
                Err(failure) if failure.pause_if_busy().is_some() => return Err(failure),
                Err(failure) if failure.is_passing() && Instant::now() + 2 * PAUSE < deadline => {}
                ended => return ended,
            }
            // Each attempt without a leader would count as a failed proposal.
            if self.node.leadership().leader.is_none() {
                Box::pin(self.wait_for_leader(deadline - 2 * PAUSE)).await;
            } else {
                sleep(PAUSE).await;
            }
        }
    }

    /// The leader is short of space and decides about each command, or the nodes forward none.
    async fn attempt_at(&self, leader: NodeId, command: &Bytes) -> Result<Bytes, NoOutput> {
        let (mut leadership, term) = (self.node.subscribe(), self.node.leadership().term);
        let is_replaced =
            |now: &Leadership| now.term > term && now.leader.is_some_and(|now| now != leader);
        let reply = tokio::select! {
            biased;
            reply = self.peers.call(leader, Call::Propose(command.clone())) => reply,
            _ = leadership.wait_for(is_replaced) => return Err(NoOutput::Failed(Error::LEADER_FAILED)),
        };
        match reply {
            Ok(Ok(Reply::Output(output))) => Ok(output),
            Ok(Ok(
                Reply::Failure(_) | Reply::Version(_) | Reply::Times(_) | Reply::EntryTimes(_),
            )) => Err(NoOutput::Failed(Error::TIMED_OUT)),
            Ok(Err(error)) if error == Error::NO_LEADER || error == Error::TOO_MANY_REQUESTS => {
                Err(NoOutput::NotCalled(error))
            }
            Ok(Err(error)) => Err(NoOutput::Failed(error)),
            Err(NotSent::Unreachable) => Err(NoOutput::NotCalled(Error::NO_LEADER)),
            Err(NotSent::Unsupported) => {
                Err(NoOutput::NotCalled(Error::unavailable(&format_args!(
                    "node {leader} leads and takes no commands of this size from other members: it is short of \
                 disk space, or forward_writes is off"
                ))))
            }
        }
    }

    async fn until_known(
        &self,
        proposal: &Proposal,
        time_max: Duration,
        opens: bool,
    ) -> Result<Proposed, NoOutput> {
        let mut deadline = None;
        // Of the first attempt only: the others have a deadline.
        let mut term = Some(self.node.leadership().term);
        loop {
            let failure = match self.attempt(proposal, deadline.is_some()).await {
                Ok(output) => return Ok(Proposed { output, is_repeated: deadline.is_some() }),
                Err(failure) => failure,
            };
            if term.take().is_some_and(|term| self.is_lost_with_leader_of(term, &failure)) {
                continue;
            }
            let (is_unknown, may_succeed) = match failure {
                NoOutput::Node(ProposeError::Unknown { .. }) => (true, true),
                NoOutput::Node(ProposeError::Refused(_))
                | NoOutput::Crowded(_)
                | NoOutput::NoSpace(..)
                | NoOutput::NotCalled(_) => (false, true),
                NoOutput::Node(
                    ProposeError::ApplyFailed { .. }
                    | ProposeError::Restoring { .. }
                    | ProposeError::Stopped,
                ) => (false, false),
                // Nothing says that the command had no effect.
                NoOutput::Node(_) | NoOutput::Failed(_) => (true, false),
            };
            // As by a leader with a full disk, which would refuse all further attempts too.
            let is_redirected = matches!(failure.refusal(), Some(Refusal::NotLeader { .. }));
            if !is_unknown && deadline.is_none() || is_redirected && opens {
                return Err(failure);
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + time_max);
            if !may_succeed || !Box::pin(self.wait_for_leader(deadline)).await {
                return Err(self.unknown_outcome());
            }
        }
    }

    /// Whether a command was refused because the leader of this term has been replaced, and another one is known.
    fn is_lost_with_leader_of(&self, term: Term, failure: &NoOutput) -> bool {
        let now = self.node.leadership();
        matches!(failure.refusal(), Some(Refusal::NotLeader { .. } | Refusal::NoLeader))
            && now.term > term
            && now.leader.is_some()
    }

    /// Pauses until a leader is known. Returns false if there is none before the deadline, or if the node
    /// has stopped: it learns of no leader any more.
    async fn wait_for_leader(&self, deadline: Instant) -> bool {
        sleep(Duration::from_millis(fastrand::u64(PAUSE_MS))).await;
        let mut leadership = self.node.subscribe();
        let known = async {
            tokio::select! {
                biased;
                _ = self.node.stopped() => false,
                known = leadership.wait_for(|leadership| leadership.leader.is_some()) => known.is_ok(),
            }
        };
        timeout_at(deadline, known).await.unwrap_or(false) && Instant::now() < deadline
    }
}

impl NoOutput {
    /// Whether the attempt had no effect, and another one may succeed soon.
    pub(super) fn is_passing(&self) -> bool {
        match self {
            Self::Node(_) => self.refusal().is_some_and(is_passing),
            Self::NoSpace(_, space_use) => *space_use != SpaceUse::Writes,
            Self::NotCalled(_) => true,
            Self::Crowded(_) | Self::Failed(_) => false,
        }
    }

    fn pause_if_busy(&self) -> Option<Duration> {
        let Refusal::Busy { retry_after, .. } = self.refusal()? else { return None };
        Some(*retry_after)
    }

    const fn refusal(&self) -> Option<&Refusal> {
        if let Self::Node(ProposeError::Refused(refusal)) = self { Some(refusal) } else { None }
    }
}

impl From<NoOutput> for Error {
    fn from(failure: NoOutput) -> Self {
        match failure {
            NoOutput::Node(ProposeError::Refused(refusal)) | NoOutput::Crowded(refusal) => {
                error_of(&refusal)
            }
            NoOutput::Node(ProposeError::Unknown { .. }) => Self::LEADER_FAILED,
            NoOutput::Node(ProposeError::Stopped) => Self::STOPPED,
            NoOutput::Node(error) => Self::unavailable(&error),
            NoOutput::NoSpace(_, SpaceUse::Writes) => Self::NO_SPACE,
            NoOutput::NoSpace(..) => Self::TOO_MANY_REQUESTS,
            NoOutput::NotCalled(error) | NoOutput::Failed(error) => error,
        }
    }
}
