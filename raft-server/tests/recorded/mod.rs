//! Data directories and messages that were recorded with each release: later releases read them.
//!
//! `tests/recorded/VERSION` holds the data directories of two nodes (`leader` and `learner`), what
//! `raft-server recover` reports of them (`expected.json`), and messages between nodes
//! (`messages.hex`, one on each line). They are never replaced. A release raises the version of the
//! workspace and records its own with:
//!
//! ```sh
//! RECORD=1 cargo test -p raft-server --test main recorded::
//! ```
//!
//! From 0.1.4 on, a recording also has a directory for each of [`requests`], [`service`], [`shards`] and [`witness`].
//! `0.1.3-final` has these for release 0.1.3: the same functions have recorded them with its crates and its program.
//! `0.1.4-final` is that of release 0.1.4, and the first with [`context`] and [`shard_sessions`]. Only it has
//! [`without_identity`].
//!
//! [`upgraded`] has the recording of release 0.1.1, and [`final_code`] further data of release 0.1.2.

#![allow(clippy::unwrap_used, reason = "tests")]

mod context;
mod files;
mod final_code;
mod library;
mod machines;
mod requests;
mod service;
mod shard_sessions;
mod shards;
mod upgraded;
mod without_identity;
mod witness;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use raft_core::ports::{LogStore, SnapshotStore, StateMachine};
use raft_core::{
    Body, ClusterSettings, CommitNotification, DeclineReason, FollowerProposals, FollowerReads,
    LeasePolicy, LogIndex, Message, Rpc, TimeoutNowResponse, wire,
};
use raft_server::kv::state_machine::{CapturedSummary, KvOptions, KvStateMachine};
use raft_storage::{FileSnapshotStore, RocksLogStore, RocksOptions};
use raft_testkit::{Cluster as SimCluster, any, timeout_now};

use self::files::{copy, read_hex, write_hex};
use crate::process::cluster::Cluster;
use crate::process::keys::put_of;
use crate::process::operations::until_pinned;
use crate::process::program::{finish, program};

const KV: KvOptions = KvOptions { block_cache_bytes: 1 << 20, write_buffer_bytes: 1 << 20 };

/// What to do about a recording that cannot be read.
const RECORD_AGAIN: &str = "a release must read it; a new version makes its own recording with RECORD=1 \
                            (see docs/reference/versioning.md)";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded")
}

/// Records this release, if that is requested. The tests wait for it.
fn record() {
    static RECORDED: Once = Once::new();
    RECORDED.call_once(|| {
        if std::env::var_os("RECORD").is_some_and(|record| record == "1") {
            record_in(&own());
        }
    });
}

fn record_in(directory: &Path) {
    if let Err(error) = fs::create_dir(directory) {
        panic!(
            "{}: {error}; a recording is never replaced: raise the version",
            directory.display()
        );
    }
    record_data_directories(directory);
    write_hex(&directory.join("messages.hex"), &messages());
    requests::record_in(&directory.join("requests"));
    service::record_in(&directory.join("service"));
    shards::record_in(&directory.join("shards"));
    context::record_in(&directory.join("context"));
    shard_sessions::record_in(&directory.join("shard-sessions"));
    witness::record_in(&directory.join("witness"));
}

/// The version of the workspace is that of the last release until the next one raises it.
#[test]
#[should_panic(expected = "a recording is never replaced")]
fn existing_recording_is_not_replaced() {
    record_in(tempfile::tempdir().unwrap().path());
}

/// The recordings of all releases that have a leader, a learner and messages.
fn releases() -> Vec<PathBuf> {
    recordings_of("learner").iter().map(|it| it.parent().unwrap().to_owned()).collect()
}

/// The directories with this name in all recordings: that of this release, and at least one more.
fn recordings_of(name: &str) -> Vec<PathBuf> {
    record();
    let all = fs::read_dir(root()).unwrap().map(|entry| entry.unwrap().path().join(name));
    let mut found: Vec<PathBuf> = all.filter(|path| path.is_dir()).collect();
    found.sort();
    assert!(found.contains(&own().join(name)), "this release is recorded: {RECORD_AGAIN}");
    assert!(found.len() > 1, "an earlier release has recorded `{name}`");
    found
}

/// The directory of this release.
fn own() -> PathBuf {
    root().join(env!("CARGO_PKG_VERSION"))
}

/// What the program reports of a data directory.
fn report(data_dir: &Path) -> serde_json::Value {
    let output = finish(program(&["recover", "--output", "json", "--data-dir"]).arg(data_dir));
    assert_eq!(output.code, Some(0), "{}\n{RECORD_AGAIN}", output.stderr);
    output.json()["report"].take()
}

/// The recorded nodes: the only voter, whose log is compacted and which has a snapshot, and a learner
/// that was restored from that snapshot.
const NODES: [(u64, &str); 2] = [(1, "leader"), (2, "learner")];
/// A log that keeps nothing which is durable in the store.
const NOTHING_KEPT: &str = "compaction_kept_entries = 0\ncompaction_kept_bytes = 0\n\
                            compaction_follower_bytes = 0\n";
const KEYS: u64 = 5;

/// Writes in sessions, superseded versions, several memberships, a snapshot, and a restored store.
fn record_data_directories(directory: &Path) {
    let mut cluster = Cluster::new(2);
    for (node, members) in [(1, &[1][..]), (2, &[1, 2])] {
        cluster.list_members(node, members);
        cluster.configure(node, NOTHING_KEPT);
    }
    cluster.start(1);
    cluster.write_keys((0..KEYS).chain(0..2));
    cluster.call(async |client| client.compact_log(&cluster.endpoint(1)).await).unwrap();
    cluster.start_with(2, false);
    let learner = cluster.member(2);
    cluster.succeed(&["members", "add", &learner]);
    cluster.succeed(&["settings", "set", "limit_command_bytes=64KiB"]);
    cluster.call(async |client| until_pinned(client).await);
    cluster.write_keys([KEYS]);
    cluster.until_settled([2]);
    cluster.stop();
    let mut expected = serde_json::Map::new();
    for (node, name) in NODES {
        let data = directory.join(name);
        copy(&cluster.data_dir(node), &data);
        expected.insert(name.to_owned(), report(&cluster.data_dir(node)));
    }
    let expected = serde_json::Value::Object(expected);
    fs::write(directory.join("expected.json"), format!("{expected:#}\n")).unwrap();
}

#[test]
fn data_directories_of_earlier_releases_open() {
    for release in releases() {
        let expected = fs::read_to_string(release.join("expected.json")).unwrap();
        let expected: serde_json::Value = serde_json::from_str(&expected).unwrap();
        for (_, name) in NODES {
            let shown = format!("{} of {}", name, release.display());
            let directory = tempfile::tempdir().unwrap();
            let data = directory.path().join("data");
            copy(&release.join(name), &data);
            let found = report(&data);
            for (field, value) in expected[name].as_object().unwrap() {
                assert_eq!(found[field], *value, "{shown}: {field}");
            }
            assert_eq!(found["snapshots"].as_array().unwrap().len(), 1, "{shown}");
            assert_opens(&data, &shown);
        }
    }
}

/// Opens the stores of a data directory and reads them to their ends.
fn assert_opens(data: &Path, shown: &str) {
    let identity = RocksLogStore::identity_of(data.join("log")).unwrap().unwrap();
    let mut log = RocksLogStore::open(data.join("log"), identity, RocksOptions::default()).unwrap();
    let recovered = log.recover().unwrap();
    let (first, last) = (recovered.base.index.next(), recovered.terms.last());
    assert!(first > LogIndex(KEYS), "{shown}: the log is compacted");
    let entries = log.reader().read(first, last.index, u64::MAX).unwrap();
    assert_eq!(entries.len() as u64, last.index.get() - first.get() + 1, "{shown}");
    let store = KvStateMachine::open(&data.join("store"), identity, &KV).unwrap();
    assert!(store.applied_id() <= last, "{shown}");
    let snapshots = FileSnapshotStore::open(data.join("snapshots"), identity).unwrap();
    for held in snapshots.list() {
        let mut reader = snapshots.open(held.last).unwrap().unwrap();
        let mut restored = KvStateMachine::open(&data.join("restored"), identity, &KV).unwrap();
        restored.restore(held.last, &mut *reader).unwrap();
        let summary = CapturedSummary::read(&mut *restored.capture().unwrap()).unwrap();
        // The key that is written last may be part of it.
        assert!((KEYS..=KEYS + 1).contains(&summary.keys), "{shown}: {summary:?}");
        assert!(summary.sessions > 0 && summary.superseded > 0, "{shown}: {summary:?}");
    }
}

/// A node that is upgraded continues with its data.
#[test]
fn node_of_an_earlier_release_continues() {
    for release in releases() {
        let identity = RocksLogStore::identity_of(release.join("leader/log")).unwrap().unwrap();
        let mut cluster = Cluster::with_id(identity.cluster, 2);
        copy(&release.join("leader"), &cluster.data_dir(1));
        cluster.start(1);
        println!("{}", release.display());
        cluster.expect_written(0..=KEYS);
        cluster.call(async |client| client.put(put_of("key 0", "later")).await).unwrap();
        cluster.stop();
    }
}

/// Settings of the cluster with a value in every field.
fn all_settings() -> ClusterSettings {
    let millis = |millis| Some(Duration::from_millis(millis));
    ClusterSettings {
        election_timeout_min: millis(300),
        heartbeat_interval: millis(60),
        pre_vote: Some(true),
        check_quorum: Some(true),
        lease: Some(LeasePolicy::Off),
        commit_notification: Some(CommitNotification::Immediate),
        kept_entries_max: Some(0),
        kept_bytes_max: Some(0),
        follower_bytes_max: Some(0),
        snapshot_bytes_max: Some(1 << 30),
        append_entries_max: Some(64),
        append_bytes_max: Some(1 << 20),
        command_bytes_max: Some(1 << 10),
    }
}

/// The response of a node that declines to campaign.
fn declined(request: &Message) -> Message {
    let declined = TimeoutNowResponse { reason: DeclineReason::NotVoter };
    let rpc = Rpc::new(request.rpc.term(), Body::TimeoutNowResponse(declined));
    let (from, to) = (request.to, request.from);
    Message { from, to, rpc: rpc.unwrap(), ..request.clone() }
}

/// The number of kinds of messages.
const KINDS: usize = 13;

/// The place of a message among all kinds. A new one is added here, and then the messages are recorded
/// again.
const fn kind(body: &Body) -> usize {
    match body {
        Body::PreVote(_) => 0,
        Body::PreVoteResponse(_) => 1,
        Body::RequestVote(_) => 2,
        Body::RequestVoteResponse(_) => 3,
        Body::AppendEntries(_) => 4,
        Body::AppendEntriesResponse(_) => 5,
        Body::TimeoutNow(_) => 6,
        Body::TimeoutNowResponse(_) => 7,
        Body::ReadIndex(_) => 8,
        Body::ReadIndexResponse(_) => 9,
        Body::InstallSnapshot(_) => 10,
        Body::Propose(_) => 11,
        Body::ProposeResponse(_) => 12,
    }
}

/// Delivers everything, and adds every message on the way.
fn deliver(c: &mut SimCluster, recorded: &mut BTreeSet<Vec<u8>>) {
    for _ in 0..200 {
        let sent = c.messages(&any());
        if sent.is_empty() {
            return;
        }
        recorded.extend(sent.into_iter().map(encoded));
        c.send_all();
        c.handle_all();
    }
}

fn encoded(message: &Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::encode(message, &mut bytes);
    bytes
}

/// The messages of a cluster that elects, replicates, transfers, reads, changes its members and
/// settings, and sends a snapshot.
fn messages() -> Vec<Vec<u8>> {
    let mut recorded = BTreeSet::new();
    let mut c = SimCluster::new(3)
        .keep(0)
        .spares(1)
        .follower_reads(FollowerReads::ReadIndex)
        .follower_proposals(FollowerProposals::Forward)
        .untraced();
    c.campaign(1);
    deliver(&mut c, &mut recorded);
    for command in ["add 1", "add 2"] {
        c.propose(1, command);
        deliver(&mut c, &mut recorded);
    }
    c.propose(2, "add 3");
    deliver(&mut c, &mut recorded);
    c.read(1);
    c.read(2);
    deliver(&mut c, &mut recorded);
    c.update_settings(1, all_settings());
    deliver(&mut c, &mut recorded);
    c.add_learner(1, 4);
    deliver(&mut c, &mut recorded);
    c.cut_off(3);
    c.propose(1, "add 3");
    deliver(&mut c, &mut recorded);
    c.take_snapshot(1);
    c.compact(1);
    c.heal();
    c.heartbeat(1);
    deliver(&mut c, &mut recorded);
    c.transfer(1, 2);
    recorded.insert(encoded(&declined(c.message(&timeout_now()))));
    deliver(&mut c, &mut recorded);
    c.remove(2, 3);
    deliver(&mut c, &mut recorded);
    recorded.into_iter().collect()
}

#[test]
fn messages_of_earlier_releases_are_decoded() {
    for release in releases() {
        let mut kinds = BTreeSet::new();
        for bytes in read_hex(&release.join("messages.hex")) {
            let message = wire::decode(&bytes).unwrap_or_else(|error| {
                panic!("{}: {error}: {bytes:x}\n{RECORD_AGAIN}", release.display())
            });
            assert_eq!(encoded(&message), bytes, "{}", release.display());
            kinds.insert(kind(message.body()));
        }
        let is_own = release == own();
        assert!(!is_own || kinds.len() == KINDS, "only {kinds:?} are recorded: {RECORD_AGAIN}");
    }
}
