//! A [`Service`] of one node with sessions, in memory and on disk, at three stages of a switch of versions.
//!
//! Each word is the only command of a session. The switch turns the words before it into capitals. `sessions.json` has
//! the ids of these sessions, and the identity of the history.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::{ClusterId, LogId, LogIndex, NodeId};
use raft_server::certificates::write_cluster;
use raft_server::service::config::{self, ProgramKind};
use raft_server::service::{Running, Service, Surroundings};
use raft_server::typed::{
    Capture, CommandId, DiskMachine, IncomingState, OnDisk, RequestTypes, TypedHandle,
    TypedMachine, Upgrade, Versioned, decode, encode,
};
use raft_server::{BoxError, CommandError, NodeHandle};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::files::copy;
use crate::process::poll::{PATIENCE, until};
use crate::runtime::block_on;

const WORDS: [&str; 4] = ["one", "two", "three", "four"];
/// The name of each stage, its version, and its words.
const STAGES: [(&str, u32, &str); 3] = [
    // The log was compacted between the two words.
    ("before", 1, "one two"),
    // The switch is in the log after that.
    ("switched", 2, "ONE TWO three"),
    // The log was compacted again before the last word.
    ("after", 2, "ONE TWO three four"),
];
const CONFIG: &str = r#"
node_id = 1
data_dir = "data"
members = [{ id = 1, peer = "127.0.0.1:1", client = "127.0.0.1:2" }]
listen_peer = "127.0.0.1:0"
listen_client = "off"
listen_http = "off"
tls_ca = "ca.pem"
tls_certificate = "node-1.pem"
tls_key = "node-1.key"
compaction_kept_entries = 0
compaction_kept_bytes = 0
recording_bytes = 0
shutdown_grace = "60s"
"#;

#[derive(Default, Serialize, Deserialize)]
struct Recorded {
    sessions: Vec<u64>,
    history: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct List<const VERSION: u32>(Vec<String>);

/// An engine of one file.
struct Engine {
    file: PathBuf,
    applied: LogIndex,
    version: u32,
    list: List<1>,
}

fn in_memory() -> Service<Upgrade<List<1>, List<2>>> {
    Service::new(|_| Ok(Upgrade::new(List::default()))).upgrade_on_command()
}

fn on_disk() -> Service<OnDisk<Engine>> {
    Service::new(|data| Ok(OnDisk::new(Engine::open(data)?))).upgrade_on_command()
}

pub(super) fn record_in(directory: &Path) {
    block_on(record_stages(&directory.join("in-memory"), in_memory()));
    block_on(record_stages(&directory.join("on-disk"), on_disk()));
}

async fn record_stages(directory: &Path, service: Service<impl Versioned>) {
    let (site, mut recorded) = (tempfile::tempdir().unwrap(), Recorded::default());
    for (stage, ..) in STAGES {
        let running = start(&site, service.clone()).await;
        let node = &running.node;
        if stage == "before" {
            add_word(node, &mut recorded).await;
        }
        if stage == "switched" {
            node.upgrade(PATIENCE).await.unwrap();
        } else {
            node.compact().await.unwrap();
        }
        add_word(node, &mut recorded).await;
        recorded.history = node.history_now().id.map(|it| it.0);
        running.shut_down().await.unwrap();
        copy(&site.path().join("data"), &directory.join(stage));
    }
    fs::write(directory.join("sessions.json"), serde_json::to_string(&recorded).unwrap()).unwrap();
}

async fn add_word(node: &NodeHandle, recorded: &mut Recorded) {
    let session = until(async || node.open_session("web").await.ok(), || "no session".into()).await;
    execute(node, session, 1, WORDS[recorded.sessions.len()]).await.unwrap();
    recorded.sessions.push(session);
}

#[test]
fn service_keeps_its_sessions_its_version_and_its_identity() {
    for recorded in super::recordings_of("service") {
        block_on(assert_stages_continue(&recorded.join("in-memory"), in_memory()));
        block_on(assert_stages_continue(&recorded.join("on-disk"), on_disk()));
    }
}

async fn assert_stages_continue(directory: &Path, service: Service<impl Versioned>) {
    let Recorded { sessions, history } =
        serde_json::from_slice(&fs::read(directory.join("sessions.json")).unwrap()).unwrap();
    for (stage, version, words) in STAGES {
        let site = tempfile::tempdir().unwrap();
        copy(&directory.join(stage), &site.path().join("data"));
        let running = start(&site, service.clone()).await;
        let (node, count) = (&running.node, words.split(' ').count());
        assert_eq!(read(node).await, words, "{}", directory.display());
        assert_eq!(node.machine_versions(), Some((version, 2)), "{stage}");
        assert_eq!(node.history_now().id.map(|it| it.0), Some(history.unwrap()), "{stage}");

        assert_eq!(node.upgrade(PATIENCE).await, Ok(2));
        for place in 0..count {
            let repeated = execute(node, sessions[place], 1, WORDS[place]).await;
            assert_eq!(repeated, Ok(place), "{stage}: the first output");
        }
        assert_eq!(execute(node, sessions[0], 2, "last").await, Ok(count));
        let switched = words.replace("one two", "ONE TWO");
        assert_eq!(read(node).await, format!("{switched} last"));
        running.shut_down().await.unwrap();
    }
}

/// Returns once the node serves.
async fn start(site: &TempDir, service: Service<impl Versioned>) -> Running {
    let running = launch(site, service).await;
    read(&running.node).await;
    running
}

/// Starts the only node of a service, with its data in `data` of this directory.
pub(super) async fn launch(site: &TempDir, service: Service<impl Versioned>) -> Running {
    let (cluster, file) = (ClusterId(7), site.path().join("node.toml"));
    write_cluster(site, cluster, [NodeId(1)]).unwrap();
    let is_new = !site.path().join("data").exists();
    fs::write(&file, format!("cluster_id = '{cluster}'\nbootstrap = {is_new}{CONFIG}")).unwrap();
    let config = config::load_for(ProgramKind::Typed, Default::default(), Some(&file)).unwrap().0;
    let running = service.start(config, Surroundings::default()).await.unwrap();
    running.node.campaign().await;
    running
}

async fn read(node: &NodeHandle) -> String {
    TypedHandle::<List<2>>::new(node.clone()).time_max(PATIENCE).read(&()).await.unwrap()
}

async fn execute(
    node: &NodeHandle,
    session: u64,
    serial: u64,
    word: &str,
) -> Result<usize, CommandError> {
    let id = CommandId { owner: "web", session, serial };
    Ok(decode(&node.execute(Some(id), &encode(&word)?).await?)?)
}

impl<const VERSION: u32> TypedMachine for List<VERSION> {
    const STATE_VERSION: u32 = VERSION;
    type Command = String;
    /// The place of the word.
    type Output = usize;
    type Query = ();
    type Answer = String;

    fn execute(&mut self, word: String) -> usize {
        self.0.push(word);
        self.0.len() - 1
    }

    fn answer(&self, (): ()) -> String {
        self.0.join(" ")
    }
}

impl From<List<1>> for List<2> {
    fn from(List(words): List<1>) -> Self {
        Self(words.iter().map(|word| word.to_uppercase()).collect())
    }
}

impl Engine {
    fn open(data: &Path) -> Result<Self, BoxError> {
        let file = data.join("words.json");
        let (applied, version, list) = if file.exists() {
            serde_json::from_slice(&fs::read(&file)?)?
        } else {
            (LogIndex::ZERO, 1, List::default())
        };
        Ok(Self { file, applied, version, list })
    }
}

impl RequestTypes for Engine {
    type Command = String;
    type Output = usize;
    type Query = ();
    type Answer = String;
}

impl DiskMachine for Engine {
    const STATE_VERSION: u32 = 2;

    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(self.applied)
    }

    fn execute(&mut self, _: LogId, word: String) -> Result<usize, BoxError> {
        Ok(self.list.execute(word))
    }

    fn commit(&mut self, applied: LogIndex, _: bool) -> Result<(), BoxError> {
        self.applied = applied;
        Ok(fs::write(&self.file, serde_json::to_vec(&(applied, self.version, &self.list))?)?)
    }

    fn answer(&mut self, (): ()) -> Result<String, BoxError> {
        Ok(self.list.answer(()))
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let state = (self.version, self.list.0.clone());
        Ok(Capture::stream(move |out| out.value(&state)))
    }

    fn restore(&mut self, _: LogIndex, _: IncomingState<'_>) -> Result<(), BoxError> {
        Err("the engine has its data, and needs no snapshot".into())
    }

    fn stored_version(&self) -> u32 {
        self.version
    }

    fn upgrade(&mut self, _: LogId) -> Result<(), BoxError> {
        self.list.0 = List::<2>::from(std::mem::take(&mut self.list)).0;
        self.version = 2;
        Ok(())
    }
}
