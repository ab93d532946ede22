//! Commands, read barriers and calls to the leader, repeated through elections while that is safe.

use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::NotSent;
use raft_core::{NodeId, ReadConsistency, Refusal};
use raft_server_node::{AppliedCommand, Leadership, ProposeError, ReadError};
use raft_server_protocol::space::SpaceUse;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::etcd_types::store::{Account, Command, Output};
use raft_server_store::etcd_types::{Error, REQUEST_BYTES_MAX};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::large_commands::Admitted;
use super::state::Services;
use crate::timing;
use crate::timing::Stage;

/// The pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(10);

/// Why an attempt has no result.
enum Failed {
    /// It had no effect, and may succeed soon.
    ForNow(Error),
    Finally(Error),
    /// This leader takes no command from the core of a follower.
    Redirected(NodeId),
}

impl Services {
    /// Applies an operation at most once.
    pub(super) async fn propose(&self, account: Option<Account>, op: Op) -> Result<Output, Error> {
        let space_use = op.space_use();
        let command = Command { account, op: Some(op) }.to_bytes();
        if command.len() > REQUEST_BYTES_MAX {
            return Err(Error::TOO_LARGE);
        }
        timing::enter(Stage::Replicate);
        Output::from_bytes(&self.attempts(|| self.propose_once(&command, space_use)).await?)
    }

    /// Waits until a command may be proposed.
    pub(crate) async fn admit(&self, command: &Bytes) -> Result<Admitted<'_>, Refusal> {
        let admitted = self.0.large_commands.admit(command.len()).await;
        admitted.inspect_err(|_| self.0.node.count_busy_proposal())
    }

    /// Waits until this node has applied every write that was acknowledged before.
    pub(crate) async fn read_barrier(&self) -> Result<(), Error> {
        self.attempts(|| async {
            match self.0.node.read_barrier(ReadConsistency::Linearizable).await {
                Ok(_) => {
                    self.note_caught_up();
                    Ok(())
                }
                Err(ReadError::Refused(refusal)) => Err(refused(refusal)),
                Err(ReadError::Stopped) => Err(Failed::Finally(Error::STOPPED)),
                Err(ReadError::TimedOut) => Err(Failed::Finally(Error::TIMED_OUT)),
                Err(error) => Err(Failed::Finally(Error::unavailable(&error))),
            }
        })
        .await
    }

    /// Has the leader serve a call that may be repeated.
    pub(super) async fn call_leader(&self, call: &Call) -> Result<Reply, Error> {
        self.attempts(|| async {
            let mut leadership = self.0.node.subscribe();
            let known = leadership.borrow_and_update().leader;
            let leader = known.ok_or(Failed::ForNow(Error::NO_LEADER))?;
            let reply = async {
                if leader == self.0.config.node {
                    return self.serve_as_leader(call.clone()).await;
                }
                let sent =
                    timeout(2 * self.election_timeout(), self.0.peers.call(leader, call.clone()));
                sent.await.map_err(|_| Error::TIMED_OUT)?.map_err(|_| Error::NO_LEADER)?
            };
            let reply = tokio::select! {
                biased;
                reply = reply => reply,
                _ = leadership.changed() => Err(Error::NO_LEADER),
            };
            reply.map_err(Failed::ForNow)
        })
        .await
    }

    /// Proposes the command of a follower, if the disk has space for it.
    pub(super) async fn propose_as_leader(&self, command: Bytes) -> Result<Bytes, Error> {
        let op = Command::from_bytes(&command).and_then(|command| command.op);
        let space_use = op.map_or(SpaceUse::Writes, |op| op.space_use());
        if !self.leads() {
            return Err(Error::NO_LEADER);
        }
        self.propose_here(&command, space_use).await.map_err(|failed| match failed {
            Failed::ForNow(_) | Failed::Redirected(_) => Error::NO_LEADER,
            Failed::Finally(error) => error,
        })
    }

    async fn propose_once(&self, command: &Bytes, space_use: SpaceUse) -> Result<Bytes, Failed> {
        let term = self.0.node.leadership().term;
        let leader = match self.propose_here(command, space_use).await {
            // The leader was replaced before it had committed the command. The next one may take it as usual.
            Err(Failed::Redirected(_)) if self.0.node.leadership().term > term => {
                return Err(Failed::ForNow(Error::NO_LEADER));
            }
            Err(Failed::Redirected(leader)) => leader,
            ended => return ended,
        };
        Box::pin(self.propose_at(leader, command)).await
    }

    /// The leader is short of space and decides about each command, or the nodes forward none.
    async fn propose_at(&self, leader: NodeId, command: &Bytes) -> Result<Bytes, Failed> {
        let (mut leadership, term) = (self.0.node.subscribe(), self.0.node.leadership().term);
        let is_replaced =
            |now: &Leadership| now.term > term && now.leader.is_some_and(|now| now != leader);
        let reply = tokio::select! {
            biased;
            reply = self.0.peers.call(leader, Call::Propose(command.clone())) => reply,
            _ = leadership.wait_for(is_replaced) => return Err(Failed::Finally(Error::LEADER_FAILED)),
        };
        match reply {
            Ok(Ok(Reply::Output(output))) => Ok(output),
            Ok(Ok(
                Reply::Failure(_) | Reply::Version(_) | Reply::Times(_) | Reply::EntryTimes(_),
            )) => Err(Failed::Finally(Error::TIMED_OUT)),
            Ok(Err(error)) if error == Error::NO_LEADER => Err(Failed::ForNow(error)),
            Ok(Err(error)) => Err(Failed::Finally(error)),
            Err(NotSent::Unreachable) => Err(Failed::ForNow(Error::NO_LEADER)),
            Err(NotSent::Unsupported) => Err(Failed::ForNow(Error::unavailable(&format_args!(
                "node {leader} leads and takes no commands of this size from other members: it is short of \
                 disk space, or forward_writes is off"
            )))),
        }
    }

    async fn propose_here(&self, command: &Bytes, space_use: SpaceUse) -> Result<Bytes, Failed> {
        // Another attempt could still wait at the deadline of the call, whose outcome would then be unknown.
        let busy = |_| Failed::Finally(Error::TOO_MANY_REQUESTS);
        let _admitted = self.admit(command).await.map_err(busy)?;
        self.admit_to_disk(space_use, command.len()).map_err(|_| match space_use {
            SpaceUse::Writes => Failed::Finally(Error::NO_SPACE),
            SpaceUse::Deletes | SpaceUse::Compacts => Failed::ForNow(Error::TOO_MANY_REQUESTS),
        })?;
        let AppliedCommand { index, output, .. } =
            self.1.proposals.propose(command.clone()).await.map_err(|error| match error {
                ProposeError::Refused(Refusal::NotLeader { leader }) => Failed::Redirected(leader),
                ProposeError::Refused(refusal) => refused(refusal),
                ProposeError::Unknown { .. } => Failed::Finally(Error::LEADER_FAILED),
                ProposeError::Stopped => Failed::Finally(Error::STOPPED),
                ProposeError::ApplyFailed { .. } | ProposeError::Restoring { .. } => {
                    Failed::Finally(Error::unavailable(&error))
                }
                _ => Failed::Finally(Error::unavailable(&error)),
            })?;
        timing::note_entry(index);
        self.charge_deletion(|| Output::from_bytes(&output).map_or(0, |it| it.deleted_keys()));
        Ok(output)
    }

    async fn attempts<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let deadline = self.deadline();
        loop {
            match timeout_at(deadline, attempt()).await.map_err(|_| Error::TIMED_OUT)? {
                Ok(done) => return Ok(done),
                Err(Failed::ForNow(_)) if Instant::now() + 2 * PAUSE < deadline => {
                    sleep(PAUSE).await
                }
                Err(Failed::ForNow(error) | Failed::Finally(error)) => return Err(error),
                Err(Failed::Redirected(_)) => return Err(Error::NO_LEADER),
            }
        }
    }
}

fn refused(refusal: Refusal) -> Failed {
    match refusal {
        Refusal::Stopped => Failed::Finally(Error::STOPPED),
        Refusal::TooLarge { .. } => Failed::Finally(Error::TOO_LARGE),
        Refusal::Busy { .. } => Failed::ForNow(Error::TOO_MANY_REQUESTS),
        Refusal::NotLeader { .. }
        | Refusal::NoLeader
        | Refusal::NotReady
        | Refusal::NoReadIndex
        | Refusal::TransferInProgress { .. }
        | Refusal::TooStale { .. }
        | Refusal::Membership(_)
        | Refusal::InvalidTarget { .. }
        | Refusal::NoTarget => Failed::ForNow(Error::NO_LEADER),
    }
}
