//! Typed state machines in a storage engine.

use std::fs;
use std::sync::{Arc, Mutex, mpsc};

use bytes::Bytes;
use raft_core::ports::{ApplyError, StateDigest, StateMachine};
use raft_core::{LogId, LogIndex, Term};
use raft_server_node::typed::{
    AsyncDiskMachine, Blocking, Capture, DiskMachine, IncomingState, OnDisk, RequestTypes, Scratch,
    TypedError, TypedHandle, decode, encode,
};
use raft_server_node::{BoxError, ReadError};
use tokio::runtime::Handle;

use super::cluster::{A_WHILE, LOCAL, WAIT_MAX, nodes};
use super::threaded::{Ports, config, leader, within};

/// What an engine has stored.
#[derive(Default)]
struct Stored {
    texts: Vec<String>,
    applied: LogIndex,
    syncs: Vec<u64>,
    fails: bool,
}

/// A list of texts. With a scratch directory it is captured as files.
#[derive(Default)]
struct List<const VERSION: u32 = 1> {
    stored: Arc<Mutex<Stored>>,
    staged: Vec<String>,
    scratch: Option<Scratch>,
}

impl<const VERSION: u32> RequestTypes for List<VERSION> {
    type Command = String;
    type Output = LogIndex;
    type Query = ();
    type Answer = Vec<String>;
}

impl<const VERSION: u32> DiskMachine for List<VERSION> {
    const STATE_VERSION: u32 = VERSION;

    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(self.stored.lock().expect("no test has panicked").applied)
    }

    fn execute(&mut self, id: LogId, text: String) -> Result<LogIndex, BoxError> {
        match text.as_str() {
            "disk" => return Err(std::io::Error::other("no disk").into()),
            "later" => return Err(ApplyError::Unsupported { reason: text }.into()),
            _ => self.staged.push(text),
        }
        Ok(id.index)
    }

    fn commit(&mut self, applied: LogIndex, sync: bool) -> Result<(), BoxError> {
        let mut stored = self.stored.lock().expect("no test has panicked");
        if std::mem::take(&mut stored.fails) {
            return Err("no sync".into());
        }
        stored.texts.append(&mut self.staged);
        stored.applied = applied;
        stored.syncs.extend(sync.then_some(applied.get()));
        Ok(())
    }

    fn answer(&mut self, (): ()) -> Result<Vec<String>, BoxError> {
        Ok(self.stored.lock().expect("no test has panicked").texts.clone())
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, BoxError> {
        Ok(Some(StateDigest { version: 0, value: self.answer(())?.len() as u64 }))
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let texts = self.answer(())?;
        let Some(scratch) = &mut self.scratch else {
            return Ok(Capture::stream(move |out| texts.iter().try_for_each(|it| out.value(it))));
        };
        let directory = scratch.path();
        fs::create_dir(&directory)?;
        fs::write(directory.join("texts"), encode(&texts)?)?;
        Ok(Capture::files(directory, |_| true))
    }

    fn restore(&mut self, applied: LogIndex, state: IncomingState<'_>) -> Result<(), BoxError> {
        let mut texts = Vec::new();
        let version = if let Some(scratch) = &mut self.scratch {
            let directory = scratch.path();
            let version = state.files(&directory)?;
            texts = decode(&fs::read(directory.join("texts"))?)?;
            version
        } else {
            let mut stream = state.stream()?;
            while let Some(text) = stream.value()? {
                texts.push(text);
            }
            stream.version()
        };
        texts.extend((version < VERSION).then(|| format!("from {version}")));
        let mut stored = self.stored.lock().expect("no test has panicked");
        (stored.texts, stored.applied) = (texts, applied);
        Ok(())
    }
}

fn id(index: u64) -> LogId {
    LogId::new(Term(1), LogIndex(index))
}

fn apply(machine: &mut impl StateMachine, index: u64, text: &str) -> Result<(), ApplyError> {
    machine.apply(id(index), &encode(&text).expect("it succeeds"))?;
    Ok(machine.flush(id(index))?)
}

fn captured(machine: &mut impl StateMachine) -> Bytes {
    machine.capture().expect("it succeeds").read_to_end(1 << 20).expect("it succeeds").into()
}

fn texts(machine: &mut impl StateMachine) -> Vec<String> {
    decode(&machine.query(&Bytes::new()).expect("it succeeds")).expect("it succeeds")
}

async fn start<M: RequestTypes>(machine: impl StateMachine) -> TypedHandle<M> {
    let node = leader(Ports::default().single().state_machine(machine)).await;
    assert_eq!(node.identity(), config(1, |_| {}).identity());
    TypedHandle::new(node).time_max(WAIT_MAX)
}

/// The log is compacted up to the durable index.
#[test]
fn only_synced_commits_are_durable() {
    let list = List::<1>::default();
    list.stored.lock().unwrap().applied = LogIndex(10);
    let mut machine = OnDisk::new(list).sync_after(3, 100);
    assert_eq!(machine.applied(), Ok(LogIndex(10)));
    let long = "x".repeat(60);
    for (index, text, durable) in [
        (11, "a", 10),
        (12, "b", 10),
        (13, "c", 13),
        (14, &long, 13),
        (15, &long, 15),
        (16, "", 15),
    ] {
        apply(&mut machine, index, text).unwrap();
        assert_eq!(machine.durable_applied(), Ok(LogIndex(durable)), "at {index}");
    }
    let mut state = captured(&mut machine);
    machine.restore(id(20), &mut state).unwrap();
    assert_eq!(machine.machine().stored.lock().unwrap().syncs, [10, 13, 15, 16, 20]);
}

/// The node continues after a failed capture, and a second sync proves nothing.
#[test]
fn failed_sync_of_a_capture_is_not_repeated() {
    let mut machine = OnDisk::new(List::<1>::default());
    apply(&mut machine, 1, "a").unwrap();
    machine.machine().stored.lock().unwrap().fails = true;
    assert!(machine.capture().is_err());
    assert!(machine.durable_applied().is_err());
    assert!(machine.flush(id(2)).is_err());
}

#[test]
fn error_of_a_command_is_a_storage_failure_unless_it_is_an_apply_error() {
    let mut machine = OnDisk::new(List::<1>::default());
    assert!(matches!(apply(&mut machine, 1, "disk"), Err(ApplyError::Storage(_))));
    assert!(matches!(apply(&mut machine, 1, "later"), Err(ApplyError::Unsupported { .. })));
}

#[test]
fn both_forms_are_restored_unless_a_later_program_captured_them() {
    let directory = tempfile::tempdir().unwrap();
    for as_files in [false, true] {
        let scratch =
            |name| as_files.then(|| Scratch::within(&directory.path().join(name)).unwrap());
        let mut earlier = OnDisk::new(List::<1> { scratch: scratch("1"), ..List::default() });
        let mut later = OnDisk::new(List::<2> { scratch: scratch("2"), ..List::default() });
        let long = "x".repeat(200_000);
        apply(&mut earlier, 1, "a").unwrap();
        apply(&mut earlier, 2, &long).unwrap();
        let mut state = captured(&mut earlier);
        later.state_check().unwrap()(id(2), &state).unwrap();
        later.restore(id(2), &mut state).unwrap();
        assert!(texts(&mut later) == ["a", &long, "from 1"]);

        let mut state = captured(&mut later);
        let refused = earlier.state_check().unwrap()(id(2), &state).unwrap_err();
        assert!(refused.reason.contains("version 2"), "{refused}");
        assert_eq!(earlier.restore(id(2), &mut state), Err(refused));
        drop(earlier.capture());
    }
    assert_eq!(fs::read_dir(directory.path().join("1/scratch")).unwrap().count(), 0);
}

#[test]
fn stream_that_is_truncated_or_extended_is_refused() {
    let mut machine = OnDisk::new(List::<1>::default());
    apply(&mut machine, 1, "a").unwrap();
    apply(&mut machine, 2, "b").unwrap();
    let state = captured(&mut machine);
    // Snapshots stay on disks, and travel between releases.
    assert_eq!(state, &b"raftdsk1\x01\0\0\0\x0c\0\0\0\x02\0\0\0\x01a\x02\0\0\0\x01b\0\0\0\0"[..]);
    for length in 0..state.len() {
        let refused = machine.restore(id(2), &mut state.slice(..length)).unwrap_err();
        assert!(refused.reason.contains("truncated"), "{length} bytes: {refused}");
    }
    assert!(machine.restore(id(2), &mut Bytes::from([&state[..], &[0]].concat())).is_err());
}

#[tokio::test]
async fn command_is_applied_while_a_query_runs_beside_it() {
    let list = List::<1>::default();
    let stored = Arc::clone(&list.stored);
    let (began, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let list = start::<List>(OnDisk::new(list)).await.queries_beside(1, move |()| {
        began.send(())?;
        released.lock().unwrap().recv()?;
        Ok(stored.lock().unwrap().texts.clone())
    });
    let reader = list.clone();
    let read = tokio::spawn(async move { reader.read(&()).await });
    within(has_begun.recv()).await;
    list.propose(&"a".to_owned()).await.unwrap();
    release.send(()).unwrap();
    assert_eq!(read.await.unwrap().unwrap(), ["a"]);

    drop(release);
    assert!(matches!(list.read(&()).await, Err(TypedError::Node(ReadError::Query(_)))));
    list.node().shutdown().await;
    assert_eq!(list.read_with(&(), LOCAL).await, Err(TypedError::Node(ReadError::Stopped)));
}

/// Without a leader the state may be old.
#[test]
fn query_beside_the_machine_waits_for_its_consistency() {
    let mut c = nodes(3);
    let list = TypedHandle::<List>::new(c.node_handle(1)).time_max(A_WHILE);
    let list = list.queries_beside(1, |()| Ok(Vec::new()));
    assert_eq!(c.block_on(list.read_with(&(), LOCAL)), Ok(Vec::new()));
    assert!(matches!(c.block_on(list.read(&())), Err(TypedError::Node(_))));
}

/// A list that waits for a task of the runtime in each command.
struct AsyncList(List);

impl RequestTypes for AsyncList {
    type Command = String;
    type Output = LogIndex;
    type Query = ();
    type Answer = Vec<String>;
}

impl AsyncDiskMachine for AsyncList {
    async fn applied(&mut self) -> Result<LogIndex, BoxError> {
        self.0.applied()
    }

    async fn execute(&mut self, id: LogId, text: String) -> Result<LogIndex, BoxError> {
        tokio::task::yield_now().await;
        self.0.execute(id, tokio::spawn(async move { text.to_uppercase() }).await?)
    }

    async fn commit(&mut self, applied: LogIndex, sync: bool) -> Result<(), BoxError> {
        self.0.commit(applied, sync)
    }

    async fn answer(&mut self, (): ()) -> Result<Vec<String>, BoxError> {
        self.0.answer(())
    }

    async fn state_digest(&mut self) -> Result<Option<StateDigest>, BoxError> {
        self.0.state_digest()
    }

    async fn capture(&mut self) -> Result<Capture, BoxError> {
        self.0.capture()
    }

    async fn restore(&mut self, at: LogIndex, state: IncomingState<'_>) -> Result<(), BoxError> {
        self.0.restore(at, state)
    }
}

fn asynchronous(runtime: Handle) -> impl StateMachine {
    OnDisk::new(Blocking::new(AsyncList(List::default()), runtime))
}

#[tokio::test]
async fn asynchronous_machine_uses_the_runtime_of_its_node() {
    let list = start::<AsyncList>(asynchronous(Handle::current())).await;
    let first = list.propose(&"a".to_owned()).await.unwrap();
    assert_eq!(list.propose(&"b".to_owned()).await, Ok(first.next()));
    assert_eq!(list.read(&()).await.unwrap(), ["A", "B"]);
    list.node().shutdown().await;
}

/// A simulated node does that, for more commands than the budget of a task has.
#[test]
fn asynchronous_machine_can_be_called_from_a_task() {
    let own = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let mut machine = asynchronous(own.handle().clone());
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        (1..=300).for_each(|index| apply(&mut machine, index, "a").unwrap());
    });
    let mut restored = asynchronous(own.handle().clone());
    restored.restore(id(300), &mut captured(&mut machine)).unwrap();
    assert_eq!(texts(&mut restored), ["A"; 300]);
    assert_eq!(restored.state_digest(), Ok(Some(StateDigest { version: 0, value: 300 })));
}
