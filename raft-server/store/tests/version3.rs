//! Commands of version 3: leases that end, rights at the time of applying, and the upgrade of the format.

use std::fs;

use bytes::Bytes;
use raft_core::ports::StateMachine;
use raft_core::{LogId, LogIndex, Term};
use raft_server_protocol::commands;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{
    LeaseRequest, NameRequest, Permission, PutRequest, RoleGrantPermissionRequest, UserAddRequest,
    UserChangePasswordRequest, UserGrantRoleRequest, UserRevokeRoleRequest,
};
use raft_server_store::etcd_types::store::auth_change::Change;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::output::Outcome;
use raft_server_store::etcd_types::store::{Account, AuthChange, Command, Expire, Lease, Output};
use raft_server_store::{KvStateMachine, MemoryBounds, Version4, Version5, Version6};

use super::store::{self, Store};

/// A store with the index of its last command.
struct Log(Store, u64);

impl Log {
    fn new() -> Self {
        Self(Store::new(), 0)
    }

    fn apply_as(&mut self, account: Option<&Account>, op: Op) -> Bytes {
        self.1 += 1;
        let command = Command { account: account.cloned(), op: Some(op) }.to_bytes();
        self.0.machine().apply(LogId::new(Term(1), LogIndex(self.1)), &command).unwrap()
    }

    fn run_as(&mut self, account: Option<&Account>, op: Op) -> Result<Output, Error> {
        Output::from_bytes(&self.apply_as(account, op))
    }

    fn run(&mut self, op: Op) -> Result<Output, Error> {
        self.run_as(None, op)
    }

    fn run_in_version5(&mut self, account: Option<&Account>, op: Op) -> Result<Output, Error> {
        self.1 += 1;
        let command = Version5(Command { account: account.cloned(), op: Some(op) }.to_bytes());
        let id = LogId::new(Term(1), LogIndex(self.1));
        Output::from_bytes(&self.0.machine().apply(id, &command.encode()).unwrap())
    }

    /// Returns the index of the grant.
    fn grant(&mut self, id: i64) -> u64 {
        self.run(Op::Grant(Lease { id, ttl: 5, ..Default::default() })).unwrap();
        self.1
    }

    fn keys(&mut self) -> u64 {
        self.0.machine().flush(LogId::new(Term(1), LogIndex(self.1))).unwrap();
        self.0.machine().reader().keys().unwrap()
    }

    fn reopen(&mut self) {
        self.keys();
        self.0.close();
        self.0.open();
    }

    fn add_user(&mut self, name: &str, role: &str) -> Account {
        self.run(auth(Change::AddUser(UserAddRequest { name: name.into(), ..Default::default() })))
            .unwrap();
        let account = Account { user: name.into(), generation: self.1 };
        self.run(auth(Change::AddRole(NameRequest { name: role.into() }))).unwrap();
        self.run(auth(Change::GrantRole(UserGrantRoleRequest {
            user: name.into(),
            role: role.into(),
        })))
        .unwrap();
        account
    }
}

pub(crate) fn put(key: &str, lease: i64) -> Op {
    Op::Put(PutRequest { key: store::bytes(key), lease, ..Default::default() })
}

pub(crate) const fn auth(change: Change) -> Op {
    Op::Auth(AuthChange { change: Some(change) })
}

/// The command of a deposed leader may be forwarded to the next one, which has renewed the lease.
#[test]
fn lease_expires_only_in_the_term_that_counted_it_and_not_after_a_second_grant() {
    let mut log = Log::new();
    let first = log.grant(7);
    log.run(Op::Revoke(LeaseRequest { id: 7 })).unwrap();
    let second = log.grant(7);
    log.run(put("a", 7)).unwrap();
    let expire = |term, granted_at| {
        Op::Expire(Expire { term, granted_at: vec![granted_at], keys_max: None })
    };
    assert_eq!(log.run(expire(0, second)), Err(Error::NOT_LEADER));
    log.run(expire(1, first)).unwrap();
    assert_eq!(log.keys(), 1);
    log.run(expire(1, second)).unwrap();
    assert_eq!(log.keys(), 0);
}

/// Every other command would wait for all its keys.
#[test]
fn lease_with_many_keys_ends_in_steps_also_over_a_restart() {
    let mut log = Log::new();
    let granted_at = log.grant(7);
    for number in 0..20_001 {
        log.run(put(&format!("k{number}"), 7)).unwrap();
    }
    let revoked = log.run(Op::Revoke(LeaseRequest { id: 7 })).unwrap();
    assert_eq!((revoked.outcome, log.keys()), (Some(Outcome::Ending(granted_at)), 10_001));
    log.reopen();
    assert_eq!(log.run(put("a", 7)), Err(Error::LEASE_NOT_FOUND));
    for (keys_max, left) in [(Some(0), 10_001), (Some(u32::MAX), 1), (Some(1), 0)] {
        log.run(Op::Expire(Expire { term: 1, granted_at: vec![granted_at], keys_max })).unwrap();
        assert_eq!(log.keys(), left);
    }
    log.grant(7);
}

/// A command may be in the log behind the one that takes its right away.
#[test]
fn rights_are_checked_when_a_command_is_applied() {
    let mut log = Log::new();
    let (root, web) = (log.add_user("root", "root"), log.add_user("web", "app"));
    let perm = Some(Permission { perm_type: 2, key: "a".into(), range_end: "b".into() });
    log.run(auth(Change::GrantPermission(RoleGrantPermissionRequest { name: "app".into(), perm })))
        .unwrap();
    log.grant(7);
    log.run(put("secret", 7)).unwrap();
    log.run(auth(Change::SetEnabled(true))).unwrap();
    log.reopen();
    assert_eq!(log.run(put("a", 0)), Err(Error::USER_EMPTY));
    log.1 += 1;
    let unchecked = commands::Command::without_session(store::put("a", "")).encode();
    let output = log.0.machine().apply(LogId::new(Term(1), LogIndex(log.1)), &unchecked).unwrap();
    assert_eq!(Output::from_bytes(&output), Err(Error::USER_EMPTY));
    log.run_as(Some(&web), put("a", 0)).unwrap();
    let old = |key| Op::Checked(commands::Command::without_session(store::put(key, "")).encode());
    commands::Output::decode(&log.apply_as(Some(&web), old("a"))).unwrap();
    let revoke = Op::Revoke(LeaseRequest { id: 7 });
    for op in [put("b", 0), old("b"), put("a", 7), revoke, auth(Change::SetEnabled(false))] {
        assert_eq!(log.run_as(Some(&web), op.clone()), Err(Error::PERMISSION_DENIED), "{op:?}");
    }
    let revoke = UserRevokeRoleRequest { name: "web".into(), role: "app".into() };
    log.run_as(Some(&root), auth(Change::RevokeRole(revoke))).unwrap();
    assert_eq!(log.run_as(Some(&web), put("a", 0)), Err(Error::PERMISSION_DENIED));
    let change = UserChangePasswordRequest { name: "root".into(), ..Default::default() };
    log.run_as(Some(&root), auth(Change::ChangePassword(change))).unwrap();
    assert_eq!(log.run_as(Some(&root), put("a", 0)), Err(Error::INVALID_TOKEN));
}

/// Release 0.1.2 counts every change, and must agree with this one about each command that it can apply.
#[test]
fn auth_revision_rises_as_in_etcd_only_in_version_5() {
    let grant = UserGrantRoleRequest { user: "root".into(), role: "root".into() };
    let [off, on] = [false, true].map(Change::SetEnabled);
    let changes = [off.clone(), Change::GrantRole(grant), on.clone(), on, off];
    for (is_version5, expected) in [(false, [4, 5, 6, 7, 8]), (true, [3, 3, 3, 3, 4])] {
        let mut log = Log::new();
        let root = log.add_user("root", "root");
        let revisions = changes.clone().map(|change| {
            let run = if is_version5 { Log::run_in_version5 } else { Log::run_as };
            run(&mut log, Some(&root), auth(change)).unwrap();
            log.0.machine().reader().tables(|tables| tables.users.revision)
        });
        assert_eq!(revisions, expected);
    }
}

#[test]
fn user_who_may_not_write_gets_a_lease_only_in_version_5_and_revokes_none() {
    let mut log = Log::new();
    let (_, web) = (log.add_user("root", "root"), log.add_user("web", "app"));
    log.run(auth(Change::SetEnabled(true))).unwrap();
    let grant = || Op::Grant(Lease { id: 7, ttl: 5, ..Default::default() });
    assert_eq!(log.run_as(Some(&web), grant()), Err(Error::PERMISSION_DENIED));
    assert_eq!(log.run_in_version5(None, grant()), Err(Error::USER_EMPTY));
    log.run_in_version5(Some(&web), grant()).unwrap();
    let revoke = Op::Revoke(LeaseRequest { id: 7 });
    assert_eq!(log.run_in_version5(Some(&web), revoke), Err(Error::PERMISSION_DENIED));
}

/// The check skips the keys of each interval that the user may write.
#[test]
fn key_of_a_lease_between_the_intervals_of_a_user_is_found() {
    let mut log = Log::new();
    let (_, web) = (log.add_user("root", "root"), log.add_user("web", "app"));
    for (key, range_end) in [("b", "c"), ("d", ""), ("f", "\0")] {
        let perm = Some(Permission { perm_type: 2, key: key.into(), range_end: range_end.into() });
        log.run(auth(Change::GrantPermission(RoleGrantPermissionRequest {
            name: "app".into(),
            perm,
        })))
        .unwrap();
    }
    let extra = ["bz", "a", "c", "d\0", "e"];
    for (lease, extra) in (1..).zip(extra) {
        log.grant(lease);
        for key in [&format!("b{lease}"), &format!("z{lease}"), extra] {
            log.run(put(key, lease)).unwrap();
        }
    }
    log.run(put("d", 1)).unwrap();
    log.run(auth(Change::SetEnabled(true))).unwrap();
    let may_attach = [1, 2, 3, 4, 5].map(|lease| log.run_as(Some(&web), put("f", lease)).is_ok());
    assert_eq!(may_attach, [true, false, false, false, false]);
}

/// After a power failure the log may not show that the change is committed.
#[test]
fn change_of_rights_is_durable_when_it_is_in_force_and_an_ordinary_write_is_not() {
    let mut log = Log::new();
    let root = log.add_user("root", "root");
    log.run(auth(Change::SetEnabled(true))).unwrap();
    let enabled_at = LogIndex(log.1);
    let image = super::crash_image::take(log.0.dir.path(), &Default::default());
    log.run_as(Some(&root), put("a", 0)).unwrap();
    log.keys();
    assert_eq!(log.0.machine().durable_applied().unwrap(), enabled_at);
    log.0.close();
    log.0.dir = image;
    log.0.open();
    assert!(log.0.machine().reader().tables(|tables| tables.users.is_enabled));
}

/// Release 0.1.0 must read the store until then, and must refuse it afterwards: it would misread leases.
#[test]
fn formats_change_with_the_first_command_of_version_3() {
    let formats = |store: &mut Store| {
        let identity = fs::read_to_string(store.dir.path().join("IDENTITY")).unwrap();
        let captured = store.machine().capture().unwrap().read_to_end(1 << 20).unwrap();
        (identity.lines().next().unwrap().to_owned(), captured[b"raft-kv snapshot\n".len() + 3])
    };
    let (mut log, mut follower) = (Log::new(), Store::new());
    log.0.run(store::put("a", "1"));
    log.1 = 1;
    assert_eq!(formats(&mut log.0), ("raft-kv 3".to_owned(), 3));
    log.grant(7);
    log.reopen();
    assert_eq!(formats(&mut log.0), ("raft-kv 4".to_owned(), 4));
    let mut captured = log.0.machine().capture().unwrap();
    follower.machine().restore(LogId::new(Term(1), LogIndex(2)), &mut *captured).unwrap();
    assert_eq!(formats(&mut follower), ("raft-kv 4".to_owned(), 4));
}

/// An attempt that has failed may be followed in the log by an earlier one, which was delayed.
#[test]
fn command_in_a_session_is_applied_once_or_never() {
    let mut log = Log::new();
    let session = log.0.open_session();
    log.1 = session.0;
    let in_session = |log: &mut Log, serial, key| {
        let command = Command { account: None, op: Some(put(key, 7)) }.to_bytes();
        let command = Version4::InSession(commands::SessionSerial { session, serial }, command);
        log.1 += 1;
        log.0.machine().apply(LogId::new(Term(1), LogIndex(log.1)), &command.encode()).unwrap()
    };
    let failed = in_session(&mut log, 1, "a");
    assert_eq!(Output::from_bytes(&failed), Err(Error::LEASE_NOT_FOUND));
    log.grant(7);
    assert_eq!(in_session(&mut log, 1, "a"), failed);

    let first = in_session(&mut log, 2, "b");
    log.reopen();
    assert_eq!(in_session(&mut log, 2, "b"), first);
    let stale = commands::Output::decode(&in_session(&mut log, 1, "a")).unwrap();
    assert!(matches!(stale.outcome, commands::Outcome::Refused(it) if it.ends_session()));
    assert_eq!((log.keys(), stale.revision.get()), (1, 2));
}

#[test]
fn long_keys_of_a_lease_are_listed_and_deleted_within_the_memory_bounds() {
    let mut log = Log::new();
    let granted_at = log.grant(7);
    for key in 0..16 {
        let key = format!("{key:0>1000}").into();
        log.run(Op::Put(PutRequest { key, lease: 7, ..Default::default() })).unwrap();
    }
    let bounds = Some(MemoryBounds { output_bytes_max: 0, work_bytes_max: 64_000 });
    let command =
        Command { account: None, op: Some(Op::Revoke(LeaseRequest { id: 7 })) }.to_bytes();
    let entry = Version6 { command, bounds, ..Version6::default() }.to_bytes();
    log.1 += 1;
    let output = log.0.machine().apply(LogId::new(Term(1), LogIndex(log.1)), &entry).unwrap();
    assert_eq!(Output::from_bytes(&output).unwrap().outcome, Some(Outcome::Ending(granted_at)));
    assert_eq!(log.keys(), 12);

    log.0.close();
    for (budget, keys) in [(8 * 14_000, Some(12)), (8 * 13_000, None)] {
        let machine = KvStateMachine::open(log.0.dir.path(), store::IDENTITY, &store::OPTIONS);
        let listed = machine.unwrap().within_budget(budget).reader().attached_keys(7);
        assert_eq!(listed.ok().map(|it| it.len()), keys);
    }
}
