//! Changes the tables of members, alarms and users, in memory and in their records.

use bytes::Bytes;
use raft_core::LogId;
use raft_server_protocol::commands::Rules;
use raft_server_protocol::settings::Retention;
use tokio::time::Instant;

use crate::access::Users;
use crate::apply::store::Store;
use crate::error::{CallError, ReadError};
use crate::etcd_types::Error;
use crate::etcd_types::etcd::alarm_request::AlarmAction;
use crate::etcd_types::etcd::{AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use crate::etcd_types::store::auth_change::Change;
use crate::etcd_types::store::{Login, Member, MemberMemory, Status};
use crate::format::record_keys;
use crate::format::record_keys::{MEMBER, ROLE, STATUS, USER};
use crate::maintenance::counter::CHANGES_PER_TALLY;

impl Store {
    /// Begins the index of changes.
    pub(crate) fn upgrade(&mut self) {
        // The counted index is due.
        self.unreported.changes = CHANGES_PER_TALLY;
        let mut tables = self.database.tables_mut();
        tables.indexed_after = Some(self.state.revision);
        self.staged.index_changes();
        self.staged.set_record(record_keys::table(STATUS, &[]), Some(&tables.status()));
    }

    /// Sets what automatic compaction keeps.
    pub(crate) fn retain(&mut self, retention: Option<Retention>) {
        let mut tables = self.database.tables_mut();
        tables.retention = retention;
        self.staged.set_record(record_keys::table(STATUS, &[]), Some(&tables.status()));
    }

    /// Records the bound of a member.
    pub(crate) fn announce(&mut self, MemberMemory { node, work_bytes_max }: MemberMemory) {
        let mut tables = self.database.tables_mut();
        tables.work_bytes_max.insert(node, work_bytes_max);
        self.staged.set_record(record_keys::table(STATUS, &[]), Some(&tables.status()));
    }

    /// Notes durably that the first leader has to skip to the floor. It upgrades the store.
    pub(crate) fn await_floor(&mut self) -> Result<(), ReadError> {
        if !self.staged.indexes_changes() {
            self.upgrade();
        }
        let mut tables = self.database.tables_mut();
        tables.floor_due_at = Some(self.state.revision);
        self.staged.set_record(record_keys::table(STATUS, &[]), Some(&tables.status()));
        drop(tables);
        self.write_for_reads()?;
        self.database.flush()
    }

    pub(super) fn publish(&mut self, member: Member) {
        let differs = self.database.tables().differs(member.node);
        self.set_member(Member { differs, ..member });
    }

    /// It is durable at once: after a crash without a quorum, the node may not know that the entry is committed.
    pub(super) fn name_as_differing(&mut self, node: u64, id: LogId) -> Result<(), ReadError> {
        self.set_differs(node, true);
        self.state.applied = id;
        self.write_for_reads()?;
        self.database.flush()
    }

    /// For the first state of a new cluster, whose members have the same ids and other stores.
    pub(crate) fn forget_differing(&mut self) -> Result<(), ReadError> {
        let differing: Vec<_> = self.database.tables().differing().collect();
        if differing.is_empty() {
            return Ok(());
        }
        for node in differing {
            self.set_differs(node, false);
        }
        self.write_for_reads()?;
        self.database.flush()
    }

    /// Returns whether that is a change.
    fn set_differs(&mut self, node: u64, differs: bool) -> bool {
        let member = self.database.tables().members.get(&node).cloned().unwrap_or_default();
        let is_change = member.differs != differs;
        if is_change {
            self.set_member(Member { node, differs, ..member });
        }
        is_change
    }

    fn set_member(&mut self, member: Member) {
        let key = record_keys::table(MEMBER, &member.node.to_be_bytes());
        self.staged.set_record(key, Some(&member));
        self.database.tables_mut().members.insert(member.node, member);
    }

    /// Returns the alarm, unless the request is without an effect on it.
    pub(super) fn change_alarm(&mut self, request: &AlarmRequest) -> AlarmResponse {
        let alarm = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        let has_differed = (request.action(), alarm.alarm())
            == (AlarmAction::Deactivate, AlarmType::Corrupt)
            && self.set_differs(alarm.member_id, false);
        let (alarms, entry) =
            (&mut self.database.tables_mut().alarms, (alarm.alarm, alarm.member_id));
        let record = match request.action() {
            AlarmAction::Activate if alarm.alarm() != AlarmType::None => {
                alarms.insert(entry);
                Some(&alarm)
            }
            AlarmAction::Deactivate if alarms.remove(&entry) || has_differed => None,
            AlarmAction::Get | AlarmAction::Activate | AlarmAction::Deactivate => {
                return AlarmResponse::default();
            }
        };
        self.staged.set_record(record_keys::alarm(&alarm), record);
        AlarmResponse { header: None, alarms: vec![alarm] }
    }

    /// The password may have changed since it was checked.
    pub(super) fn log_in(&self, login: &Login) -> Result<(), Error> {
        let mut tables = self.database.tables_mut();
        let rights = tables.users.rights(login.account.as_ref()).map_err(|_| Error::AUTH_FAILED)?;
        rights.ok_or(Error::AUTH_NOT_ENABLED)?;
        tables.tokens.insert(login, Instant::now());
        Ok(())
    }

    pub(super) fn change_users(
        &mut self,
        mut change: Change,
        id: LogId,
        rules: &Rules,
    ) -> Result<(), CallError> {
        // A slice of the command would keep a whole message of the leader in memory.
        if let Change::GrantPermission(grant) = &mut change
            && let Some(permission) = &mut grant.perm
        {
            permission.key = Bytes::copy_from_slice(&permission.key);
            permission.range_end = Bytes::copy_from_slice(&permission.range_end);
        }
        let mut users = self.database.tables().users.clone();
        let is_counted = rules.version < Rules::V5.version || users.counts_in_etcd(&change);
        let revision = users.revision;
        let changed = users.change(change, id.index)?;
        if !is_counted {
            users.revision = revision;
        }
        self.set_users(users, (&changed.users, changed.role.as_slice()), id)
    }

    /// Puts users into force, of which those with these names and these roles have changed. It ends its command.
    ///
    /// A change of rights is durable before it is in force. The log does not suffice: after a crash without a
    /// quorum, the node may not know that the entry is committed.
    pub(super) fn set_users(
        &mut self,
        mut users: Users,
        (names, roles): (&[String], &[String]),
        id: LogId,
    ) -> Result<(), CallError> {
        let before = self.database.tables().status();
        for name in names {
            let key = record_keys::table(USER, name.as_bytes());
            self.staged.set_record(key, users.users.get(name));
        }
        for name in roles {
            let key = record_keys::table(ROLE, name.as_bytes());
            self.staged.set_record(key, users.roles.get(name));
        }
        let status =
            Status { is_auth_enabled: users.is_enabled, auth_revision: users.revision, ..before };
        self.staged.set_record(record_keys::table(STATUS, &[]), Some(&status));
        if before.is_auth_enabled || users.is_enabled {
            self.state.applied = id;
            self.write_for_reads()?;
            self.database.flush()?;
        }
        let mut tables = self.database.tables_mut();
        std::mem::swap(&mut tables.users, &mut users);
        if !tables.users.is_enabled {
            tables.tokens.clear();
        }
        Ok(())
    }
}
