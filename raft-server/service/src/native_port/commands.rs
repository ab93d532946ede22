//! Commands of clients at any node, until their outcome is known.
//!
//! A node that does not lead forwards commands to the leader. If it loses the leader meanwhile, the
//! outcome is unknown, and the node proposes the command again. The session of the command makes that
//! safe: the store applies it once. A forwarded command of a client without a session gets a session of
//! the node. The leader proposes such a command as it is: it learns the outcome unless it loses its
//! leadership, and a session for each write would cost throughput.
//!
//! Of the retries of a command (see the crate of the client) this module owns those after an unknown
//! outcome, at this node. A refusal of the first attempt goes to the client, which can choose another node. Only a
//! command in a session that was lost with its leader is proposed to the next one first.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Budget, Refusal, RoleKind, Term};
use raft_server_node::{NodeHandle, ProposeError};
use raft_server_protocol::commands::{
    Command, FormatError, Op, Outcome, Output, SessionId, SessionSerial,
};
use raft_server_store::etcd_types;
use raft_server_store::etcd_types::store::Account;
use raft_server_store::etcd_types::{Error, store};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use crate::service::{LARGE_BYTES, Services};
use crate::timing;
use crate::timing::Stage;

/// How long a command whose outcome is unknown is proposed again. A client that has or opens a session can
/// do that itself, also at another node: this one may be a learner that is cut off, and still names the leader.
const OWN_SESSION_TIME_MAX: Duration = Duration::from_secs(10);
const CLIENT_SESSION_TIME_MAX: Duration = Duration::from_secs(1);
/// The range from which the pause before another attempt is drawn, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 5..20;
/// When a client retries for whose command no session can be kept.
const SESSION_PAUSE: Duration = Duration::from_millis(100);
/// Sessions of this node, and so commands in progress of clients without a session; further ones wait.
/// The store keeps [`Rules::sessions_max`](raft_server_protocol::commands::Rules::sessions_max) of all nodes
/// and clients.
const OWN_SESSIONS_MAX: usize = 64;
/// Those with a large command, which may wait long for its admission. The others remain for small ones.
const LARGE_SESSIONS_MAX: usize = 32;
/// What a session adds to a command: two numbers of variable length, and a byte for a longer length.
const SESSION_BYTES_MAX: usize = 21;

/// Proposes the commands of all clients of a node.
#[derive(Debug)]
pub(super) struct Commands {
    node: NodeHandle,
    services: Services,
    /// Whether commands are proposed again until their outcome is known.
    retries: bool,
    own_sessions: Semaphore,
    large_sessions: Semaphore,
    idle_sessions: Mutex<Vec<SessionSerial>>,
}

/// Why a command may be proposed again after an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Repeated {
    /// Its session applies it once. The attempts end after this time.
    InSession(Duration),
    /// It opens a session, and a second one is of no consequence. The attempts end after this time.
    Opening(Duration),
}

/// Why a command has no output.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error("unreadable output: {0}")]
    Unreadable(#[from] FormatError),
    /// The user has lost a right before the command was applied.
    #[error(transparent)]
    Denied(Error),
}

impl Commands {
    pub(super) fn new(services: Services, retries: bool) -> Self {
        Self {
            node: services.node().clone(),
            services,
            retries,
            own_sessions: Semaphore::const_new(OWN_SESSIONS_MAX),
            large_sessions: Semaphore::const_new(LARGE_SESSIONS_MAX),
            idle_sessions: Mutex::new(Vec::new()),
        }
    }

    /// Proposes a command, whose binary form is `encoded`, and returns its output. The store checks the rights of
    /// the account, if there is one.
    pub(super) async fn propose(
        &self,
        command: &Command,
        encoded: Bytes,
        account: Option<&Account>,
    ) -> Result<Output, CommandError> {
        let encoded = checked(encoded, account);
        let leads = self.node.leadership().role == RoleKind::Leader;
        if !self.retries || (leads && command.session.is_none()) {
            return decode(&self.propose_once(encoded).await?);
        }
        match command {
            Command { session: Some(_), .. } => {
                self.until_known(encoded, Repeated::InSession(CLIENT_SESSION_TIME_MAX)).await
            }
            Command { session: None, op: Op::OpenSession } => {
                self.until_known(encoded, Repeated::Opening(CLIENT_SESSION_TIME_MAX)).await
            }
            Command { session: None, op } => {
                let is_large = encoded.len() + SESSION_BYTES_MAX >= LARGE_BYTES;
                drop(encoded);
                Box::pin(self.in_own_session(op, is_large, account)).await
            }
        }
    }

    async fn propose_once(&self, encoded: Bytes) -> Result<Bytes, ProposeError> {
        // Forgets the entry of an earlier attempt.
        timing::enter(Stage::Replicate);
        let _admitted = self.services.admit(&encoded).await?;
        let applied = self.node.propose_entry(encoded).await?;
        timing::note_entry(applied.index);
        Ok(applied.output)
    }

    /// Applies an operation once.
    async fn in_own_session(
        &self,
        op: &Op,
        is_large: bool,
        account: Option<&Account>,
    ) -> Result<Output, CommandError> {
        let _large_place = if is_large { Some(self.large_sessions.acquire().await) } else { None };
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
        output.ok_or(CommandError::Propose(ProposeError::Refused(busy)))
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
        let output = self
            .until_known(
                checked(command.encode(), account),
                Repeated::InSession(OWN_SESSION_TIME_MAX),
            )
            .await?;
        if ends_session(&output) {
            returned.discard();
            return Ok(None);
        }
        Ok(Some(output))
    }

    async fn open_session(&self) -> Result<SessionId, CommandError> {
        let command = Command::without_session(Op::OpenSession).encode();
        let output = self.until_known(command, Repeated::Opening(OWN_SESSION_TIME_MAX)).await?;
        match output.outcome {
            Outcome::SessionOpened { session } => Ok(session),
            Outcome::Put { .. }
            | Outcome::DeleteRange(_)
            | Outcome::Txn(_)
            | Outcome::Compact
            | Outcome::OutputNotKept
            | Outcome::SessionLimits(_)
            | Outcome::Refused(_) => Err(CommandError::Unreadable(FormatError::Damaged)),
        }
    }

    /// Proposes a command, and again while its outcome is unknown. It may be in the log more than once.
    async fn until_known(
        &self,
        encoded: Bytes,
        repeated: Repeated,
    ) -> Result<Output, CommandError> {
        let (Repeated::InSession(time_max) | Repeated::Opening(time_max)) = repeated;
        let opens = matches!(repeated, Repeated::Opening(_));
        let mut deadline = None;
        // Of the first attempt only: the others have a deadline.
        let mut term = Some(self.node.leadership().term);
        loop {
            let error = match self.propose_once(encoded.clone()).await {
                Ok(output) => {
                    let output = decode(&output)?;
                    if deadline.is_some() && ends_session(&output) {
                        // Whether the session applied an earlier attempt before it ended is not known.
                        return Err(self.unknown());
                    }
                    return Ok(output);
                }
                Err(error) => error,
            };
            if term.take().is_some_and(|term| self.is_lost_with_leader_of(term, &error)) {
                continue;
            }
            let (is_unknown, may_succeed) = match error {
                ProposeError::Unknown { .. } => (true, true),
                ProposeError::Refused(_) => (false, true),
                ProposeError::ApplyFailed { .. }
                | ProposeError::Restoring { .. }
                | ProposeError::Stopped => (false, false),
                // Nothing says that the command had no effect.
                _ => (true, false),
            };
            // As by a leader with a full disk, which would refuse all further attempts too.
            let is_redirected = matches!(error, ProposeError::Refused(Refusal::NotLeader { .. }));
            if !is_unknown && deadline.is_none() || is_redirected && opens {
                return Err(error.into());
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + time_max);
            if !may_succeed || !Box::pin(self.wait_for_leader(deadline)).await {
                return Err(self.unknown());
            }
        }
    }

    /// Whether a command was refused because the leader of this term has been replaced, and another one is known.
    fn is_lost_with_leader_of(&self, term: Term, error: &ProposeError) -> bool {
        let now = self.node.leadership();
        matches!(error, ProposeError::Refused(Refusal::NotLeader { .. } | Refusal::NoLeader))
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

    fn unknown(&self) -> CommandError {
        ProposeError::Unknown { leader: self.node.leadership().leader }.into()
    }
}

/// The command that the store applies if the account still has the rights.
fn checked(encoded: Bytes, account: Option<&Account>) -> Bytes {
    let Some(account) = account else { return encoded };
    let op = Some(store::command::Op::Checked(encoded));
    store::Command { account: Some(account.clone()), op }.to_bytes()
}

fn decode(output: &Bytes) -> Result<Output, CommandError> {
    if output.first() == Some(&etcd_types::VERSION) {
        store::Output::from_bytes(output).map_err(CommandError::Denied)?;
    }
    Ok(Output::decode(output)?)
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
