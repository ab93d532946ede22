//! Applies the steps that keep a store in step with its source, and the cut-over that ends this.

use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use prost::Message;
use raft_core::{LogId, LogIndex};
use raft_server_protocol::commands::{KeyRange, Rules};
use raft_server_protocol::space::SpaceUse;

use super::leases;
use crate::access::{Grants, Users, log_change};
use crate::apply::context::Context;
use crate::apply::executor::{Executor, Returns};
use crate::apply::store::Store;
use crate::error::CallError;
use crate::etcd_types::etcd::event::EventType;
use crate::etcd_types::etcd::{AlarmType, Event, KeyValue, LeaseGrantRequest};
use crate::etcd_types::follow::step::Action;
use crate::etcd_types::follow::{self, Command, Compared, Finish, Following, Part, Step};
use crate::etcd_types::store::{Lease, User};
use crate::etcd_types::{Code, Error, LeaseId, STEP_BYTES_MAX, check_key, revision_of};
use crate::format::record_keys;
use crate::format::record_keys::{FOLLOWING, PART};
use crate::tables::lease_table::IMPORTED_OWNER;

/// The source has accepted each revision, and the length of a step bounds it.
const RULES: Rules = {
    let mut rules = Rules::V3;
    rules.visited_keys_max = u64::MAX;
    rules.staged_bytes_max = u64::MAX;
    rules.output_bytes_max = u64::MAX;
    rules
};

/// Applies a part of a step. If events are refused, the revisions before the refused one stay applied.
pub(crate) fn apply_part(store: &mut Store, id: LogId, command: Bytes) -> Result<(), CallError> {
    let Command { account, part } = Command::decode(command).map_err(|_| malformed())?;
    let part = part.ok_or_else(malformed)?;
    let following = {
        let tables = store.database.tables();
        let grants = Grants::of_user(tables.users.rights(account.as_ref())?);
        grants.permit_administration("follow another cluster").map_err(Error::from)?;
        let following = tables.following.ok_or_else(Error::not_following)?;
        if tables.has_alarm(AlarmType::Corrupt) {
            return Err(Error::CORRUPT.into());
        }
        if tables.has_alarm(AlarmType::Nospace) && part.space_use() == SpaceUse::Writes {
            return Err(Error::NO_SPACE.into());
        }
        following
    };
    let Some(step) = assemble(store, part)? else { return Ok(()) };
    let action = Step::decode(step).ok().and_then(|step| step.action).ok_or_else(malformed)?;
    match action {
        Action::Events(events) => {
            let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
            for events in events.events.chunk_by(|a, b| revision(a) == revision(b)) {
                apply_revision(store, revision(&events[0]).ok_or_else(malformed)?, events)?;
            }
        }
        Action::Grant(lease) => grant(store, following, lease, id.index)?,
        Action::Forget(leases) => forget(store, following, &leases.ids),
        Action::Users(users) => replace_users(store, following, users, id)?,
        Action::Compact(revision) => {
            if let Some(later) =
                revision_of(revision).filter(|it| *it > store.state.compact_revision)
            {
                store.compact(later)?;
            }
        }
        Action::Compared(compared) => note_compared(store, following, compared)?,
        Action::Differs(_) => set(store, Some(Following { compared_revision: 0, ..following })),
        Action::Finish(finish) => end(store, following, finish)?,
    }
    Ok(())
}

/// Returns the step once it is complete. Several senders of the same step share its parts.
fn assemble(store: &mut Store, part: Part) -> Result<Option<Bytes>, Error> {
    if part.bytes.is_empty() || part.end() > part.step_bytes || part.step_bytes > STEP_BYTES_MAX {
        return Err(malformed());
    }
    if part.offset == 0 && part.end() == part.step_bytes {
        return Ok(Some(part.bytes));
    }
    let is_same = |kept: &&Part| (&kept.digest, kept.step_bytes) == (&part.digest, part.step_bytes);
    let kept_bytes = store.database.tables().parts.last().filter(is_same).map_or(0, Part::end);
    match part.offset.cmp(&kept_bytes) {
        Ordering::Less => return Ok(None),
        Ordering::Equal => {}
        Ordering::Greater => return Err(raced("the earlier parts of the step are gone")),
    }
    if part.end() == part.step_bytes {
        let mut step = BytesMut::new();
        take_parts(store)
            .into_iter()
            .chain([part])
            .for_each(|it| step.extend_from_slice(&it.bytes));
        return Ok(Some(step.freeze()));
    }
    if part.offset == 0 {
        take_parts(store);
    }
    store.staged.set_record(record_keys::table(PART, &part.offset.to_be_bytes()), Some(&part));
    // A slice of the command would keep a whole message of the leader in memory.
    let [digest, bytes] = [&part.digest, &part.bytes].map(|it| Bytes::copy_from_slice(it));
    store.database.tables_mut().parts.push(Part { digest, bytes, ..part });
    Ok(None)
}

fn take_parts(store: &mut Store) -> Vec<Part> {
    let parts = std::mem::take(&mut store.database.tables_mut().parts);
    for part in &parts {
        store.staged.set_record::<Part>(record_keys::table(PART, &part.offset.to_be_bytes()), None);
    }
    parts
}

/// Applies the events of one revision, unless the store has it.
fn apply_revision(store: &mut Store, revision: i64, events: &[Event]) -> Result<(), CallError> {
    let newest = store.state.revision.field();
    if revision <= newest {
        return Ok(());
    }
    if revision != newest + 1 {
        let text = format!("revision {revision} of the source cannot follow revision {newest}");
        return Err(Error::new(Code::FailedPrecondition, text).into());
    }
    Executor::run(store, Context::of(&RULES).budget(), |executor| {
        executor.begin_txn();
        events.iter().try_for_each(|event| apply_event(executor, event))
    })
}

/// Refuses an event that does not continue the history of its key. The lease of a put may come later, or have ended.
fn apply_event(executor: &mut Executor<'_>, event: &Event) -> Result<(), CallError> {
    let KeyValue { key, value, lease, create_revision, mod_revision, version } =
        event.kv.as_ref().ok_or_else(malformed)?;
    check_key(key)?;
    let fits = match EventType::try_from(event.r#type).map_err(|_| malformed())? {
        EventType::Delete => executor.delete::<()>(&KeyRange::Key(key.clone()), None)?.0 == 1,
        EventType::Put => {
            let numbers: Returns<(i64, u64)> =
                Some(|old, _, _| Ok((old.created.field(), old.version)));
            let old = executor.put(key, value.clone(), LeaseId::new(*lease), numbers)?;
            let (created, before) = old.unwrap_or((*mod_revision, 0));
            created == *create_revision && i128::from(before) + 1 == i128::from(*version)
        }
    };
    if fits {
        return Ok(());
    }
    let key = key[..key.len().min(256)].escape_ascii();
    let text = format!(
        "revision {mod_revision} of the source does not continue the history of the key \"{key}\": import a new \
         snapshot of that source"
    );
    Err(Error::new(Code::FailedPrecondition, text).into())
}

fn grant(
    store: &mut Store,
    following: Following,
    LeaseGrantRequest { id, ttl }: LeaseGrantRequest,
    at: LogIndex,
) -> Result<(), Error> {
    if id == 0 {
        return Err(malformed());
    }
    if store.database.tables().leases.get(id).is_none_or(|lease| lease.ttl != ttl) {
        let owner = IMPORTED_OWNER.to_owned();
        leases::put(store, Lease { id, ttl, owner, granted_at: at.get(), ending_from: None });
        count_change(store, following);
    }
    Ok(())
}

fn forget(store: &mut Store, following: Following, ids: &[i64]) {
    let before = store.database.tables().leases.len();
    ids.iter().for_each(|id| leases::remove(store, *id));
    if store.database.tables().leases.len() < before {
        count_change(store, following);
    }
}

/// A user whose password is the same keeps its tokens.
fn replace_users(
    store: &mut Store,
    following: Following,
    source: follow::Users,
    id: LogId,
) -> Result<(), CallError> {
    let before = store.database.tables().users.clone();
    let mut users = Users::default();
    (users.is_enabled, users.revision) = (source.is_enabled, source.revision);
    for user in source.users {
        let same = before.users.get(&user.name).filter(|it| it.password_hash == user.password_hash);
        let generation = same.map_or_else(|| id.index.get(), |it| it.generation);
        users.users.insert(user.name.clone(), User { generation, ..user });
    }
    users.roles.extend(source.roles.into_iter().map(|role| (role.name.clone(), role)));
    let is_same = (users.is_enabled, users.revision, &users.users, &users.roles)
        == (before.is_enabled, before.revision, &before.users, &before.roles);
    if is_same || users.revision < before.revision {
        return Ok(());
    }
    users.compute_rights();
    count_change(store, following);
    let names: Vec<_> = before.users.keys().chain(users.users.keys()).cloned().collect();
    let roles: Vec<_> = before.roles.keys().chain(users.roles.keys()).cloned().collect();
    let state = if users.is_enabled { "enabled" } else { "disabled" };
    store.set_users(users, (&names, &roles), id)?;
    let change = format!("copy the users and roles of the source, with authentication {state}");
    log_change(&change, id.index, None);
    Ok(())
}

fn note_compared(store: &mut Store, following: Following, new: Compared) -> Result<(), Error> {
    if new.up_to > store.state.revision.field() {
        return Err(Error::FUTURE_REVISION);
    }
    if new.after > following.compared_revision {
        return Err(raced("the comparison that this one continues no longer counts"));
    }
    let compared_revision = following.compared_revision.max(new.up_to);
    set(store, Some(Following { compared_revision, ..following }));
    Ok(())
}

fn end(store: &mut Store, following: Following, finish: Finish) -> Result<(), Error> {
    let compared = Following { compared_revision: finish.revision, generation: finish.generation };
    if following != compared || store.state.revision.field() != finish.revision {
        return Err(raced("the cluster has changed since the last comparison"));
    }
    take_parts(store);
    set(store, None);
    Ok(())
}

fn count_change(store: &mut Store, following: Following) {
    set(store, Some(Following { generation: following.generation + 1, ..following }));
}

fn set(store: &mut Store, following: Option<Following>) {
    store.staged.set_record(record_keys::table(FOLLOWING, &[]), following.as_ref());
    store.database.tables_mut().following = following;
}

/// Another sender has changed the store. The caller reads its state, and begins again.
fn raced(text: &'static str) -> Error {
    Error::new(Code::Aborted, text)
}

fn malformed() -> Error {
    Error::new(Code::InvalidArgument, "the step does not decode")
}

#[cfg(test)]
mod tests {
    use raft_core::Term;
    use raft_core::ports::StateMachine;

    use super::*;
    use crate::Version4;
    use crate::etcd_types::etcd::Empty;
    use crate::etcd_types::follow::Events;
    use crate::etcd_types::store::command::Op;
    use crate::etcd_types::store::{self, Expire, Leases, Output};
    use crate::test_store::TestStore;

    /// A store at revision 1 that follows, and the index of its last command.
    struct Target(TestStore, u64);

    impl Target {
        fn new() -> Self {
            let mut store = TestStore::new();
            store.run_etcd(Op::Begin(Empty {}));
            set(store.machine.store_mut(), Some(Following::default()));
            Self(store, 1)
        }

        /// Returns the revision.
        fn apply(&mut self, command: &Bytes) -> Result<i64, Code> {
            self.1 += 1;
            let id = LogId::new(Term(1), LogIndex(self.1));
            let output = self.0.machine.apply(id, command).unwrap();
            self.0.machine.flush(id).unwrap();
            Output::from_bytes(&output).map(|it| it.revision).map_err(|error| error.code())
        }

        fn part(&mut self, part: &Part) -> Result<i64, Code> {
            let command = Command { account: None, part: Some(part.clone()) };
            self.apply(&Version4::Follow(command.encode_to_vec().into()).encode())
        }

        fn step(&mut self, action: Action) -> Result<i64, Code> {
            self.part(&Step { action: Some(action) }.parts()[0])
        }
    }

    /// A put; with version 0 a deletion.
    fn event(key: &'static str, [create_revision, mod_revision, version]: [i64; 3]) -> Event {
        let (key, kind) =
            (key.into(), if version == 0 { EventType::Delete } else { EventType::Put });
        let kv = KeyValue { key, create_revision, mod_revision, version, ..KeyValue::default() };
        Event { r#type: kind.into(), kv: Some(kv), prev_kv: None }
    }

    fn events(events: &[Event]) -> Action {
        Action::Events(Events { events: events.to_vec() })
    }

    #[test]
    fn revision_is_applied_once_whole_and_only_if_it_continues_the_history() {
        let mut target = Target::new();
        let history = [event("a", [2, 2, 1]), event("b", [2, 2, 1]), event("a", [2, 3, 2])];
        assert_eq!(target.step(events(&history[..2])), Ok(2));
        assert_eq!(target.step(events(&history)), Ok(3));
        assert_eq!(target.step(events(&[event("c", [5, 5, 1])])), Err(Code::FailedPrecondition));
        for wrong in [event("a", [2, 4, 2]), event("a", [3, 4, 3]), event("d", [0, 4, 0])] {
            let refused = target.step(events(&[event("c", [4, 4, 1]), wrong]));
            assert_eq!(refused, Err(Code::FailedPrecondition));
        }
        assert_eq!(target.step(events(&[event("b", [0, 4, 0]), event("c", [4, 4, 1])])), Ok(4));
        assert_eq!(target.0.reader().keys().unwrap(), 2);
    }

    #[test]
    fn long_step_outlasts_a_restart_and_takes_no_part_of_another() {
        let long = |byte| {
            let mut put = event("a", [2, 2, 1]);
            put.kv.as_mut().unwrap().value = vec![byte; 1 << 20].into();
            Step { action: Some(events(&[put])) }.parts()
        };
        let (mut target, parts, other) = (Target::new(), long(1), long(2));
        for part in [&other[0], &other[1], &parts[0], &parts[0]] {
            assert_eq!(target.part(part), Ok(1));
        }
        let mut target = Target(target.0.reopened(), target.1);
        assert_eq!([&other[1], &parts[2]].map(|it| target.part(it)), [Err(Code::Aborted); 2]);
        assert_eq!([1, 0, 2].map(|it| target.part(&parts[it])), [Ok(1), Ok(1), Ok(2)]);
        assert!(target.0.reopened().reader().tables(|tables| tables.parts.is_empty()));
    }

    #[test]
    fn cut_over_needs_the_state_that_was_compared_and_ends_all_steps() {
        let mut target = Target::new();
        let finish = |revision, generation| Action::Finish(Finish { revision, generation });
        let compared = |after, up_to| Action::Compared(Compared { after, up_to });
        assert_eq!(target.step(finish(1, 0)), Err(Code::Aborted), "nothing is compared");
        target.step(compared(0, 1)).unwrap();
        target.step(events(&[event("a", [2, 2, 1])])).unwrap();
        assert_eq!(target.step(finish(1, 0)), Err(Code::Aborted), "it has a later revision");
        target.step(Action::Differs(Empty {})).unwrap();
        assert_eq!(target.step(compared(1, 2)), Err(Code::Aborted));
        target.step(compared(0, 2)).unwrap();
        let grant = Action::Grant(LeaseGrantRequest { id: 7, ttl: 9 });
        let forget = Action::Forget(Leases { ids: vec![7] });
        for action in [&grant, &grant, &forget, &forget] {
            target.step(action.clone()).unwrap();
        }
        assert_eq!(target.step(finish(2, 1)), Err(Code::Aborted), "a lease has changed");
        let op = Some(Op::Expire(Expire { term: 1, ..Expire::default() }));
        let expire = store::Command { account: None, op }.to_bytes();
        assert_eq!(target.apply(&expire), Err(Code::FailedPrecondition));
        assert_eq!(target.step(finish(2, 2)), Ok(2));
        let mut target = Target(target.0.reopened(), target.1);
        assert_eq!(target.apply(&expire), Ok(2));
        assert_eq!(target.step(events(&[event("b", [3, 3, 1])])), Err(Code::FailedPrecondition));
    }

    /// Two commands may save snapshots at different times, and deliver them in any order.
    #[test]
    fn users_of_an_older_snapshot_do_not_replace_those_of_a_newer_one() {
        let mut target = Target::new();
        let mut replace = |revision, users: &[(&str, &str)]| {
            let user = |(name, hash): &(&str, &str)| User {
                name: (*name).to_owned(),
                password_hash: (*hash).to_owned(),
                ..User::default()
            };
            let users = users.iter().map(user).collect();
            target
                .step(Action::Users(follow::Users { revision, users, ..Default::default() }))
                .unwrap();
        };
        replace(1, &[("gone", "1"), ("kept", "1"), ("new", "1")]);
        replace(3, &[("kept", "1"), ("new", "3")]);
        replace(2, &[("kept", "2")]);
        let users = target.0.reopened().reader().tables(|tables| tables.users.users.clone());
        let found: Vec<_> =
            users.values().map(|it| (&it.password_hash[..], it.generation)).collect();
        assert_eq!(found, [("1", 2), ("3", 3)]);
    }
}
