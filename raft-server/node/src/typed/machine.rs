//! The logic of a state machine, in its own types.

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, StateDigest};
use raft_core::{LogId, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::requests::{RequestTypes, answer_encoded, execute_encoded};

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

    /// Executes a committed command.
    fn execute(&mut self, command: Self::Command) -> Self::Output;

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
