//! The logic of a state machine, in its own types.

use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, StateDigest};
use raft_core::{LogId, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::requests::{RequestTypes, answer_encoded, execute_encoded};
use crate::managed::context::{Context, Topic};

/// A state machine with typed commands and queries. The rules of
/// [`StateMachine`](raft_core::ports::StateMachine) apply: above all it is deterministic.
///
/// [`InMemory`](super::InMemory) does the rest for a state that fits into memory. For a machine with storage of
/// its own see [`DiskMachine`](super::DiskMachine).
pub trait TypedMachine: Sized + Send + 'static {
    /// What changes the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command, also a negative one.
    type Output: Serialize + DeserializeOwned;
    /// What reads the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// The version of the state in the snapshots of `InMemory`. Raise it when the fields of the state change,
    /// and implement [`migrate`](Self::migrate). A node refuses snapshots of a higher version.
    const STATE_VERSION: u32 = 1;

    /// Whether [`execute`](Self::execute) and [`answer`](Self::answer) always return within microseconds. `InMemory` then
    /// [never blocks](raft_core::ports::StateMachine::never_blocks). A managed machine ignores this: it writes a file.
    const NEVER_BLOCKS: bool = false;

    /// Whether the machine implements [`execute_in`](Self::execute_in) instead of `execute`, and may have timers and topics.
    /// It must then be [managed](super::Managed). A running cluster gets it with a new version, by an [`Upgrade`](super::Upgrade).
    const HAS_CONTEXT: bool = false;

    /// Executes a committed command. Every machine without a [context](Self::HAS_CONTEXT) implements it.
    ///
    /// # Panics
    /// In a machine with a context.
    fn execute(&mut self, _command: Self::Command) -> Self::Output {
        const { assert!(Self::HAS_CONTEXT, "implement `execute`, or set `HAS_CONTEXT = true`") };
        panic!("this state machine has a context: call `execute_in`")
    }

    /// Executes a committed command, with its time, date, index and caller.
    fn execute_in(&mut self, _context: &mut Context, command: Self::Command) -> Self::Output {
        const { assert!(!Self::HAS_CONTEXT, "a machine with `HAS_CONTEXT` implements `execute_in`") };
        self.execute(command)
    }

    /// The earliest deadline in the state, as [`Timers::next`](super::Timers::next) returns it. Once the time has reached it,
    /// [`on_timers`](Self::on_timers) is called. The default is none.
    fn next_timer(&self) -> Option<Duration> {
        None
    }

    /// Removes the timers that are due, and does their work. Every member gets this call at the same entry.
    fn on_timers(&mut self, _context: &mut Context) {}

    /// The topic of a query. Its [followers](super::TypedHandle::follow) then query again only after a command or a timer
    /// that has [notified](Context::notify) this topic. With `None`, the default, they do so after every command.
    #[must_use]
    fn topic(_query: &Self::Query) -> Option<Topic> {
        None
    }

    /// Applies a [committed membership](raft_core::ports::StateMachine::apply_membership), without its record. The default
    /// ignores it.
    fn apply_membership(&mut self, _id: LogId, _membership: &Membership) {}

    /// Answers a query.
    fn answer(&self, query: Self::Query) -> Self::Answer;

    /// A digest of the state, which members compare
    /// ([`StateMachine::state_digest`](raft_core::ports::StateMachine::state_digest)). With `None`, the default,
    /// [`InMemory`](super::InMemory) hashes all that serde serializes, and ignores the order within maps and sets. Implement it for a
    /// state that is too large for that, or that serializes a hash map as a `Vec`.
    fn state_digest(&self) -> Option<StateDigest> {
        None
    }

    /// A copy of the state that later commands do not change, if that takes no time, as with a persistent map:
    /// `Some(self.clone())`. Another thread then encodes the copy for a snapshot or a backup, while commands go on. A
    /// [managed](super::Managed) machine also computes its digests from such copies. The default is `None`.
    fn quick_copy(&self) -> Option<Self> {
        None
    }

    /// The state in a snapshot of an earlier version: [`decode`](super::decode) the earlier type, and convert it.
    #[must_use]
    fn migrate(version: u32, state: &[u8]) -> Option<Self> {
        let _ = (version, state);
        None
    }

    /// Decodes a command, executes it, and encodes its output. An output that cannot be encoded is empty, and
    /// its caller gets an error: the command has taken effect, so that the node must continue.
    ///
    /// # Errors
    /// [`ApplyError::Unsupported`] when the command cannot be decoded.
    fn execute_encoded(&mut self, command: &[u8]) -> Result<Bytes, ApplyError> {
        execute_encoded(command, |command| Ok(self.execute(command)))
    }

    /// Decodes a query, answers it, and encodes the answer.
    ///
    /// # Errors
    /// When the query cannot be decoded, or the answer cannot be encoded.
    fn answer_encoded(&self, query: &[u8]) -> Result<Bytes, QueryError> {
        answer_encoded(query, |query| Ok(self.answer(query)))
    }
}

impl<M: TypedMachine> RequestTypes for M {
    type Command = M::Command;
    type Output = M::Output;
    type Query = M::Query;
    type Answer = M::Answer;
}
