//! One host whose two shards have sessions, in `host`, and a backup of both, in `backup`.
//!
//! One session has added `a` and, after a split at `m` and a compaction, `x`. `session.json` has its id.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use raft_core::{ClusterId, GroupId, Membership, NodeId};
use raft_server::Consistency;
use raft_server::groups::GroupHost;
use raft_server::groups::shards::{
    KeyRange, LostRange, MemoryEngine, MemoryShard, ShardBackup, Shards, Upgrades,
};
use raft_server::typed::{CommandId, TypedMachine, decode, encode};
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStores};
use raft_transport_mem::Hub;
use serde::{Deserialize, Serialize};

use super::files::copy;
use crate::process::poll::{PATIENCE, until};
use crate::runtime::block_on;

const NODE: NodeId = NodeId(1);
const CLUSTER: ClusterId = ClusterId(7);

#[derive(Default, Serialize, Deserialize)]
struct Words(BTreeSet<String>);

pub(super) fn record_in(directory: &Path) {
    let data = tempfile::tempdir().unwrap();
    fs::create_dir(directory).unwrap();
    block_on(async {
        let (host, shards) = start(data.path(), CLUSTER).await;
        let (first, all) = (GroupId(1), KeyRange::default());
        shards.create(first, all.clone(), Membership::of_voters([NODE])).await.unwrap();
        let open = async || shards.open_session(first, all.clone(), "web", PATIENCE).await.ok();
        let session = until(open, || "no session".into()).await;
        assert!(add(&shards, session, 1, "a").await);
        shards.split(first, b"m", Some(GroupId(2)), PATIENCE).await.unwrap();
        host.group(first).unwrap().compact().await.unwrap();
        assert!(add(&shards, session, 2, "x").await);
        shards.backup(&all, Some(&directory.join("backup")), PATIENCE).await.unwrap();
        host.shutdown().await;
        fs::write(directory.join("session.json"), session.to_string()).unwrap();
    });
    copy(data.path(), &directory.join("host"));
}

#[test]
fn shards_keep_their_words_and_their_session() {
    for recorded in super::recordings_of("shard-sessions") {
        let data = tempfile::tempdir().unwrap();
        copy(&recorded.join("host"), data.path());
        block_on(async {
            let (host, shards) = start(data.path(), CLUSTER).await;
            assert_continues(&shards, &recorded).await;
            host.shutdown().await;
        });
    }
}

#[test]
fn backup_of_shards_is_restored_with_its_session() {
    for recorded in super::recordings_of("shard-sessions") {
        let data = tempfile::tempdir().unwrap();
        let backup = ShardBackup::open(recorded.join("backup")).unwrap();
        backup.verify().unwrap();
        block_on(async {
            let (host, shards) = start(data.path(), ClusterId(8)).await;
            for (group, piece) in (10..).map(GroupId).zip(backup.pieces()) {
                let lost = LostRange::confirm_stopped(piece.keys.clone(), []);
                let founders = Membership::of_voters([NODE]);
                shards.restore(group, founders, &lost, &backup, PATIENCE).await.unwrap();
            }
            assert_continues(&shards, &recorded).await;
            host.shutdown().await;
        });
    }
}

async fn assert_continues(shards: &Shards, recorded: &Path) {
    let session = fs::read_to_string(recorded.join("session.json")).unwrap().parse().unwrap();
    assert_eq!(words_beside(shards, "a").await, ["a"]);
    assert_eq!(words_beside(shards, "x").await, ["x"]);
    assert!(add(shards, session, 2, "x").await, "the first output");
    assert!(!add(shards, session, 3, "x").await);
}

async fn start(data: &Path, cluster: ClusterId) -> (GroupHost, Shards) {
    let options = FileLogOptions::default();
    let (log, identity) =
        FileLogStore::open_host(data.join("log"), cluster, NODE, options).unwrap();
    let builder = GroupHost::builder(identity)
        .store(log)
        .snapshots(FileSnapshotStores::open(data.join("snapshots"), identity).unwrap())
        .connect(|inbox| Ok(Hub::new().join(NODE, inbox)));
    let host = builder.start().await.unwrap();
    let engine = MemoryEngine::<Words>::new(&host);
    let shards = Shards::open_managed(&host, engine, Upgrades::OnCommand).await.unwrap();
    assert!(shards.recover().await.failed.is_empty());
    (host, shards)
}

/// Whether the word was new.
async fn add(shards: &Shards, session: u64, serial: u64, word: &str) -> bool {
    let (id, command) = (CommandId { owner: "web", session, serial }, encode(&word).unwrap());
    let execute = async || {
        let keys = KeyRange::single(word.as_bytes());
        shards.execute(shards.find(&keys.start)?.group, keys, id, &command, PATIENCE).await.ok()
    };
    decode(&until(execute, || format!("{word} is not added")).await).unwrap()
}

/// The words of the shard that owns this one.
async fn words_beside(shards: &Shards, word: &str) -> Vec<String> {
    let read = async || {
        let shard = shards.find(word.as_bytes())?;
        shards.read(shard.group, shard.keys, &[], Consistency::Linearizable, PATIENCE).await.ok()
    };
    decode(&until(read, || format!("no shard serves {word}")).await).unwrap()
}

impl TypedMachine for Words {
    type Command = String;
    type Output = bool;
    type Query = ();
    type Answer = Vec<String>;

    fn execute(&mut self, word: String) -> bool {
        self.0.insert(word)
    }

    fn answer(&self, (): ()) -> Vec<String> {
        self.0.iter().cloned().collect()
    }
}

impl MemoryShard for Words {
    fn split_off(&mut self, at: &[u8]) -> Self {
        Self(self.0.split_off(str::from_utf8(at).unwrap()))
    }

    fn append(&mut self, next: Self) {
        self.0.extend(next.0);
    }
}
