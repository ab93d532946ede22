//! Chooses the session and the retries of a native command.
//!
//! A node that does not lead forwards commands to the leader. If it loses the leader meanwhile, the
//! outcome is unknown, and the node proposes the command again. The session of the command makes that
//! safe: the store applies it once. A forwarded command of a client without a session gets a session of
//! the node. The leader proposes such a command as it is: it learns the outcome unless it loses its
//! leadership, and a session for each write would cost throughput.

use std::sync::Arc;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Budget, Refusal, RoleKind};
use raft_server_port::budgets::LARGE_BYTES;
use raft_server_protocol::commands::{
    Command, FormatError, Op, Outcome, Output, SessionId, SessionSerial,
};
use raft_server_store::etcd_types::store::Account;
use raft_server_store::etcd_types::{Error, store};
use raft_server_store::{Version6, etcd_types};
use tokio::sync::Semaphore;

use crate::service::{NoOutput, Parts, Proposal, Retry};

/// How long a command whose outcome is unknown is proposed again. A client that has or opens a session can
/// do that itself, also at another node: this one may be a learner that is cut off, and still names the leader.
const OWN_SESSION_TIME_MAX: Duration = Duration::from_secs(10);
const CLIENT_SESSION_TIME_MAX: Duration = Duration::from_secs(1);
/// When a client retries for whose command no session can be kept.
const SESSION_PAUSE: Duration = Duration::from_millis(100);
/// Sessions of this node, and so commands in progress of clients without a session; further ones wait.
/// The store keeps [`Rules::sessions_max`](raft_server_protocol::commands::Rules::sessions_max) of all nodes
/// and clients.
const OWN_SESSIONS_MAX: usize = 64;
/// Those with a large command, which may wait long for its admission. The others remain for small ones.
const LARGE_SESSIONS_MAX: usize = 32;
/// What a session adds to a command: its id, the serial, and the wrapping with the owner.
const SESSION_BYTES_MAX: usize = 64;
/// Owns the sessions of the nodes. No certificate has this name.
const NODES: &str = "";

/// Proposes the commands of all clients of a node.
#[derive(Debug)]
pub(super) struct Commands {
    services: Arc<Parts>,
    /// Whether commands are proposed again until their outcome is known.
    retries: bool,
    own_sessions: Semaphore,
    large_sessions: Semaphore,
    idle_sessions: Mutex<Vec<SessionSerial>>,
}

/// Who sends a command.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a> {
    /// The name in its certificate, which owns its sessions.
    pub(super) name: &'a str,
    /// The store checks the rights of this account, if there is one.
    pub(super) account: Option<&'a Account>,
}

/// Why a command has no output.
#[derive(Debug)]
pub(super) enum CommandError {
    NoOutput(NoOutput),
    Unreadable(FormatError),
    /// The user has lost a right before the command was applied.
    Denied(Error),
}

impl Commands {
    pub(super) fn new(services: Arc<Parts>, retries: bool) -> Self {
        Self {
            services,
            retries,
            own_sessions: Semaphore::const_new(OWN_SESSIONS_MAX),
            large_sessions: Semaphore::const_new(LARGE_SESSIONS_MAX),
            idle_sessions: Mutex::new(Vec::new()),
        }
    }

    /// Proposes a command, whose binary form is `encoded`, and returns its output.
    pub(super) async fn propose(
        &self,
        command: &Command,
        encoded: Bytes,
        sender: Sender<'_>,
    ) -> Result<Output, CommandError> {
        let leads = self.services.node.leadership().role == RoleKind::Leader;
        let retry = match command {
            _ if !self.retries || (leads && command.session.is_none()) => Retry::Never,
            Command { session: Some(_), .. } => Retry::InSession(CLIENT_SESSION_TIME_MAX),
            Command { session: None, op: Op::OpenSession } => {
                Retry::Opening(CLIENT_SESSION_TIME_MAX)
            }
            Command { session: None, op } => {
                let bytes = encoded.len() + SESSION_BYTES_MAX;
                drop(encoded);
                return Box::pin(self.in_own_session(op, bytes, sender.account)).await;
            }
        };
        if command.op == Op::OpenSession {
            return Box::pin(self.open(command, sender, retry)).await;
        }
        self.output(&self.proposal(command, encoded, sender, None), retry).await
    }

    /// A new history commits its identity and its agreements just before its first command. A node that did not know them
    /// yet has opened a session whose id an earlier history may have given out, so it opens another one.
    async fn open(
        &self,
        command: &Command,
        sender: Sender<'_>,
        retry: Retry,
    ) -> Result<Output, CommandError> {
        loop {
            let history = self.services.proposer.history_of_sessions();
            let proposal = self.proposal(command, command.encode(), sender, history);
            let output = self.output(&proposal, retry).await?;
            if history == self.services.proposer.history_of_sessions() {
                return Ok(output);
            }
        }
    }

    /// With an account, the store applies the command if that still has the rights.
    fn proposal(
        &self,
        command: &Command,
        mut encoded: Bytes,
        sender: Sender<'_>,
        history: Option<u64>,
    ) -> Proposal {
        if let Some(account) = sender.account {
            let op = Some(store::command::Op::Checked(encoded));
            encoded = store::Command { account: Some(account.clone()), op }.to_bytes();
        }
        let proposer = &self.services.proposer;
        let has_session = command.session.is_some() || command.op == Op::OpenSession;
        let owner = has_session.then(|| Version6::owner_named(sender.name));
        let needs_bounds = matches!(command.op, Op::DeleteRange(_) | Op::Txn(_));
        let bounds = needs_bounds.then(|| proposer.memory_bounds());
        if has_session || needs_bounds {
            let wrapped =
                Version6 { command: encoded, owner, history, bounds, ..Version6::default() };
            encoded = proposer.entry(wrapped);
        }
        Proposal { command: encoded, space_use: command.space_use() }
    }

    async fn output(&self, proposal: &Proposal, retry: Retry) -> Result<Output, CommandError> {
        let proposed = self.services.proposer.propose_with(proposal, retry).await;
        let proposed = proposed.map_err(CommandError::NoOutput)?;
        let output = decode(&proposed.output)?;
        if proposed.is_repeated && ends_session(&output) {
            // Whether the session applied an earlier attempt before it ended is not known.
            return Err(CommandError::NoOutput(self.services.proposer.unknown_outcome()));
        }
        Ok(output)
    }

    /// Applies an operation once.
    async fn in_own_session(
        &self,
        op: &Op,
        bytes: usize,
        account: Option<&Account>,
    ) -> Result<Output, CommandError> {
        let _large_place = if bytes >= LARGE_BYTES {
            let retry = Retry::InSession(OWN_SESSION_TIME_MAX);
            let place =
                self.services.proposer.wait_in_turn(retry, self.large_sessions.acquire()).await;
            Some(place.map_err(CommandError::NoOutput)?)
        } else {
            None
        };
        let _place = self.own_sessions.acquire().await;
        let idle = self.idle_sessions.lock().unwrap_or_else(PoisonError::into_inner).pop();
        if let Some(last) = idle
            && let Some(output) = self.after(last, op, account).await?
        {
            return Ok(output);
        }
        let last = SessionSerial { session: self.open_session().await?, serial: 0 };
        let output = self.after(last, op, account).await?;
        // The session was evicted at once: so many are opened that none is of use.
        let busy = Refusal::Busy { budget: Budget::Pending, retry_after: SESSION_PAUSE };
        output.ok_or(CommandError::NoOutput(NoOutput::Crowded(busy)))
    }

    /// Applies an operation as the next command of a session. Returns `None`, without an effect, if
    /// the session was evicted while it was idle.
    async fn after(
        &self,
        last: SessionSerial,
        op: &Op,
        account: Option<&Account>,
    ) -> Result<Option<Output>, CommandError> {
        let session = SessionSerial { serial: last.serial + 1, ..last };
        // A later command of the session supersedes this one, whatever becomes of it.
        let returned = ReturnedSession { commands: self, session: Some(session) };
        let command = Command { session: Some(session), op: op.clone() };
        let sender = Sender { name: NODES, account };
        let proposal = self.proposal(&command, command.encode(), sender, None);
        let output = self.output(&proposal, Retry::InSession(OWN_SESSION_TIME_MAX)).await?;
        if ends_session(&output) {
            returned.discard();
            return Ok(None);
        }
        Ok(Some(output))
    }

    async fn open_session(&self) -> Result<SessionId, CommandError> {
        let command = Command::without_session(Op::OpenSession);
        let sender = Sender { name: NODES, account: None };
        let output = self.open(&command, sender, Retry::Opening(OWN_SESSION_TIME_MAX)).await?;
        let Outcome::SessionOpened { session } = output.outcome else {
            return Err(CommandError::Unreadable(FormatError::Damaged));
        };
        Ok(session)
    }
}

fn decode(output: &Bytes) -> Result<Output, CommandError> {
    if output.first() == Some(&etcd_types::VERSION) {
        store::Output::from_bytes(output).map_err(CommandError::Denied)?;
    }
    Output::decode(output).map_err(CommandError::Unreadable)
}

fn ends_session(output: &Output) -> bool {
    matches!(&output.outcome, Outcome::Refused(refusal) if refusal.ends_session())
}

/// A session of this node that carries a command. It is idle again when this is dropped, also if the
/// client no longer waits.
struct ReturnedSession<'a> {
    commands: &'a Commands,
    session: Option<SessionSerial>,
}

impl ReturnedSession<'_> {
    fn discard(mut self) {
        self.session = None;
    }
}

impl Drop for ReturnedSession<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.session {
            let mut idle =
                self.commands.idle_sessions.lock().unwrap_or_else(PoisonError::into_inner);
            idle.push(session);
        }
    }
}
