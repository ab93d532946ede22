//! Commands that are retried.

use raft_server_protocol::commands::{
    DeleteRange, Op, Outcome, Put, Revision, Rules, SessionId, SessionLimit, SessionLimitChange,
    SessionLimits, StoreRefusal,
};

use super::snapshot::{capture, last, restore};
use super::store::{Store, bytes, delete, key, put};

fn put_with_previous(name: &str, value: &str) -> Op {
    Op::Put(Put { key: bytes(name), value: bytes(value), prev_kv: true })
}

/// A retry changes nothing and returns the first output: in the same batch, after a flush, and
/// after a restart.
#[test]
fn retried_command_returns_the_first_output() {
    let mut store = Store::new();
    let session = store.open_session();
    store.run(put("a", "0"));
    let first = store.run_in(session, 1, put_with_previous("a", "1"));
    let Outcome::Put { prev_kv: Some(kv) } = &first.outcome else { panic!("{first:?}") };
    assert_eq!(kv.value, bytes("0"));
    assert_eq!(store.run_in(session, 1, put_with_previous("a", "1")), first);
    // Another client writes in the meantime.
    store.run(put("a", "2"));
    store.crash_and_replay();
    assert_eq!(store.run_in(session, 1, put_with_previous("a", "1")), first);
    assert_eq!(store.get("a").unwrap().value, bytes("2"));
    assert_eq!(store.run_in(session, 2, put("a", "3")).revision, Revision(4));
}

/// The output of an earlier command is not kept.
#[test]
fn serial_below_the_last_is_stale_and_changes_nothing() {
    let mut store = Store::new();
    let session = store.open_session();
    store.run_in(session, 1, put("a", "1"));
    store.run_in(session, 5, put("a", "5"));
    let output = store.run_in(session, 4, put("a", "4"));
    let refused = StoreRefusal::SessionStale { last_serial: 5 };
    assert_eq!(output.outcome, Outcome::Refused(refused));
    assert!(refused.ends_session());
    assert_eq!(store.get("a").unwrap().value, bytes("5"));
}

/// The store cannot distinguish a session that was never opened from one that was evicted.
#[test]
fn unknown_session_is_expired_and_changes_nothing() {
    let mut store = Store::new();
    let output = store.run_in(SessionId(99), 1, put("a", "1"));
    assert_eq!(output.outcome, Outcome::Refused(StoreRefusal::SessionExpired));
    assert!(store.get("a").is_none());
}

/// The table is bounded: the session whose last command is the oldest is evicted, and a restart
/// does not restore it.
#[test]
fn least_recently_used_session_is_evicted() {
    let mut store = Store::new();
    let sessions = store.fill_sessions(0);
    store.run_in(sessions[0], 1, put("a", "1"));
    let newest = store.open_session();
    store.crash_and_replay();
    let expired = Outcome::Refused(StoreRefusal::SessionExpired);
    assert_eq!(store.run_in(sessions[1], 1, put("a", "2")).outcome, expired);
    for session in [sessions[0], sessions[2], newest] {
        let output = store.run_in(session, 2, put("a", "3"));
        assert_eq!(output.outcome, Outcome::Put { prev_kv: None });
    }
}

/// A refusal is an outcome like any other: a retry returns it again, even if the command would now
/// succeed.
#[test]
fn retried_refusal_returns_the_first_output() {
    let mut store = Store::new();
    let session = store.open_session();
    let first = store.run_in(session, 1, Op::Compact(Revision(1)));
    let refused = StoreRefusal::FutureRevision { revision: Revision(0) };
    assert_eq!(first.outcome, Outcome::Refused(refused));
    assert!(!refused.ends_session());
    store.run(put("a", ""));
    assert_eq!(store.run_in(session, 1, Op::Compact(Revision(1))), first);
}

/// An output that is too large is not kept; that the command was applied is recorded.
#[test]
fn large_output_is_not_kept_but_the_command_is_not_repeated() {
    let mut store = Store::new();
    let session = store.open_session();
    store.run(put("a", &"x".repeat(Rules::CURRENT.kept_output_bytes_max)));
    let op = Op::DeleteRange(DeleteRange { range: key("a"), prev_kv: true });
    let first = store.run_in(session, 1, op.clone());
    assert!(matches!(&first.outcome, Outcome::DeleteRange(deleted) if deleted.count == 1));
    store.run(put("a", "back"));
    let retry = store.run_in(session, 1, op);
    assert_eq!((retry.outcome, retry.revision), (Outcome::OutputNotKept, first.revision));
    assert_eq!(store.get("a").unwrap().value, bytes("back"));
}

/// The longest output that is kept has exactly the stated length.
#[test]
fn longest_kept_output_is_exact() {
    let mut store = Store::new();
    let session = store.open_session();
    store.run(put("a", &"x".repeat(1_000)));
    store.run_in(session, 1, delete(key("a")));
    let overhead = store.outputs().last().unwrap().len() - 1_000;
    let longest = Rules::CURRENT.kept_output_bytes_max - overhead;
    for (serial, value_bytes, is_kept) in [(2, longest, true), (3, longest + 1, false)] {
        store.run(put("a", &"x".repeat(value_bytes)));
        let first = store.run_in(session, serial, delete(key("a")));
        let retry = store.run_in(session, serial, delete(key("a")));
        assert_eq!(retry == first, is_kept, "{value_bytes} bytes");
    }
}

/// Without a session a command is applied as often as it is in the log.
#[test]
fn command_without_session_is_repeated() {
    let mut store = Store::new();
    assert_eq!(store.run(put("a", "1")).revision, Revision(1));
    assert_eq!(store.run(put("a", "1")).revision, Revision(2));
    assert_eq!(store.run(delete(key("a"))).revision, Revision(3));
}

fn change_limit(limit: SessionLimit, value: Option<u64>) -> Op {
    Op::ChangeSessionLimits(vec![SessionLimitChange { limit, value }])
}

/// The limits are part of the state: a restart, and a node that restores a captured state, evict the
/// same sessions.
#[test]
fn changed_limit_of_sessions_holds_from_its_command_on() {
    let mut store = Store::new();
    let sessions: Vec<_> = (0..4).map(|_| store.open_session()).collect();
    let limits = store.run(change_limit(SessionLimit::Sessions, Some(2))).outcome;
    let expected = SessionLimits { sessions_max: Some(2), idle_entries_max: None };
    assert_eq!(limits, Outcome::SessionLimits(expected));
    store.close();
    store.open();
    let expired = Outcome::Refused(StoreRefusal::SessionExpired);
    for (position, session) in sessions.into_iter().enumerate() {
        let outcome = store.run_in(session, 1, put("a", "1")).outcome;
        assert_eq!(outcome == expired, position < 2, "{position}");
    }
    let third = store.open_session();
    let captured = capture(&mut store);
    let mut restored = Store::new();
    restore(&mut restored, last(&store), &captured).unwrap();
    assert_eq!(restored.machine().reader().session_limits().unwrap(), expected);
    assert_eq!(store.run_in(third, 1, put("a", "2")).outcome, Outcome::Put { prev_kv: None });
    // With a limit of 0 nothing could open a session.
    for none in [Some(0), None] {
        store.run(change_limit(SessionLimit::Sessions, none));
        assert_eq!(store.machine().reader().session_limits().unwrap(), SessionLimits::default());
    }
    store.fill_sessions(2);
    assert_eq!(store.run_in(third, 2, put("a", "3")).outcome, Outcome::Put { prev_kv: None });
}

/// The age of a session is counted in entries, because the clocks of nodes differ.
#[test]
fn session_expires_after_so_many_entries_without_a_command() {
    let mut store = Store::new();
    store.run(change_limit(SessionLimit::IdleEntries, Some(3)));
    let (idle, used) = (store.open_session(), store.open_session());
    store.run(put("a", "1"));
    assert_eq!(store.run_in(used, 1, put("a", "2")).outcome, Outcome::Put { prev_kv: None });
    store.crash_and_replay();
    let expired = Outcome::Refused(StoreRefusal::SessionExpired);
    assert_eq!(store.run_in(idle, 1, put("a", "4")).outcome, expired, "the fourth entry after it");
    store.run(put("a", "5"));
    let outcome = store.run_in(used, 2, put("a", "6")).outcome;
    assert_eq!(outcome, Outcome::Put { prev_kv: None }, "the third entry after it");
}
