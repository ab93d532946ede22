//! Alarms that a member raises by itself. An alarm is a command, so it holds at all members from the same entry on.

use raft_core::NodeId;
use raft_server_store::access::ROOT;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::alarm_request::AlarmAction;
use raft_server_store::etcd_types::etcd::{AlarmRequest, AlarmType};
use raft_server_store::etcd_types::store::Account;
use raft_server_store::etcd_types::store::command::Op;

use super::state::Services;

impl Services {
    /// Raises an alarm that names a member, and waits until this member has applied it. That upgrades the store.
    pub(super) async fn raise_alarm(&self, alarm: AlarmType, member: NodeId) -> Result<(), Error> {
        self.prepare_store().await?;
        let (action, alarm) = (AlarmAction::Activate.into(), alarm.into());
        let request = AlarmRequest { action, alarm, member_id: member.get() };
        self.propose(self.own_account(), Op::Alarm(request)).await.map(drop)
    }

    /// Has the node save its recording whenever another alarm is raised, by any member.
    pub(super) async fn record_alarms(self) {
        let count = || self.0.reader.tables(|it| it.alarms().count() + it.differing().count());
        loop {
            let before = count();
            self.until_in_tables(|| count() != before).await;
            if count() > before {
                self.0.node.record_alarm();
            }
        }
    }

    /// The account for commands of this member that need the right to administer. The user `root` has that right as
    /// long as authentication is enabled.
    pub(super) fn own_account(&self) -> Option<Account> {
        self.0.reader.tables(|tables| tables.users.account(ROOT))
    }
}
