//! The handle of the shards of a host.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Weak};

use raft_core::{FollowerProposals, FollowerReads, GroupId, LogId, Membership};

use super::engine::ShardEngine;
use super::error::ShardError;
use super::format::{Record, ShardNote, Stage};
use super::keys::{BOUNDARY_BYTES_MAX, KeyRange};
use super::local::Local;
use super::machine::Machine;
use super::managed::{ManagedEngine, Management, Upgrades};
use super::shard::Shard;
use super::table::Table;
use super::{members, task};
use crate::connections::ShardPort;
use crate::error::GroupError;
use crate::host::{GroupHost, Recovery};

/// The groups of a host that own ranges of keys. All shards of a cluster divide one key space.
///
/// The host creates and removes their members by itself, as splits, merges and memberships require. Clones refer to the
/// same shards, and keep the host running.
#[derive(Clone)]
pub struct Shards {
    host: GroupHost,
    pub(super) local: Arc<Local>,
}

/// Starting.
impl Shards {
    /// Reads the shards in an engine. Call it once at each start of each host, before [`GroupHost::recover`], which then
    /// leaves the shards out. [`recover`](Self::recover) starts them.
    ///
    /// # Errors
    /// When the shards are open already, followers do not forward requests, or the engine fails or belongs to another log.
    pub async fn open(host: &GroupHost, engine: impl ShardEngine) -> Result<Self, ShardError> {
        Self::open_with(host, Box::new(engine), None).await
    }

    /// As [`open`](Self::open), for shards with [sessions](Self::open_session) and rolling upgrades, which can be
    /// [dropped](Self::drop_shard). Hosts adopt it one by one. A shard has these features once all its members run with it,
    /// and from then on they must.
    ///
    /// # Errors
    /// Those of `open`.
    pub async fn open_managed<E: ManagedEngine>(
        host: &GroupHost,
        engine: E,
        upgrades: Upgrades,
    ) -> Result<Self, ShardError> {
        Self::open_with(host, Box::new(engine), Some(Management::of::<E>(upgrades))).await
    }

    async fn open_with(
        host: &GroupHost,
        engine: Box<dyn ShardEngine>,
        management: Option<Management>,
    ) -> Result<Self, ShardError> {
        let parts = host.parts();
        let followers = (parts.settings.follower_proposals, parts.settings.follower_reads);
        if followers != (FollowerProposals::Forward, FollowerReads::ReadIndex) {
            return Err(ShardError::Invalid(
                "shards need the settings follower_proposals and follower_reads: turn them on"
                    .to_owned(),
            ));
        }
        let closing = parts.registry.delay_stop().ok_or(GroupError::HostStopped)?;
        let mut opened = None;
        let open = async {
            let local = Local::new(parts, engine, management);
            local.call(None, members::load).await?;
            let port = Arc::downgrade(&local);
            opened = Some(local);
            Ok::<_, ShardError>(port as Weak<dyn ShardPort>)
        };
        parts.unknown.shards.get_or_try_init(|| open).await?;
        let local = opened.ok_or_else(|| {
            ShardError::Invalid("the shards of this host are open: use `Shards::of`".to_owned())
        })?;
        parts.machine.spawn(task::run(Arc::clone(&local), closing));
        Ok(Self { host: host.clone(), local })
    }

    /// The shards of a running host, once they are open.
    #[must_use]
    pub fn of(host: &GroupHost) -> Option<Self> {
        let port: Arc<dyn Any + Send + Sync> = host.parts().unknown.shard_port()?;
        Some(Self { host: host.clone(), local: port.downcast().ok()? })
    }

    /// Starts the shards that do not run, as [`GroupHost::recover`] starts other groups.
    pub async fn recover(&self) -> Recovery {
        let stays = |group| {
            self.local.table().members.get(&group).is_some_and(|it| {
                !it.is_leaving && it.record.stage != Stage::Merged && !it.record.is_replaced()
            })
        };
        let mut recovery = self.host.recover_where(stays, Machine::opener(&self.local)).await;
        recovery.failed.retain(|&(group, _)| stays(group));
        let damaged = self.local.table().damaged.clone();
        let damaged = damaged.into_iter().filter(|&it| self.local.parts.registry.has(it));
        recovery.failed.extend(damaged.map(|group| (group, GroupError::Damaged(group))));
        recovery.failed.sort_by_key(|&(group, _)| group);
        recovery.started.iter().for_each(|&group| self.local.table().wake(group));
        recovery
    }

    /// Creates a founder of a shard for keys that no shard of the cluster has. As with
    /// [`Start::create`](crate::Start::create), an operator does so **once** at each founder, with the same arguments.
    ///
    /// # Errors
    /// When an argument is invalid, or the id or a key is in use on this host. After a failure of a store the host
    /// keeps trying.
    pub async fn create(
        &self,
        group: GroupId,
        keys: KeyRange,
        founders: Membership,
    ) -> Result<(), ShardError> {
        let (local, founders) = (Arc::clone(&self.local), founders.without_record());
        self.check_founding(group, &keys, &founders)?;
        let closing = local.parts.registry.delay_stop().ok_or(GroupError::HostStopped)?;
        {
            let mut table = local.table();
            self.check_unused(&table, group)?;
            if let Some(other) = table.claimant(&keys) {
                return Err(ShardError::Invalid(format!(
                    "the keys {keys:?} overlap shard {other}: split that shard instead"
                )));
            }
            let shard = Shard::new(group, keys, LogId::FIRST_STATE, &founders);
            table.put(Record::new(
                shard,
                founders,
                Stage::Holding,
                local.parts.identity.incarnation,
            ));
        }
        let created = self.local.parts.machine.complete(async move {
            let _closing = closing;
            members::settle(&local, group).await
        });
        created.await.ok_or(GroupError::HostStopped)?
    }

    /// Asks the listed hosts once about a shard, and joins it if it names this host. Otherwise that happens with the
    /// next message of the shard's leader to this host. A shard that names another disk of this host needs a leader.
    pub fn discover(&self, group: GroupId) {
        for host in self.local.parts.watcher.wires.listed_peers() {
            self.local.table().strangers.invite((group, host));
            self.local.send(host, &ShardNote::Ask(group, None));
        }
    }

    pub(super) fn check_founding(
        &self,
        group: GroupId,
        keys: &KeyRange,
        founders: &Membership,
    ) -> Result<(), ShardError> {
        founders.check().map_err(|error| ShardError::Invalid(error.to_string()))?;
        if founders.has_witnesses() {
            return Err(ShardError::Invalid(
                "a shard cannot have a witness: use full members".to_owned(),
            ));
        }
        if !founders.contains(self.local.node()) {
            return Err(GroupError::NotAFounder(group).into());
        }
        check_keys(keys)
    }

    pub(super) fn check_unused(&self, table: &Table, group: GroupId) -> Result<(), GroupError> {
        if self.host.is_destroyed(group) {
            return Err(GroupError::Destroyed(group));
        }
        self.local.is_vacant(table, group).then_some(()).ok_or(GroupError::Exists(group))
    }
}

impl fmt::Debug for Shards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Shards").field(&self.host).finish()
    }
}

/// Checks that a shard can have exactly these keys.
pub(super) fn check_keys(keys: &KeyRange) -> Result<(), ShardError> {
    let is_valid = keys.contains(&keys.start)
        && keys.end.iter().chain([&keys.start]).all(|it| it.len() <= BOUNDARY_BYTES_MAX);
    is_valid.then_some(()).ok_or_else(|| {
            ShardError::Invalid(format!(
                "a shard needs a start before its end, each of at most {BOUNDARY_BYTES_MAX} bytes, not {keys:?}"
            ))
        })
}
