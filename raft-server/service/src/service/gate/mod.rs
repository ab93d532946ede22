//! What a command of either port passes before it is proposed: readiness, rights, alarms, the quota, its cost, and room for its
//! output. The proposer adds the check of disk space.
//!
//! The store checks rights again when it applies a command, and alarms if that is of version 3.

pub(super) mod candidate;
pub(super) mod quota;

use std::sync::Arc;

use raft_core::{ReadConsistency, Refusal};
use raft_server_node::ReadError;
use raft_server_protocol::commands::{self, StoreRefusal};
use raft_server_protocol::space::SpaceUse;
use raft_server_store::access::{Denied, Grants};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::AlarmType;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::{Account, Output};
use raft_server_store::{CallError, CommandReads, KvReader, Waiting, Work};
use tokio::time::timeout_at;

use self::candidate::Candidate;
use self::quota::Quota;
use super::auth::caller::{Authorized, Caller};
use super::freshness::Freshness;
use super::layers::built_on;
use super::read_threads::ReadKind;
use super::room::Room;
use super::write_path::WritePath;
use raft_server_port::budgets::{Budget, Charge, Fit, Share};
use raft_server_port::timing::{self, Stage};

/// Admits the commands of one runtime.
pub(crate) struct Gate {
    pub(super) write_path: WritePath,
    pub(super) freshness: Arc<Freshness>,
    pub(super) quota: Arc<Quota>,
    /// The one place of the commands that read many keys. Shared by all runtimes.
    pub(super) long_commands: Arc<Budget>,
}
built_on!(Gate.write_path: WritePath);

/// What a command holds until it has its output.
pub(crate) struct Passed {
    /// `None` while authentication is disabled.
    pub(crate) user: Option<(Grants, Account)>,
    pub(crate) room: Option<Charge>,
    _turn: Option<Share>,
}

/// Why a command does not pass. Each port has its words for that.
pub(crate) enum Refused {
    Denied(Denied),
    Alarm(AlarmType),
    /// Every other command would wait for it.
    TooMuchWork(StoreRefusal),
    /// Other long commands wait for the log.
    NoTurn,
    /// This member cannot catch up, to estimate the cost or to confirm an alarm.
    Behind(ReadError),
    Other(Error),
}

/// What a command reads, for an estimate on another thread.
enum Reads {
    Etcd(CommandReads),
    Native(commands::Op, u64),
}

impl Gate {
    /// Proposes an operation of etcd's API that passes the gate.
    pub(super) async fn execute(&self, caller: &Caller, op: Op) -> Result<Output, Error> {
        let mut passed = self.pass_gate(Candidate::Etcd(caller, &op)).await?;
        self.proposer.propose(passed.take_account(), op).await
    }

    pub(crate) async fn pass_gate(&self, candidate: Candidate<'_>) -> Result<Passed, Refused> {
        let user = self.permitted_user(candidate).await?;
        // The futures of rare steps are large.
        let (bytes, is_long) = match self.output_bytes_in_memory(candidate)? {
            Ok(bytes) => (bytes, false),
            Err(reads) => Box::pin(self.output_bytes_on_disk(candidate, reads)).await?,
        };
        timing::enter(Stage::Admit);
        let room = match candidate {
            Candidate::Etcd(caller, _) => Room::of(caller).into_charge(bytes).await?,
            Candidate::Native { budget, .. } => budget.charge(bytes).await,
        };
        let turn = if is_long { Some(Box::pin(self.turn_of_long_command()).await?) } else { None };
        // After these waits, since an alarm may be raised during them.
        if self.alarm_against(candidate).is_some() {
            // It may have been disarmed at another member.
            Box::pin(self.catch_up_for(candidate)).await?;
            self.alarm_against(candidate).map_or(Ok(()), |alarm| Err(Refused::Alarm(alarm)))?;
        }
        if self.quota.exceeds_quota(candidate).await {
            Box::pin(self.quota.raise_quota_alarm()).await;
            return Err(Refused::Alarm(AlarmType::Nospace));
        }
        // The command may have waited at the quota too.
        if self.config.options.quota_bytes.is_some() {
            self.alarm_against(candidate).map_or(Ok(()), |alarm| Err(Refused::Alarm(alarm)))?;
        }
        Ok(Passed { user, room, _turn: turn })
    }

    async fn permitted_user(
        &self,
        candidate: Candidate<'_>,
    ) -> Result<Option<(Grants, Account)>, Refused> {
        match candidate {
            Candidate::Etcd(caller, op) => {
                self.upgrade.prepare_store().await?;
                let Authorized { grants, account } =
                    self.auth.permit(caller, |grants| grants.permit_command(op)).await?;
                if !grants.has_all_keys() {
                    for lease in op.leases() {
                        Box::pin(self.auth.permit_lease(&grants, lease)).await?;
                    }
                }
                Ok(account.map(|account| (grants, account)))
            }
            Candidate::Native { grants, command, .. } => {
                self.readiness.until_replayed().await?;
                let attempt = || {
                    let user = self.auth.user_of_certificate(grants);
                    let grants = user.as_ref().map_or(grants, |(grants, _)| grants);
                    if !grants.is_unrestricted() {
                        grants.permit_op(&command.op).map_err(Refused::Denied)?;
                    }
                    Ok(user)
                };
                // The first leader may be elected while the command waits, and take it before the floor of revisions.
                if !self.readiness.has_replayed() {
                    attempt()?;
                    return Err(Refused::Behind(ReadError::Refused(Refusal::NoLeader)));
                }
                match attempt() {
                    // The right may have been granted at another member.
                    Err(_) if self.reader.tables(|tables| tables.users.is_enabled) => {
                        Box::pin(self.try_to_catch_up()).await;
                        attempt()
                    }
                    outcome => outcome,
                }
            }
        }
    }

    fn alarm_against(&self, candidate: Candidate<'_>) -> Option<AlarmType> {
        let space_use = match candidate {
            Candidate::Etcd(_, Op::Alarm(_) | Op::Auth(_)) => return None,
            Candidate::Etcd(_, op) => op.space_use(),
            // A client opens a session before it deletes keys.
            Candidate::Native { command, .. } if command.op == commands::Op::OpenSession => {
                return None;
            }
            Candidate::Native { command, .. } => command.space_use(),
        };
        let nospace = (space_use == SpaceUse::Writes).then_some(AlarmType::Nospace);
        let mut alarms = [AlarmType::Corrupt].into_iter().chain(nospace);
        self.reader.tables(|tables| {
            let has_no_majority = tables.differs(0).then_some(AlarmType::Corrupt);
            has_no_majority.or_else(|| alarms.find(|alarm| tables.has_alarm(*alarm)))
        })
    }

    /// The estimated output, or what has to be read for the estimate.
    fn output_bytes_in_memory(
        &self,
        candidate: Candidate<'_>,
    ) -> Result<Result<u64, Reads>, Error> {
        Ok(match candidate {
            Candidate::Etcd(_, op) => {
                let mut reads = CommandReads::of(op);
                // Without bounds in its entry, the command would be applied although this node cannot respond.
                if !matches!(op, Op::Put(_)) && !self.versions.is_version6_agreed() {
                    reads = reads.refused_above(self.reader.memory_bounds().output_bytes_max);
                }
                let bytes = self.reader.output_bytes_in_memory(&reads);
                bytes.map_err(CallError::from)?.ok_or(Reads::Etcd(reads))
            }
            Candidate::Native { command, output_bytes_max, .. } => {
                if raft_server_store::has_ranges(&command.op) {
                    Err(Reads::Native(command.op.clone(), output_bytes_max))
                } else {
                    Ok(output_bytes_max)
                }
            }
        })
    }

    /// The estimated output, and whether the command reads more than a short range.
    async fn output_bytes_on_disk(
        &self,
        candidate: Candidate<'_>,
        reads: Reads,
    ) -> Result<(u64, bool), Refused> {
        let (has_ranges, work_max): (_, fn(&Waiting) -> Work) = match &reads {
            Reads::Etcd(reads) => (reads.has_ranges(), Work::of_version3),
            Reads::Native(..) => (true, Work::of_one_turn),
        };
        // A follower that lags may lack the keys that make it expensive.
        if has_ranges && !self.replica.leads() {
            self.catch_up_for(candidate).await?;
        }
        timing::enter(Stage::Read);
        let reads = Arc::new(reads);
        let within = async |kind, work: fn(&Waiting) -> Work| {
            let reads = Arc::clone(&reads);
            let estimate =
                move |it: &KvReader, waiting: &Waiting| reads.estimate(it, &work(waiting));
            self.threads.run(kind, estimate).await.ok_or(Error::STOPPED)?
        };
        let kind = if has_ranges { ReadKind::Range } else { ReadKind::Key };
        match within(kind, Work::of_short_range).await {
            Ok(bytes) => Ok((bytes, false)),
            Err(_) => Ok((within(ReadKind::LongRange, work_max).await?, true)),
        }
    }

    /// A client of etcd waits for an election. A native one turns to another node.
    async fn catch_up_for(&self, candidate: Candidate<'_>) -> Result<(), Refused> {
        if let Candidate::Etcd(..) = candidate {
            return Ok(self.freshness.prepare_read(false).await?);
        }
        timing::enter(Stage::ReadIndex);
        match self.node.read_barrier(ReadConsistency::Linearizable).await {
            // A follower that serves no reads cannot wait for the leader's state.
            Ok(_) | Err(ReadError::Refused(Refusal::NotLeader { .. })) => Ok(()),
            Err(error) => Err(Refused::Behind(error)),
        }
    }

    /// Commands that read more than a short range enter the log one at a time, so that others pass between them.
    async fn turn_of_long_command(&self) -> Result<Share, Refused> {
        let turn = Arc::clone(&self.long_commands).wait(1, Fit::Whole);
        let turn = self
            .proposer
            .while_applying(self.replica.call_time_max(), turn)
            .await
            .ok_or(Refused::NoTurn)?;
        // The client of the one before may have left while that was in the log.
        self.try_to_catch_up().await.then_some(turn).ok_or(Refused::NoTurn)
    }

    /// Applies what is committed, if a leader says what that is. Returns false if that takes too long.
    async fn try_to_catch_up(&self) -> bool {
        let barrier = self.node.read_barrier(ReadConsistency::Linearizable);
        !matches!(
            timeout_at(self.replica.deadline(), barrier).await,
            Err(_) | Ok(Err(ReadError::TimedOut))
        )
    }
}

impl Passed {
    pub(super) fn take_account(&mut self) -> Option<Account> {
        self.user.take().map(|(_, account)| account)
    }
}

impl Reads {
    fn estimate(&self, reader: &KvReader, work: &Work) -> Result<u64, Refused> {
        match self {
            Self::Etcd(reads) => Ok(reader.output_bytes(reads, work).map_err(Error::from)?),
            Self::Native(op, bytes) => match reader.refusal_for_cost(op, work) {
                Ok(None) => Ok(*bytes),
                Ok(Some(refusal)) => Err(Refused::TooMuchWork(refusal)),
                Err(error) => Err(Error::unavailable(&error).into()),
            },
        }
    }
}

impl From<Error> for Refused {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<Refused> for Error {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Denied(denied) => denied.into(),
            Refused::Alarm(AlarmType::Corrupt) => Self::CORRUPT,
            Refused::Alarm(AlarmType::Nospace | AlarmType::None) => Self::NO_SPACE,
            Refused::TooMuchWork(refusal) => CallError::from(refusal).into(),
            Refused::NoTurn => Self::TOO_MANY_REQUESTS,
            Refused::Behind(error) => Self::unavailable(&error),
            Refused::Other(error) => error,
        }
    }
}
