//! Commands of version 6: the ids and the owners of sessions.

use raft_core::ports::StateMachine;
use raft_core::{LogId, LogIndex, Term};
use raft_server_protocol::commands::{
    Command, Op, Outcome, Output, SessionId, SessionSerial, StoreRefusal,
};
use raft_server_store::Version6;

use super::store::{Store, put};

const EXPIRED: Outcome = Outcome::Refused(StoreRefusal::SessionExpired);

fn owned(name: &str, command: &Command) -> Version6 {
    let owner = Some(Version6::owner_named(name));
    Version6 { command: command.encode(), owner, ..Version6::default() }
}

fn opening(history: u64) -> Version6 {
    Version6 { history: Some(history), ..owned("web", &Command::without_session(Op::OpenSession)) }
}

fn id_in(output: Output) -> SessionId {
    let Outcome::SessionOpened { session } = output.outcome else { panic!("{output:?}") };
    session
}

fn put_as(store: &mut Store, name: &str, session: SessionId, serial: u64) -> Output {
    let command = Command { session: Some(SessionSerial { session, serial }), op: put(name, "v") };
    let output = store.apply_bytes(owned(name, &command).to_bytes());
    store.flush();
    output
}

#[test]
fn session_ids_at_one_index_differ_with_the_history_and_the_term() {
    let mut ids = [(0x5c1f_0e6a, 1), (0x9b3d_47f2, 1), (0x5c1f_0e6a, 2)].map(|(history, term)| {
        let at = LogId::new(Term(term), LogIndex(9));
        let output = Store::new().machine().apply(at, &opening(history).to_bytes()).unwrap();
        id_in(Output::decode(&output).unwrap()).0
    });
    ids.sort_unstable();
    assert!(ids[0] >= 1 << 63, "a log index may be the id of an earlier session: {ids:?}");
    assert!(ids[0] < ids[1] && ids[1] < ids[2], "{ids:?}");
}

#[test]
fn session_does_not_exist_for_another_owner_also_after_a_restart() {
    let mut store = Store::new();
    let session = id_in(store.apply_bytes(opening(1).to_bytes()));
    for serial in [1, 2] {
        assert_eq!(put_as(&mut store, "other", session, serial).outcome, EXPIRED);
        let first = put_as(&mut store, "web", session, serial);
        assert_eq!(first.revision.get(), serial);
        store.crash_and_replay();
        assert_eq!(put_as(&mut store, "other", session, serial).outcome, EXPIRED);
        assert_eq!(put_as(&mut store, "web", session, serial), first);
    }
    assert_eq!(store.get("other"), None);
}

#[test]
fn session_from_before_the_agreement_belongs_to_its_next_user() {
    let mut store = Store::new();
    let session = store.open_session();
    let first = store.run_in(session, 1, put("web", "v"));
    assert_eq!(put_as(&mut store, "web", session, 1), first);
    assert_eq!(put_as(&mut store, "web", session, 2).revision.get(), 2);
    assert_eq!(put_as(&mut store, "other", session, 3).outcome, EXPIRED);
}
