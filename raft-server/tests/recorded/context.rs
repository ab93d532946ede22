//! A [`Service`] of one node whose machine has a context, in memory and on disk.
//!
//! The machine keeps the time of each word. The log was compacted between `one` and `two`, which a session has sent.
//! `state.json` has that session and the state.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::LogIndex;
use raft_server::service::{Running, Service};
use raft_server::typed::{
    Capture, CommandId, Context, DiskMachine, InMemory, IncomingState, OnDisk, RequestTypes,
    TypedHandle, TypedMachine, Versioned, decode, encode,
};
use raft_server::{BoxError, NodeHandle};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::files::copy;
use super::service::launch;
use crate::process::poll::{PATIENCE, until};
use crate::runtime::block_on;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Diary(Vec<(String, Duration)>);

/// An engine of one file.
struct Engine {
    file: PathBuf,
    applied: LogIndex,
    diary: Diary,
}

fn in_memory() -> Service<InMemory<Diary>> {
    Service::new(|_| Ok(InMemory(Diary::default())))
}

fn on_disk() -> Service<OnDisk<Engine>> {
    Service::new(|data| Ok(OnDisk::new(Engine::open(data)?)))
}

pub(super) fn record_in(directory: &Path) {
    block_on(record(&directory.join("in-memory"), in_memory()));
    block_on(record(&directory.join("on-disk"), on_disk()));
}

async fn record(directory: &Path, service: Service<impl Versioned>) {
    let site = tempfile::tempdir().unwrap();
    let running = start(&site, service).await;
    let node = &running.node;
    let session = until(async || node.open_session("web").await.ok(), || "no session".into()).await;
    execute(node, session, 1, "one").await;
    node.compact().await.unwrap();
    execute(node, session, 2, "two").await;
    let state = serde_json::to_string(&(session, read(node).await)).unwrap();
    running.shut_down().await.unwrap();
    copy(&site.path().join("data"), &directory.join("data"));
    fs::write(directory.join("state.json"), state).unwrap();
}

#[test]
fn machine_with_a_context_keeps_its_times_and_its_session() {
    for recorded in super::recordings_of("context") {
        block_on(assert_continues(&recorded.join("in-memory"), in_memory()));
        block_on(assert_continues(&recorded.join("on-disk"), on_disk()));
    }
}

async fn assert_continues(directory: &Path, service: Service<impl Versioned>) {
    let (session, recorded): (u64, Diary) =
        serde_json::from_slice(&fs::read(directory.join("state.json")).unwrap()).unwrap();
    let site = tempfile::tempdir().unwrap();
    copy(&directory.join("data"), &site.path().join("data"));
    let running = start(&site, service).await;
    let node = &running.node;
    assert_eq!(read(node).await, recorded, "{}", directory.display());
    assert_eq!(execute(node, session, 2, "two").await, 1, "the first output");
    assert_eq!(execute(node, session, 3, "three").await, 2);
    let Diary(words) = read(node).await;
    assert!(words[1].1 > Duration::ZERO && words[2].1 >= words[1].1, "{words:?}");
    running.shut_down().await.unwrap();
}

/// Returns once the node serves.
async fn start(site: &TempDir, service: Service<impl Versioned>) -> Running {
    let running = launch(site, service).await;
    read(&running.node).await;
    running
}

async fn read(node: &NodeHandle) -> Diary {
    TypedHandle::<Diary>::new(node.clone()).time_max(PATIENCE).read(&()).await.unwrap()
}

async fn execute(node: &NodeHandle, session: u64, serial: u64, word: &str) -> usize {
    let (id, command) = (CommandId { owner: "web", session, serial }, encode(&word).unwrap());
    let execute = async || node.execute(Some(id), &command).await.ok();
    decode(&until(execute, || format!("{word} is not executed")).await).unwrap()
}

impl TypedMachine for Diary {
    const HAS_CONTEXT: bool = true;
    type Command = String;
    /// The place of the word.
    type Output = usize;
    type Query = ();
    type Answer = Self;

    fn execute_in(&mut self, context: &mut Context, word: String) -> usize {
        self.0.push((word, context.time()));
        self.0.len() - 1
    }

    fn answer(&self, (): ()) -> Self {
        self.clone()
    }
}

impl Engine {
    fn open(data: &Path) -> Result<Self, BoxError> {
        let file = data.join("diary.json");
        let (applied, diary) = if file.exists() {
            serde_json::from_slice(&fs::read(&file)?)?
        } else {
            (LogIndex::ZERO, Diary::default())
        };
        Ok(Self { file, applied, diary })
    }
}

impl RequestTypes for Engine {
    type Command = String;
    type Output = usize;
    type Query = ();
    type Answer = Diary;
}

impl DiskMachine for Engine {
    const CONTEXT_SINCE: Option<u32> = Some(1);

    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(self.applied)
    }

    fn execute_in(&mut self, context: &mut Context, word: String) -> Result<usize, BoxError> {
        Ok(self.diary.execute_in(context, word))
    }

    fn commit(&mut self, applied: LogIndex, _: bool) -> Result<(), BoxError> {
        self.applied = applied;
        Ok(fs::write(&self.file, serde_json::to_vec(&(applied, &self.diary))?)?)
    }

    fn answer(&mut self, (): ()) -> Result<Diary, BoxError> {
        Ok(self.diary.clone())
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let diary = self.diary.clone();
        Ok(Capture::stream(move |out| out.value(&diary)))
    }

    fn restore(&mut self, _: LogIndex, _: IncomingState<'_>) -> Result<(), BoxError> {
        Err("the engine has its data, and needs no snapshot".into())
    }
}
