//! Typed state machines as the library manages them, with one version or with two.

use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateCheck, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, Membership};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::in_memory::{InMemory, split_version, state_in, version_check};
use super::machine::TypedMachine;
use super::requests::{RequestTypes, execute_encoded};
use crate::encoding::{EncodingError, decode};
use crate::managed::context::{Context, Topic, check_unmanaged};

const MIGRATED: &str = "a migration that panics stops the node";

/// What [`Managed`](super::Managed) needs of a state machine. [`InMemory`], [`OnDisk`](super::OnDisk) and [`Upgrade`] have it.
pub trait Versioned: StateMachine {
    /// The types of the latest version.
    type Requests: RequestTypes;
    /// The latest version that this program contains.
    const VERSION_MAX: u32;
    /// Whether the state outlives the process.
    const IS_ON_DISK: bool = false;
    /// The first version that has a [`Context`]. It gets [`apply_in`](Self::apply_in) instead of `apply`.
    const CONTEXT_SINCE: Option<u32> = None;

    /// The version that executes commands now.
    fn version(&self) -> u32 {
        Self::VERSION_MAX
    }

    /// Checks that this version can execute a command.
    ///
    /// # Errors
    /// The command is refused before it reaches the log.
    fn check(_version: u32, command: &[u8]) -> Result<(), EncodingError> {
        decode::<<Self::Requests as RequestTypes>::Command>(command).map(drop)
    }

    /// Migrates the state to the next version, as the effect of this entry.
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    fn upgrade(&mut self, _id: LogId) -> Result<(), ApplyError> {
        Ok(())
    }

    /// As [`StateMachine::applied`], for a caller that passes a context. Other callers cannot run a machine that needs one.
    ///
    /// # Errors
    /// The node does not start.
    fn open_managed(&mut self) -> Result<LogIndex, StorageFailure> {
        self.applied()
    }

    /// As [`StateMachine::apply`], in a version with a context.
    ///
    /// # Errors
    /// As `apply`.
    fn apply_in(&mut self, context: &mut Context, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.apply(context.id(), command)
    }

    /// As [`TypedMachine::next_timer`], in a version with a context.
    ///
    /// # Errors
    /// The node stops.
    fn earliest_deadline(&mut self) -> Result<Option<Duration>, StorageFailure> {
        Ok(None)
    }

    /// As [`TypedMachine::on_timers`].
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    fn fire_timers(&mut self, _context: &mut Context) -> Result<(), ApplyError> {
        Ok(())
    }

    /// As [`TypedMachine::topic`], for an encoded query of the latest version.
    #[must_use]
    fn topic_of(_query: &[u8]) -> Option<Topic> {
        None
    }

    /// A [quick copy](TypedMachine::quick_copy) of the state, whose digest another thread computes. The default is `None`.
    fn quick_copy(&self) -> Option<Box<dyn StateMachine>> {
        None
    }
}

impl<M: TypedMachine + Serialize + DeserializeOwned> Versioned for InMemory<M> {
    type Requests = M;
    const VERSION_MAX: u32 = M::STATE_VERSION;
    const CONTEXT_SINCE: Option<u32> = if M::HAS_CONTEXT { Some(M::STATE_VERSION) } else { None };

    fn open_managed(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply_in(&mut self, context: &mut Context, command: &Bytes) -> Result<Bytes, ApplyError> {
        execute_encoded(command, |command| Ok(self.0.execute_in(context, command)))
    }

    fn earliest_deadline(&mut self) -> Result<Option<Duration>, StorageFailure> {
        Ok(self.0.next_timer())
    }

    fn fire_timers(&mut self, context: &mut Context) -> Result<(), ApplyError> {
        self.0.on_timers(context);
        Ok(())
    }

    fn topic_of(query: &[u8]) -> Option<Topic> {
        M::topic(&decode(query).ok()?)
    }

    fn quick_copy(&self) -> Option<Box<dyn StateMachine>> {
        Some(Box::new(Self(self.0.quick_copy()?)))
    }
}

/// Two versions of a state machine in memory, for a rolling upgrade of a [`Managed`](super::Managed) one.
///
/// It executes, answers and captures exactly as `InMemory<Old>`, until the cluster switches. At that entry every member
/// calls `New::from`, which must be deterministic. `New` has the next [`STATE_VERSION`](TypedMachine::STATE_VERSION), and its
/// four request types are those of `Old`, or have further variants at their ends.
#[derive(Debug)]
pub struct Upgrade<Old, New> {
    old: Option<InMemory<Old>>,
    new: Option<InMemory<New>>,
}

impl<Old, New> Upgrade<Old, New>
where
    Old: TypedMachine + Serialize + DeserializeOwned,
    New: TypedMachine + Serialize + DeserializeOwned + From<Old>,
{
    /// `initial` is the state that the earlier program passes to [`InMemory`].
    pub const fn new(initial: Old) -> Self {
        const {
            assert!(
                New::STATE_VERSION == Old::STATE_VERSION + 1,
                "set `STATE_VERSION` of the new state machine to that of the old one plus 1"
            );
            assert!(
                New::HAS_CONTEXT || !Old::HAS_CONTEXT,
                "the new state machine needs `HAS_CONTEXT` too"
            );
        }
        Self { old: Some(InMemory(initial)), new: None }
    }

    /// A state after the switch.
    pub const fn switched(state: New) -> Self {
        Self { old: None, new: Some(InMemory(state)) }
    }

    /// The state before the switch, or the state after it.
    pub fn states(&mut self) -> (Option<&mut Old>, Option<&mut New>) {
        (self.old.as_mut().map(|it| &mut it.0), self.new.as_mut().map(|it| &mut it.0))
    }

    fn current(&mut self) -> &mut dyn StateMachine {
        match &mut self.old {
            Some(old) => old,
            None => self.new.as_mut().expect(MIGRATED),
        }
    }

    const fn switched_state(&mut self) -> &mut InMemory<New> {
        self.new.as_mut().expect(MIGRATED)
    }
}

impl<Old, New> Versioned for Upgrade<Old, New>
where
    Old: TypedMachine + Serialize + DeserializeOwned,
    New: TypedMachine + Serialize + DeserializeOwned + From<Old>,
{
    type Requests = New;
    const VERSION_MAX: u32 = New::STATE_VERSION;
    const CONTEXT_SINCE: Option<u32> = if Old::HAS_CONTEXT {
        InMemory::<Old>::CONTEXT_SINCE
    } else {
        InMemory::<New>::CONTEXT_SINCE
    };

    fn open_managed(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply_in(&mut self, context: &mut Context, command: &Bytes) -> Result<Bytes, ApplyError> {
        match &mut self.old {
            Some(old) => old.apply_in(context, command),
            None => self.switched_state().apply_in(context, command),
        }
    }

    fn earliest_deadline(&mut self) -> Result<Option<Duration>, StorageFailure> {
        match &mut self.old {
            Some(old) => old.earliest_deadline(),
            None => self.switched_state().earliest_deadline(),
        }
    }

    fn fire_timers(&mut self, context: &mut Context) -> Result<(), ApplyError> {
        match &mut self.old {
            Some(old) => old.fire_timers(context),
            None => self.switched_state().fire_timers(context),
        }
    }

    fn topic_of(query: &[u8]) -> Option<Topic> {
        InMemory::<New>::topic_of(query)
    }

    fn version(&self) -> u32 {
        if self.old.is_some() { Old::STATE_VERSION } else { New::STATE_VERSION }
    }

    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError> {
        decode::<New::Command>(command)?;
        let is_known = version == New::STATE_VERSION || decode::<Old::Command>(command).is_ok();
        is_known.then_some(()).ok_or_else(|| EncodingError::needs_upgrade(version))
    }

    fn upgrade(&mut self, _id: LogId) -> Result<(), ApplyError> {
        self.new = self.new.take().or_else(|| Some(InMemory(self.old.take()?.0.into())));
        Ok(())
    }

    fn quick_copy(&self) -> Option<Box<dyn StateMachine>> {
        match &self.old {
            Some(old) => old.quick_copy(),
            None => self.new.as_ref()?.quick_copy(),
        }
    }
}

impl<Old, New> StateMachine for Upgrade<Old, New>
where
    Old: TypedMachine + Serialize + DeserializeOwned,
    New: TypedMachine + Serialize + DeserializeOwned + From<Old>,
{
    raft_core::without! { replays_to staged_bytes defer_digests }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        check_unmanaged(New::HAS_CONTEXT).map(|()| LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.current().apply(id, command)
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.current().apply_membership(id, membership)
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        if self.old.is_some() && decode::<Old::Query>(query).is_err() {
            return Err(StorageFailure::of(EncodingError::needs_upgrade(Old::STATE_VERSION)).into());
        }
        self.current().query(query)
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.current().state_digest()
    }

    fn initial_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.current().initial_digest()
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.current().capture()
    }

    fn state_check(&self) -> Option<StateCheck> {
        Some(version_check::<New>())
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let captured = source.read_to_end(usize::MAX)?;
        (self.old, self.new) = if split_version::<New>(&captured)?.0 == New::STATE_VERSION {
            (None, Some(InMemory(state_in(&captured)?)))
        } else {
            (Some(InMemory(state_in(&captured)?)), None)
        };
        Ok(())
    }
}
