//! What an upgraded store contains besides keys: leases, members, alarms, users and roles.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;
use raft_server_protocol::commands::Revision;
use raft_server_protocol::settings::Retention;
use rocksdb::ReadOptions;

use super::lease_table::LeaseTable;
use super::tokens::Tokens;
use crate::access::Users;
use crate::error::ReadError;
use crate::etcd_types::etcd::{AlarmMember, AlarmType};
use crate::etcd_types::follow::{Following, Part};
use crate::etcd_types::store::status::Retention::{RetainedMilliseconds, RetainedRevisions};
use crate::etcd_types::store::{Lease, Member, MemberMemory, Role, Status, User};
use crate::format::engine::Db;
use crate::format::layout::DamagedRecord;
use crate::format::record_keys;
use crate::format::record_keys::{
    ALARM, ATTACHED, FOLLOWING, LEASE, MEMBER, PART, ROLE, STATUS, TABLES, USER,
};

/// The tables in memory. They change when a command is applied, a moment before its keys can be read.
#[derive(Default, Debug)]
pub struct Tables {
    /// Changes after this revision are in the index of changes. `None` until the store is upgraded.
    pub(crate) indexed_after: Option<Revision>,
    /// The leases.
    pub leases: LeaseTable,
    /// Those of removed nodes stay.
    pub members: BTreeMap<u64, Member>,
    /// The kind and the member of each.
    pub(crate) alarms: BTreeSet<(i32, u64)>,
    /// What automatic compaction keeps, if that is set for the whole cluster.
    pub retention: Option<Retention>,
    /// The revision of the last restore or import that needs a floor.
    pub(crate) floor_due_at: Option<Revision>,
    /// The [bound](crate::MemoryBounds::work_bytes_max) that each node has announced last.
    pub work_bytes_max: BTreeMap<u64, u64>,
    /// The users and roles of etcd's API.
    pub users: Users,
    /// The simple tokens of logins.
    pub tokens: Tokens,
    /// Set from an import with `--follow` to the cut-over.
    pub following: Option<Following>,
    /// The beginning of a long step of such a store.
    pub(crate) parts: Vec<Part>,
}

impl Tables {
    /// Reads the records, except those of attached keys.
    pub(crate) fn load(db: &Db) -> Result<Self, ReadError> {
        let mut tables = Self::default();
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(TABLES[1]);
        let mut records = db.raw_iterator_opt(options);
        records.seek(TABLES[0]);
        let attached = record_keys::table(ATTACHED, &[]);
        while let Some((key, value)) = records.item() {
            if key.starts_with(&attached) {
                records.seek(record_keys::table(ATTACHED + 1, &[]));
            } else {
                tables.add_record(key, value)?;
                records.next();
            }
        }
        records.status().map_err(|source| ReadError::io("reading the tables", source))?;
        tables.users.compute_rights();
        Ok(tables)
    }

    /// Decodes a record and adds it.
    pub(crate) fn add_record(&mut self, key: &[u8], value: &[u8]) -> Result<(), DamagedRecord> {
        let damaged = DamagedRecord { family: "default", bytes: value.len() };
        match key.strip_prefix(TABLES[0]).and_then(<[u8]>::first).copied() {
            Some(ATTACHED) => {}
            Some(ALARM) => {
                let alarm: AlarmMember = decode(value)?;
                self.alarms.insert((alarm.alarm, alarm.member_id));
            }
            Some(FOLLOWING) => self.following = Some(decode(value)?),
            Some(PART) => self.parts.push(decode(value)?),
            Some(LEASE) => self.leases.insert(decode::<Lease>(value)?),
            Some(MEMBER) => {
                let member: Member = decode(value)?;
                self.members.insert(member.node, member);
            }
            Some(ROLE) => {
                let role: Role = decode(value)?;
                self.users.roles.insert(role.name.clone(), role);
            }
            Some(STATUS) => {
                let status: Status = decode(value)?;
                self.indexed_after = Some(Revision(status.indexed_after));
                self.users.is_enabled = status.is_auth_enabled;
                self.users.revision = status.auth_revision;
                self.floor_due_at = status.floor_due_at.map(Revision);
                self.work_bytes_max =
                    status.memory.iter().map(|it| (it.node, it.work_bytes_max)).collect();
                self.retention = status.retention.map(|retention| match retention {
                    RetainedMilliseconds(time) => Retention::Period(Duration::from_millis(time)),
                    RetainedRevisions(revisions) => Retention::Revisions(revisions),
                });
            }
            Some(USER) => {
                let user: User = decode(value)?;
                self.users.users.insert(user.name.clone(), user);
            }
            Some(_) | None => return Err(damaged),
        }
        Ok(())
    }

    pub(crate) fn status(&self) -> Status {
        let announcement = |(&node, &work_bytes_max)| MemberMemory { node, work_bytes_max };
        Status {
            indexed_after: self.indexed_after.unwrap_or_default().get(),
            is_auth_enabled: self.users.is_enabled,
            auth_revision: self.users.revision,
            floor_due_at: self.floor_due_at.map(Revision::get),
            memory: self.work_bytes_max.iter().map(announcement).collect(),
            retention: self.retention.map(|retention| match retention {
                Retention::Period(time) => {
                    RetainedMilliseconds(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
                }
                Retention::Revisions(revisions) => RetainedRevisions(revisions),
            }),
        }
    }

    /// Whether the corruption check has named a member. For 0: whether it has found no majority.
    pub fn differs(&self, node: u64) -> bool {
        self.members.get(&node).is_some_and(|member| member.differs)
    }

    /// All for which [`differs`](Self::differs) holds. Their alarms refuse no command when it is applied.
    pub fn differing(&self) -> impl Iterator<Item = u64> {
        self.members.values().filter(|member| member.differs).map(|member| member.node)
    }

    /// The other active alarms.
    pub fn alarms(&self) -> impl Iterator<Item = AlarmMember> {
        self.alarms.iter().map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
    }

    /// Whether an alarm of this kind is raised.
    pub fn has_alarm(&self, kind: AlarmType) -> bool {
        self.alarms().any(|alarm| alarm.alarm() == kind)
    }
}

/// Decodes the value of a record of the default column family.
pub(crate) fn decode<M: Message + Default>(value: &[u8]) -> Result<M, DamagedRecord> {
    M::decode(value).map_err(|_| DamagedRecord { family: "default", bytes: value.len() })
}
