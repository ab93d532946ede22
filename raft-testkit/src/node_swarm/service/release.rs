//! One release of the user's program: the function that opens its state machine.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{ApplyError, StateMachine, StorageFailure};
use raft_core::{Identity, LogIndex};
use raft_server_node::typed::{Context, Managed, Topic, Versioned};
use raft_server_node::{BoxError, Node, NodeBuilder};

use super::ledger::Work;
use super::types::Types;
use crate::machine_disks::MachineDisks;
use crate::simulation::{Host, Port};

pub(super) type Open<M> = Arc<dyn Fn(&Path) -> Result<M, BoxError> + Send + Sync>;

/// An [`Open`] without its type.
pub(super) trait Release: Send + Sync {
    fn is_on_disk(&self) -> bool;

    fn types(&self) -> Types;

    fn open(&self, directory: &Path) -> Result<Box<dyn Upgradable>, BoxError>;

    /// A node with this state machine, and the directory of that.
    fn node(&self, place: &Place<'_>) -> Result<(NodeBuilder, PathBuf), StorageFailure>;
}

/// A [`Versioned`] without its type.
pub(super) trait Upgradable: StateMachine {
    fn start(&mut self) -> Result<LogIndex, StorageFailure>;

    /// `last` is the context of the entry before, and afterwards that of this one.
    fn perform(&mut self, work: Work<'_>, last: &mut Option<Context>) -> Result<Bytes, ApplyError>;

    fn next_deadline(&mut self) -> Result<Option<Duration>, StorageFailure>;

    /// The topic by which a node wakes the followers of this query now.
    fn topic(&self, query: &[u8]) -> Option<Topic>;
}

/// Where a process starts.
pub(super) struct Place<'a> {
    pub(super) identity: Identity,
    pub(super) host: Host,
    pub(super) disks: &'a MachineDisks<Identity>,
    /// For the library's record of sessions, which syncs by itself.
    pub(super) directory: PathBuf,
    pub(super) upgrades_on_command: bool,
}

impl<M: Versioned> Release for Open<M> {
    fn is_on_disk(&self) -> bool {
        M::IS_ON_DISK
    }

    fn types(&self) -> Types {
        Types::in_json::<M::Requests>()
    }

    fn open(&self, directory: &Path) -> Result<Box<dyn Upgradable>, BoxError> {
        Ok(Box::new(self(directory)?))
    }

    fn node(&self, place: &Place<'_>) -> Result<(NodeBuilder, PathBuf), StorageFailure> {
        let mut used = place.directory.clone();
        if !M::IS_ON_DISK {
            return Ok((place.node(self(&used)?), used));
        }
        let machine = place.disks.open(place.identity, |directory| {
            used = directory.into();
            self(directory)
        })?;
        Ok((place.node(machine), used))
    }
}

impl Place<'_> {
    fn node(&self, machine: impl Versioned) -> NodeBuilder {
        let managed = Managed::new(Port::new(&self.host, Some(machine))).directory(&self.directory);
        Node::builder().managed(managed.upgrade_on_command(self.upgrades_on_command))
    }
}

impl<M: Versioned> Upgradable for M {
    fn start(&mut self) -> Result<LogIndex, StorageFailure> {
        self.open_managed()
    }

    fn perform(&mut self, work: Work<'_>, last: &mut Option<Context>) -> Result<Bytes, ApplyError> {
        let has_context = has_context(self);
        let context = work.context_after(last.as_ref());
        let context = last.insert(context);
        match (work.command, work.context) {
            (Some(command), _) if has_context => self.apply_in(context, command),
            (Some(command), _) => self.apply(work.id, command),
            (None, Some(_)) => self.fire_timers(context).map(|()| Bytes::new()),
            (None, None) => self.upgrade(work.id).map(|()| Bytes::new()),
        }
    }

    fn next_deadline(&mut self) -> Result<Option<Duration>, StorageFailure> {
        if has_context(self) { self.earliest_deadline() } else { Ok(None) }
    }

    fn topic(&self, query: &[u8]) -> Option<Topic> {
        (has_context(self) && self.version() == M::VERSION_MAX).then(|| M::topic_of(query))?
    }
}

fn has_context<M: Versioned>(machine: &M) -> bool {
    M::CONTEXT_SINCE.is_some_and(|since| since <= machine.version())
}
