//! Changes the tables of members, alarms and users, in memory and in their records.

use bytes::Bytes;
use raft_core::LogIndex;

use crate::apply::store::Store;
use crate::etcd_types::Error;
use crate::etcd_types::etcd::alarm_request::AlarmAction;
use crate::etcd_types::etcd::{AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use crate::etcd_types::store::auth_change::Change;
use crate::etcd_types::store::{Login, Member};
use crate::format::record_keys;
use crate::format::record_keys::{MEMBER, ROLE, STATUS, USER};
use crate::maintenance::counter::CHANGES_PER_TALLY;
use crate::tables::tokens::Tokens;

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

    pub(super) fn publish(&mut self, member: Member) {
        let key = record_keys::table(MEMBER, &member.node.to_be_bytes());
        self.staged.set_record(key, Some(&member));
        self.database.tables_mut().members.insert(member.node, member);
    }

    /// Returns the alarm, unless the request is without an effect on it.
    pub(super) fn change_alarm(&mut self, request: &AlarmRequest) -> AlarmResponse {
        let alarm = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        let (alarms, entry) =
            (&mut self.database.tables_mut().alarms, (alarm.alarm, alarm.member_id));
        let record = match request.action() {
            AlarmAction::Activate if alarm.alarm() != AlarmType::None => {
                alarms.insert(entry);
                Some(&alarm)
            }
            AlarmAction::Deactivate if alarms.remove(&entry) => None,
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
        tables.tokens.insert(login);
        Ok(())
    }

    pub(super) fn change_users(&mut self, mut change: Change, at: LogIndex) -> Result<(), Error> {
        // A slice of the command would keep a whole message of the leader in memory.
        if let Change::GrantPermission(grant) = &mut change
            && let Some(permission) = &mut grant.perm
        {
            permission.key = Bytes::copy_from_slice(&permission.key);
            permission.range_end = Bytes::copy_from_slice(&permission.range_end);
        }
        let mut tables = self.database.tables_mut();
        let changed = tables.users.change(change, at)?;
        for name in &changed.users {
            let key = record_keys::table(USER, name.as_bytes());
            self.staged.set_record(key, tables.users.users.get(name));
        }
        if let Some(name) = &changed.role {
            let key = record_keys::table(ROLE, name.as_bytes());
            self.staged.set_record(key, tables.users.roles.get(name));
        }
        if !tables.users.is_enabled {
            tables.tokens = Tokens::default();
        }
        self.staged.set_record(record_keys::table(STATUS, &[]), Some(&tables.status()));
        Ok(())
    }
}
