//! The data of a shard in memory, in one version or in two.

use std::mem;

use raft_core::ports::StorageFailure;
use raft_server_node::typed::{InMemory, TypedMachine, Upgrade, Versioned};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The data of one shard in a [`MemoryEngine`](super::MemoryEngine). The default has no data. Requests and results are
/// [encoded](raft_server_node::typed::encode). [`TypedMachine::apply_membership`] is not called.
pub trait MemoryShard: TypedMachine + Default + Serialize + DeserializeOwned {
    /// Removes and returns the data of the keys from `at` on.
    #[must_use]
    fn split_off(&mut self, at: &[u8]) -> Self;

    /// Adds the data of the next shard.
    fn append(&mut self, next: Self);
}

/// What a [`MemoryEngine`](super::MemoryEngine) holds: a [`MemoryShard`], or for a rolling upgrade an [`Upgrade`] of two. Only
/// the library implements it and calls it.
pub trait MemoryState: 'static {
    /// The state machine of one shard.
    type Machine: Versioned;

    /// A shard without data, of this version if the program has it, and otherwise of its earliest version.
    fn empty(version: u32) -> Self::Machine;

    /// As [`MemoryShard::split_off`].
    fn split_machine(machine: &mut Self::Machine, at: &[u8]) -> Self::Machine;

    /// As [`MemoryShard::append`].
    ///
    /// # Errors
    /// When the two have different versions.
    fn append_machine(
        machine: &mut Self::Machine,
        next: Self::Machine,
    ) -> Result<(), StorageFailure>;
}

impl<M: MemoryShard> MemoryState for M {
    type Machine = InMemory<M>;

    fn empty(_: u32) -> InMemory<M> {
        InMemory::default()
    }

    fn split_machine(machine: &mut InMemory<M>, at: &[u8]) -> InMemory<M> {
        InMemory(machine.0.split_off(at))
    }

    fn append_machine(machine: &mut InMemory<M>, next: InMemory<M>) -> Result<(), StorageFailure> {
        machine.0.append(next.0);
        Ok(())
    }
}

impl<Old: MemoryShard, New: MemoryShard + From<Old>> MemoryState for Upgrade<Old, New> {
    type Machine = Self;

    fn empty(version: u32) -> Self {
        if version == New::STATE_VERSION {
            Self::switched(New::default())
        } else {
            Self::new(Old::default())
        }
    }

    fn split_machine(machine: &mut Self, at: &[u8]) -> Self {
        match machine.states() {
            (_, Some(new)) => Self::switched(new.split_off(at)),
            (old, None) => Self::new(old.map(|it| it.split_off(at)).unwrap_or_default()),
        }
    }

    fn append_machine(machine: &mut Self, mut next: Self) -> Result<(), StorageFailure> {
        match (machine.states(), next.states()) {
            ((Some(own), _), (Some(next), _)) => own.append(mem::take(next)),
            ((_, Some(own)), (_, Some(next))) => own.append(mem::take(next)),
            _ => return Err(StorageFailure::of("shards of different versions cannot be merged")),
        }
        Ok(())
    }
}
