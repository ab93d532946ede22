//! Shards with sessions and rolling upgrades.

use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_server_node::hosted::ManagedView;
use raft_server_node::typed::EncodingError;

use super::engine::ShardEngine;
use super::format::{Request, decode};

/// An engine for [`Shards::open_managed`](super::Shards::open_managed). A [`MemoryEngine`](super::MemoryEngine) is one.
///
/// Each shard has its own version, which [`ShardMachine::state_version`](super::ShardMachine::state_version) returns and
/// [`upgrade`](super::ShardMachine::upgrade) raises. The child of a split has the version of its parent. A version must decode
/// and execute every command of the version before it.
pub trait ManagedEngine: ShardEngine {
    /// The latest version that this program contains.
    const VERSION_MAX: u32;

    /// Checks that this version can execute a command.
    ///
    /// # Errors
    /// The command is refused before it reaches the log.
    fn check(version: u32, command: &[u8]) -> Result<(), EncodingError>;

    /// What a shard of this version [captures](super::ShardMachine::capture) if it has no data. A
    /// [dropped](super::Shards::drop_shard) shard is restored to it.
    ///
    /// # Errors
    /// The shard stops on this host.
    fn capture_empty(version: u32) -> Result<Box<dyn SnapshotSource>, StorageFailure>;
}

/// When a managed shard switches to a later version. Once one shard has switched, its hosts cannot be rolled back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Upgrades {
    /// As soon as all its members contain that version.
    Automatic,
    /// When [`Shards::upgrade`](super::Shards::upgrade) is called at its leader.
    OnCommand,
}

/// What the shards of a host need of a [`ManagedEngine`] beside its object.
#[derive(Clone, Copy)]
pub(super) struct Management {
    pub(super) version_max: u32,
    pub(super) capture_empty: fn(u32) -> Result<Box<dyn SnapshotSource>, StorageFailure>,
    check: fn(u32, &[u8]) -> Result<(), EncodingError>,
    upgrades: Upgrades,
}

impl Management {
    pub(super) fn of<E: ManagedEngine>(upgrades: Upgrades) -> Self {
        let check = |version, request: &[u8]| match decode(request) {
            Ok((Request::Data(_), command)) => E::check(version, command),
            Ok((Request::Step(_), _)) | Err(_) => Ok(()),
        };
        Self { version_max: E::VERSION_MAX, capture_empty: E::capture_empty, check, upgrades }
    }

    pub(super) fn view(&self) -> ManagedView {
        ManagedView::new(self.version_max, self.check, self.upgrades == Upgrades::OnCommand)
    }
}

pub(super) fn not_managed() -> StorageFailure {
    StorageFailure::of("the shard has sessions: open the shards with `Shards::open_managed`")
}
