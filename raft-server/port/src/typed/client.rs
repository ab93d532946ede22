//! One client of a typed state machine: its rights, and its requests within its budgets.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::RoleKind;
use raft_server_node::typed::{
    CommandId, RequestTypes, answer_digest, decode, decode_untrusted, encode,
};
use raft_server_node::{BoxError, CommandError, Position, ReadError};
use raft_server_protocol::commands::SessionSerial;
use raft_server_protocol::roles::name_of;
use raft_server_protocol::space::SpaceUse;
use raft_server_protocol::wire::{Consistency, FRAME_BYTES_MAX, Refusal, WAIT_TIME_MAX};
use raft_transport_quic::tls::PeerIdentity;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until};

use super::{Action, Typed};
use crate::admin::Administration;
use crate::budgets::{Charge, Class, ConnectionBudget, Fit};
use crate::rights::Right;

/// The queries that are computed at a time for one connection.
const QUERIES_MAX: usize = 16;

/// Leaves room for the rest of a response.
const RESULT_BYTES_MAX: usize = FRAME_BYTES_MAX - 1024;

/// A request up to this size is decoded without a look at the limit of commands, which takes a cycle of the driver.
const UNCHECKED_BYTES_MAX: usize = 64 << 10;

/// Less than clients wait by default.
const UPGRADE_TIME_MAX: Duration = Duration::from_secs(3);

/// A member that is further behind a position sends its client to another one.
const POSITION_TIME_MAX: Duration = Duration::from_secs(1);

/// The memory of a wait beside its query.
const WAIT_BYTES: usize = 2 << 10;

/// How often the access of a waiting client is checked.
const ACCESS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Client<'a, M: RequestTypes> {
    pub(super) port: &'a Typed<M>,
    pub(super) identity: &'a PeerIdentity,
    pub(super) name: String,
    pub(super) budget: ConnectionBudget,
    queries: Semaphore,
    stop: watch::Receiver<bool>,
}

/// An output or an answer.
pub(super) struct Produced {
    pub(super) bytes: Bytes,
    pub(super) position: Position,
    pub(super) charge: Option<Charge>,
}

/// How fresh an answer has to be.
#[derive(Clone, Copy)]
pub(super) enum Freshness {
    Of(Consistency),
    AtLeast(Position),
}

/// Why a request has no result.
pub(super) enum Failure {
    /// By the roles or by the program.
    Denied(String),
    TooLarge(raft_core::Refusal),
    Refused(Refusal),
    Read(ReadError),
    Command(CommandError),
    /// The command was executed, and its output has no room now.
    OutputUnsent,
}

impl<'a, M: RequestTypes> Client<'a, M> {
    pub(super) fn new(
        port: &'a Typed<M>,
        identity: &'a PeerIdentity,
        stop: watch::Receiver<bool>,
    ) -> Self {
        let (name, queries) = (name_of(identity), Semaphore::new(QUERIES_MAX));
        Self { port, identity, budget: port.budgets.connection(&name), name, queries, stop }
    }

    pub(super) async fn open_session(&self) -> Result<u64, Failure> {
        self.check_role(Right::Command).map_err(Failure::Denied)?;
        self.admit_write(0)?;
        self.port.admin.node.open_session(&self.name).await.map_err(Failure::Command)
    }

    pub(super) async fn command(
        &self,
        session: Option<SessionSerial>,
        command: &Bytes,
    ) -> Result<Produced, Failure> {
        self.check_role(Right::Command).map_err(Failure::Denied)?;
        self.check_size(command.len()).await?;
        of_program(|| Ok(self.authorize(Action::Command(&decode_untrusted(command)?))))?
            .map_err(Failure::Denied)?;
        self.admit_write(command.len())?;
        let (node, owner) = (&self.port.admin.node, &*self.name);
        let id = session.map(|it| CommandId { owner, session: it.session.0, serial: it.serial });
        let applied = node.execute_as(Some(owner), id, command).await.map_err(Failure::Command)?;
        let (bytes, position) = (applied.output, node.position_of(applied.index));
        // A refusal would state that the command had no effect.
        if bytes.len() > RESULT_BYTES_MAX {
            return Err(Failure::Command(CommandError::OutputNotKept));
        }
        if let Ok(charge) = self.budget.try_charge(bytes.len() as u64) {
            return Ok(Produced { bytes, position, charge });
        }
        // Few outputs wait for room. The client gets the others from their sessions.
        let _turn = self.queries.try_acquire().map_err(|_| Failure::OutputUnsent)?;
        let charge = self.budget.charge(bytes.len() as u64).await;
        Ok(Produced { bytes, position, charge })
    }

    pub(super) async fn query(
        &self,
        freshness: Freshness,
        query: &Bytes,
    ) -> Result<Produced, Failure> {
        self.may_query(query)?;
        self.wait_until(freshness).await?;
        self.answer(query, ()).await
    }

    /// Returns the answer and its digest, once that differs from the known one or the time is over.
    pub(super) async fn wait(
        &self,
        query: &Bytes,
        known: Option<(u64, Position)>,
        time_max: Duration,
    ) -> Result<(Produced, u64), Failure> {
        self.may_query(query)?;
        let room = self.budget.try_take(Class::Stream, WAIT_BYTES + query.len(), Fit::Whole);
        let reason = "the waits of this client use all of `limit_identity_response_bytes`";
        let busy = || Refusal::Busy { retry_after_ms: 1_000, reason: reason.to_owned() };
        let (_room, end) = (room.ok_or_else(busy)?, Instant::now() + time_max.min(WAIT_TIME_MAX));
        let mut waiter = self.port.admin.node.waiter(query.clone()).map_err(Failure::Read)?;
        let (mut turn, mut stop, mut has_begun) = (None, self.stop.clone(), false);
        loop {
            // The future is large, and a wait spends its time without it.
            let answer = Box::pin(async {
                if !std::mem::replace(&mut has_begun, true) {
                    self.begin_wait(known.map(|(_, position)| position)).await?;
                }
                self.answer(query, turn.take()).await
            });
            let answer = tokio::select! {
                biased;
                answer = answer => answer?,
                reason = waiter.dismissed() => return Err(Failure::Read(reason)),
            };
            let digest = of_program(|| {
                Ok(answer_digest(&decode::<M::Answer>(&answer.bytes)?, &answer.bytes))
            })?;
            if known.is_none_or(|(known, _)| known != digest) || Instant::now() >= end {
                return Ok((answer, digest));
            }
            drop(answer);
            while turn.is_none() && Instant::now() < end {
                tokio::select! {
                    biased;
                    _ = stop.wait_for(|stop| *stop) => return Err(Refusal::Stopped.into()),
                    changed = waiter.changed() => turn = Some(changed.map_err(Failure::Read)?),
                    () = sleep_until(end.min(Instant::now() + ACCESS_INTERVAL)) => {}
                }
                self.may_query(query)?;
            }
        }
    }

    pub(super) async fn upgrade(&self) -> Result<Bytes, Failure> {
        self.may_administer("upgrade the state machine").map_err(Failure::Denied)?;
        let version = self.port.admin.node.upgrade(UPGRADE_TIME_MAX).await;
        Ok(encode(&version.map_err(Failure::Command)?).unwrap_or_default())
    }

    pub(super) fn may_administer(&self, action: &'static str) -> Result<(), String> {
        self.check_role(Right::Administer)?;
        of_program(|| Ok(self.authorize(Action::Administer(action))))
            .map_err(|it| it.to_string())?
    }

    /// It comes before any code of the program runs for a request.
    pub(super) fn check_role(&self, right: Right) -> Result<(), String> {
        self.port
            .rights
            .check(self.identity, &self.name, right)
            .map_err(|denied| denied.to_string())
    }

    /// Refuses what exceeds the limit of commands, before any time is spent on decoding it.
    pub(super) async fn check_size(&self, bytes: usize) -> Result<(), Failure> {
        if bytes <= UNCHECKED_BYTES_MAX {
            return Ok(());
        }
        let (bytes, bytes_max) = (bytes as u64, Box::pin(self.command_bytes_max()).await);
        let refusal = raft_core::Refusal::TooLarge { bytes, bytes_max };
        if bytes <= bytes_max { Ok(()) } else { Err(Failure::TooLarge(refusal)) }
    }

    pub(super) async fn command_bytes_max(&self) -> u64 {
        self.port.admin.node.status().await.raft.settings.limits.command_bytes_max
    }

    /// The earlier answer may be from any member, so only a linearizable read is known not to go back.
    async fn begin_wait(&self, known: Option<Position>) -> Result<(), Failure> {
        self.wait_until(Freshness::Of(Consistency::Linearizable)).await?;
        match known.filter(|it| it.history.is_some()) {
            Some(position) => self.wait_until(Freshness::AtLeast(position)).await,
            None => Ok(()),
        }
    }

    async fn wait_until(&self, freshness: Freshness) -> Result<(), Failure> {
        let admin = &self.port.admin;
        match freshness {
            Freshness::Of(consistency) => {
                Ok(admin.wait_until_readable(consistency, 1).await.map(drop)?)
            }
            Freshness::AtLeast(position) => {
                let reached = admin.node.wait_for_position(position, POSITION_TIME_MAX);
                match Box::pin(reached).await {
                    Err(ReadError::TimedOut) => {
                        Err(Refusal::TooStale { staleness_ms: None }.into())
                    }
                    reached => reached.map_err(Failure::Read),
                }
            }
        }
    }

    /// Answers from the state of this node. `held` is dropped before any wait for this client.
    async fn answer(&self, query: &Bytes, held: impl Send) -> Result<Produced, Failure> {
        self.port.budgets.usage().queries.fetch_add(1, Ordering::Relaxed);
        let (mut held, mut room) = (Some(held), None::<Charge>);
        let _own_turn = match self.queries.try_acquire() {
            Ok(turn) => Some(turn),
            Err(_) => {
                held = None;
                self.queries.acquire().await.ok()
            }
        };
        let local = raft_server_node::Consistency::Local { staleness_max: None };
        loop {
            let turn = self.port.queries.acquire().await;
            let bytes = self.port.machine.read_encoded(query.clone(), local).await;
            let (bytes, position) =
                (bytes.map_err(Failure::Read)?, self.port.admin.node.position());
            let length = bytes.len() as u64;
            room.iter_mut().for_each(|room| room.correct(length));
            if let Ok(charge) =
                room.map_or_else(|| self.budget.try_charge(length), |it| Ok(Some(it)))
            {
                return Ok(Produced { bytes, position, charge });
            }
            // A client that reads no responses holds neither answers nor turns.
            drop((bytes, turn, held.take()));
            room = self.budget.charge(length).await;
        }
    }

    fn may_query(&self, query: &[u8]) -> Result<(), Failure> {
        self.check_role(Right::Query).map_err(Failure::Denied)?;
        of_program(|| Ok(self.authorize(Action::Query(&decode_untrusted(query)?))))?
            .map_err(Failure::Denied)
    }

    fn admit_write(&self, bytes: usize) -> Result<(), Refusal> {
        let Administration { config, node, .. } = &*self.port.admin;
        if let Some(space) =
            config.space.as_ref().filter(|_| node.leadership().role == RoleKind::Leader)
        {
            space.admit(SpaceUse::Writes).map_err(Refusal::NoSpace)?;
            space.charge(bytes as u64, 0);
        }
        Ok(())
    }

    fn authorize(&self, action: Action<'_, M>) -> Result<(), String> {
        (self.port.authorize)(&self.name, action).map_err(|why| format!("permission denied: {why}"))
    }
}

/// Runs code of the program, which may panic, on what a client has sent.
pub(super) fn of_program<T>(run: impl FnOnce() -> Result<T, BoxError>) -> Result<T, Refusal> {
    let outcome = catch_unwind(AssertUnwindSafe(run))
        .unwrap_or_else(|_| Err("the check of the request has panicked".into()));
    outcome.map_err(|reason| Refusal::Invalid { reason: reason.to_string() })
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
