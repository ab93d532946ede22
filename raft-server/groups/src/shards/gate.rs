//! Which snapshots a shard sends and installs.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::StorageFailure;
use raft_core::{GroupId, LogId, LogIndex, Node};
use raft_server_node::hosted::{Admission, SnapshotGate};

use super::format::{Fact, Header, Record, read_header};
use super::local::Local;
use super::shard::{Change, Shard};
use super::table::Table;

/// The offers whose descriptions are kept until their transfers end. Others are sent again.
const OFFERS_MAX: usize = 4;

pub(super) struct Gate {
    pub(super) local: Arc<Local>,
    pub(super) group: GroupId,
}

impl Gate {
    /// Judges a snapshot by its first bytes, which saves the transfer of a snapshot that has to wait.
    pub(super) fn on_offer(
        &self,
        last: LogId,
        beginning: &[u8],
        version_max: u32,
    ) -> Result<(), StorageFailure> {
        let Header { state_version, shard } = read_header(&mut Bytes::copy_from_slice(beginning))?;
        if state_version > version_max {
            return Err(StorageFailure::of(format!(
                "its data has version {state_version}, and this host reads up to {version_max}: upgrade it"
            )));
        }
        let mut table = self.local.table();
        table.learn(&Fact::of(&shard));
        // A refusal removes the snapshot, to which the log may be reset already.
        if !table.incoming.contains_key(&(self.group, last.index)) {
            self.check_offer(&table, &shard)?;
        }
        table.members.entry(self.group).and_modify(|member| {
            member.offered.insert(0, (last, shard));
            member.offered.truncate(OFFERS_MAX);
        });
        Ok(())
    }

    /// A restore does not ask for the proof again: a restart forgets it, and the log is reset by then.
    fn check_offer(&self, table: &Table, shard: &Shard) -> Result<(), StorageFailure> {
        if let Some(new) = table.restoring(&shard.keys) {
            return Err(StorageFailure::of(format!("this host restores its keys as shard {new}")));
        }
        let unproven = self.check(table, shard)?.filter(|&it| !table.may_replace(it, shard));
        unproven.map_or(Ok(()), |source| {
            Err(StorageFailure::of(format!(
                "it has the keys of the frozen shard {source} on this host: it waits for the proof of that shard's merge, or until that shard is destroyed"
            )))
        })
    }

    /// Returns the frozen source that a snapshot with this description replaces, or why it cannot be installed now.
    pub(super) fn check(
        &self,
        table: &Table,
        shard: &Shard,
    ) -> Result<Option<GroupId>, StorageFailure> {
        let own = table.members.get(&self.group).map(|member| &member.record);
        // The node of an empty member has no identity yet, and would follow any leader.
        let own = own.filter(|Record { shard: own, .. }| {
            let is_other_history = own.history.zip(shard.history).is_some_and(|it| it.0 != it.1);
            shard.group == self.group && shard.keys.start == own.keys.start && !is_other_history
        });
        let own = own.ok_or_else(|| StorageFailure::of("it is a snapshot of another shard"))?;
        // The log after it might have a merge whose source this host never had.
        let is_seated = shard.incarnation(self.local.node()) == Some(own.incarnation);
        if shard.version < own.created_at || shard.merging().is_some() && !is_seated {
            return Err(StorageFailure::of(
                "it is older than this member, which waits for a later snapshot",
            ));
        }
        table.room_for(shard).map_err(|other| {
            StorageFailure::of(format!("its keys {:?} overlap shard {other} on this host: it waits until that shard is removed", shard.keys))
        })
    }
}

impl SnapshotGate for Gate {
    fn on_recovered(&self) {
        self.local.table().end_installs(self.group, LogIndex(u64::MAX));
    }

    fn committed(&self) -> Option<LogId> {
        self.local.table().members.get(&self.group)?.committed_split
    }

    fn admit(&self, last: LogId, core: &Node) -> Admission {
        if last.index <= core.applied_index() {
            // The core only responds.
            return Admission::Install;
        }
        let mut table = self.local.table();
        let offers = table.members.get_mut(&self.group).map(|member| &mut member.offered);
        let offer = offers.and_then(|all| all.extract_if(.., |offer| offer.0 == last).last());
        let Some((_, shard)) = offer.filter(|(_, shard)| self.check_offer(&table, shard).is_ok())
        else {
            return Admission::Wait;
        };
        // The quorum that has committed a split has the only copies of the child's data, until the child has its own.
        let split = shard.since;
        let has_split = core.term_at(split.index) == Some(split.term);
        if matches!(shard.change, Some(Change::Splitting(_)))
            && has_split
            && core.applied_index() < split.index
        {
            return Admission::Commit(split);
        }
        table.incoming.insert((self.group, last.index), shard.keys);
        Admission::Install
    }

    fn on_discarded(&self, last: LogId) {
        self.local.table().incoming.remove(&(self.group, last.index));
    }

    fn is_outdated(&self, last: LogId) -> bool {
        self.local.table().shard(self.group).is_some_and(|shard| last.index < shard.version)
    }
}
