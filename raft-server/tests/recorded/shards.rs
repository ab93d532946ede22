//! Four hosts whose shards were stopped in the middle of each activity. They have a [`MemoryEngine`].
//!
//! | shard | keys | state |
//! | --- | --- | --- |
//! | 1 | a, b | serves, and has merged shard 2 |
//! | 3, 4 | c, d | 3 splits off 4, which has committed nothing |
//! | 5, 6 | e, f | 5 has split off 6 and merges it again; 6 is frozen on hosts 1 and 2 |
//! | 7 | g | moves from host 3 to host 4, which is a learner without data |
//! | 8 | h | has moved from host 3 to host 4 |
//! | 9 | i | moves from host 3 to host 4, which has missed the notes in `notes.hex` |
//! | 10, 11 | j, k | 10 has aborted its merge of 11, which is still frozen |
//! | 12 | l | serves; its learner on host 4 has stored a snapshot, and has stopped before it has restored it |
//!
//! Each letter has two words: the logs were compacted between `a1` and `a2`. `host-1.json` lists the shards of host 1.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::ports::{Inbox, PeerAddress, SnapshotOffer, SnapshotResponse};
use raft_core::{ClusterId, GroupId, MemberInfo, Membership, MembershipChange, Message, NodeId};
use raft_server::Consistency;
use raft_server::groups::GroupHost;
use raft_server::groups::shards::Activity::{AbortingMerge, Frozen, Merging, Moving, Splitting};
use raft_server::groups::shards::{Activity, KeyRange, MemoryEngine, MemoryShard, Shard, Shards};
use raft_server::typed::{TypedMachine, decode, encode};
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStores};
use raft_transport_mem::Hub;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::files::{copy, read_hex, write_hex};
use crate::process::poll::{PATIENCE, until};
use crate::runtime::block_on;

/// The shards that the operator creates, with their first keys and their ends.
const CREATED: [(u64, &str, &str); 10] = [
    (1, "a", "b"),
    (2, "b", "c"),
    (3, "c", "e"),
    (5, "e", "g"),
    (7, "g", "h"),
    (8, "h", "i"),
    (9, "i", "j"),
    (10, "j", "k"),
    (11, "k", "l"),
    (12, "l", "m"),
];
const LETTERS: &str = "abcdefghijkl";
const FROM: NodeId = NodeId(3);
const TO: NodeId = NodeId(4);

/// The state of each shard on host 1.
const ACTIVITIES: [(u64, Option<Activity>); 11] = [
    (1, None),
    (3, Some(Splitting(GroupId(4)))),
    (4, None),
    (5, Some(Merging(GroupId(6)))),
    (6, Some(Frozen(GroupId(5)))),
    (7, Some(Moving(FROM, TO))),
    (8, None),
    (9, Some(Moving(FROM, TO))),
    (10, Some(AbortingMerge(GroupId(11)))),
    (11, Some(Frozen(GroupId(10)))),
    (12, None),
];

/// A shard, the letters of its words, and its hosts.
type Placed = (u64, &'static str, &'static [u64]);

/// The shards once every activity has ended.
const COMPLETED: [Placed; 10] = [
    (1, "ab", &[1, 2, 3]),
    (3, "c", &[1, 2, 3]),
    (4, "d", &[1, 2, 3]),
    (5, "ef", &[1, 2, 3]),
    (7, "g", &[1, 2, 4]),
    (8, "h", &[1, 2, 4]),
    (9, "i", &[1, 2, 4]),
    (10, "j", &[1, 2, 3]),
    (11, "k", &[1, 2, 3]),
    (12, "l", &[1, 2, 3, 4]),
];

/// Has the next restore of shard 12 on host 4 fail.
static RESTORE_FAILS: AtomicBool = AtomicBool::new(false);

#[derive(Default, Serialize, Deserialize)]
#[serde(try_from = "BTreeSet<String>")]
struct Words<const IS_ON_HOST_4: bool>(BTreeSet<String>);

/// What the network withholds.
#[derive(Default)]
struct Withheld {
    /// The messages of a group to a host.
    messages: Vec<(u64, u64)>,
    /// If set, host 4 receives no notes, and those about shards from host 1 are added here.
    notes: Option<Vec<Vec<u8>>>,
}

struct Filtered(NodeId, Arc<dyn Inbox>, Arc<Mutex<Withheld>>);

struct World {
    data: TempDir,
    hub: Hub,
    withheld: Arc<Mutex<Withheld>>,
    hosts: Vec<GroupHost>,
}

pub(super) fn record_in(directory: &Path) {
    block_on(async {
        let mut world = World::new();
        world.start_all().await;
        complete_operations(&world).await;
        interrupt_restore(&world).await;
        begin_operations(&world).await;
        (1..=4).for_each(|node| world.hub.isolate(NodeId(node)));
        world.stop().await;
        copy(world.data.path(), directory);
        let (host, _) = world.open(1).await;
        let listed = serde_json::json!(Shards::of(&host).unwrap().list());
        host.shutdown().await;
        fs::write(directory.join("host-1.json"), format!("{listed}\n")).unwrap();
        let notes = world.withheld.lock().unwrap().notes.take().unwrap();
        write_hex(&directory.join("notes.hex"), &notes);
    });
}

async fn complete_operations(world: &World) {
    let shards = world.at(1);
    for (group, start, end) in CREATED {
        for node in 1..=3 {
            let keys = KeyRange::new(start.as_bytes(), end.as_bytes());
            let founders = Membership::of_voters([1, 2, 3].map(NodeId));
            world.at(node).create(GroupId(group), keys, founders).await.unwrap();
        }
    }
    world.write(1).await;
    shards.merge(GroupId(1), b"b", PATIENCE).await.unwrap();
    shards.split(GroupId(5), b"f", Some(GroupId(6)), PATIENCE).await.unwrap();
    shards.move_member(GroupId(8), FROM, TO, PATIENCE).await.unwrap();
    world.until_destroyed(&[(1, 2), (2, 2), (3, 2), (3, 8)]).await;
    for host in &world.hosts {
        for member in host.groups().into_iter().filter_map(|group| host.group(group)) {
            member.transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
            member.compact().await.unwrap();
        }
    }
    world.write(2).await;
}

/// A host keeps the snapshot of a shard only until it is restored.
async fn interrupt_restore(world: &World) {
    RESTORE_FAILS.store(true, Ordering::Relaxed);
    let change = MembershipChange::AddLearner { node: TO, info: MemberInfo::default() };
    let member = world.host(1).group(GroupId(12)).unwrap();
    member.change_membership_within(change, None, PATIENCE).await.unwrap();
    let has_failed = async || (!RESTORE_FAILS.load(Ordering::Relaxed)).then_some(());
    until(has_failed, || "host 4 restores no snapshot".into()).await;
}

/// The merge that is to go on is the last: it is aborted after five election timeouts.
async fn begin_operations(world: &World) {
    let shards = &world.at(1);
    let withhold = |messages: &[_]| world.withheld.lock().unwrap().messages.extend(messages);
    withhold(&[(4, 1), (4, 2), (4, 3), (7, 4), (11, 3)]);
    world.begin(3, shards.split(GroupId(3), b"d", Some(GroupId(4)), PATIENCE)).await;
    world.begin(7, shards.move_member(GroupId(7), FROM, TO, PATIENCE)).await;
    let has_learner = || shards.find(b"g").unwrap().members().any(|it| it == TO);
    until(async || has_learner().then_some(()), || "shard 7 has no learner".into()).await;

    world.begin(11, shards.merge(GroupId(10), b"k", PATIENCE)).await;
    withhold(&[(11, 2)]);
    world.begin(10, shards.abort(GroupId(10), PATIENCE)).await;

    world.withheld.lock().unwrap().notes = Some(Vec::new());
    world.begin(9, shards.move_member(GroupId(9), FROM, TO, PATIENCE)).await;
    world.withheld.lock().unwrap().notes = Some(Vec::new());
    let count = || world.withheld.lock().unwrap().notes.as_ref().map_or(0, Vec::len);
    until(async || (count() >= 8).then_some(()), || "host 1 sends no notes".into()).await;

    withhold(&[(6, 3)]);
    world.begin(6, shards.merge(GroupId(5), b"f", PATIENCE)).await;
    assert_eq!(activities(shards), ACTIVITIES);
}

#[test]
fn shards_open_in_each_activity_and_as_they_were_described() {
    for recorded in super::recordings_of("shards") {
        let listed = fs::read(recorded.join("host-1.json")).unwrap();
        block_on(async {
            let world = World::copied(&recorded);
            let (host, _) = world.open(1).await;
            let shards = Shards::of(&host).unwrap();
            assert_eq!(activities(&shards), ACTIVITIES);
            assert_eq!(shards.list(), serde_json::from_slice::<Vec<Shard>>(&listed).unwrap());
            let form: serde_json::Value = serde_json::from_slice(&listed).unwrap();
            assert_eq!(serde_json::json!(shards.list()), form);
            assert!(host.is_destroyed(GroupId(2)));
            host.shutdown().await;
        });
    }
}

#[test]
fn activities_complete_with_every_word_and_further_operations_follow() {
    for recorded in super::recordings_of("shards") {
        block_on(async {
            let mut world = World::copied(&recorded);
            world.start_all().await;
            world.expect(&COMPLETED, 2).await;
            let merged = [1, 2, 3].map(|node| [(node, 2), (node, 6)]).concat();
            world.until_destroyed(&[&merged[..], &[(3, 7), (3, 8), (3, 9)]].concat()).await;

            world.write(3).await;
            let shards = world.at(1);
            shards.merge(GroupId(10), b"k", PATIENCE).await.unwrap();
            shards.split(GroupId(1), b"b", Some(GroupId(13)), PATIENCE).await.unwrap();
            shards.move_member(GroupId(8), TO, FROM, PATIENCE).await.unwrap();
            let mut placed = COMPLETED.to_vec();
            placed.retain(|(group, ..)| ![1, 8, 10, 11].contains(group));
            let changed = [(1, "a"), (8, "h"), (10, "jk"), (13, "b")];
            placed.extend(changed.map(|(group, letters)| (group, letters, &[1, 2, 3][..])));
            placed.sort_unstable();
            world.stop().await;
            world.start_all().await;
            world.expect(&placed, 3).await;
            world.stop().await;
        });
    }
}

#[test]
fn stored_snapshot_is_restored_without_another_host() {
    for recorded in super::recordings_of("shards") {
        block_on(async {
            let world = World::copied(&recorded);
            let (host, _) = world.open(4).await;
            let shards = Shards::of(&host).unwrap();
            assert_eq!(shards.find(b"l"), None);
            assert!(shards.recover().await.failed.is_empty());
            let shard = until(async || shards.find(b"l"), || host.explain().to_string()).await;
            assert_eq!(
                words_in(&shards, shard, Consistency::Local { staleness_max: None }).await,
                ["l1", "l2"]
            );
            host.shutdown().await;
        });
    }
}

/// A host that is upgraded must still be a destination for the others.
#[test]
fn notes_of_a_move_create_the_member_at_its_destination() {
    for recorded in super::recordings_of("shards") {
        let notes = read_hex(&recorded.join("notes.hex"));
        block_on(async {
            let world = World::copied(&recorded);
            let (host, inbox) = world.open(4).await;
            assert_eq!(host.groups(), [7, 8, 12].map(GroupId));
            let has_joined = async || {
                notes.iter().for_each(|it| inbox.deliver_from_host(NodeId(1), it.clone()));
                host.group(GroupId(9))
            };
            until(has_joined, || host.explain().to_string()).await;
            host.shutdown().await;
        });
    }
}

async fn words_in(shards: &Shards, shard: Shard, level: Consistency) -> Vec<String> {
    decode(&shards.read(shard.group, shard.keys, &[], level, PATIENCE).await.unwrap()).unwrap()
}

fn activities(shards: &Shards) -> Vec<(u64, Option<Activity>)> {
    shards.list().iter().map(|it| (it.group.get(), it.activity())).collect()
}

impl World {
    fn new() -> Self {
        let (data, hub) = (tempfile::tempdir().unwrap(), Hub::new());
        Self { data, hub, withheld: Arc::default(), hosts: Vec::new() }
    }

    fn copied(recorded: &Path) -> Self {
        let world = Self::new();
        copy(recorded, world.data.path());
        world
    }

    /// Starts a host, but none of its shards.
    async fn open(&self, node: u64) -> (GroupHost, Arc<dyn Inbox>) {
        let (data, node) = (self.data.path().join(format!("host-{node}")), NodeId(node));
        fs::create_dir_all(&data).unwrap();
        let options = FileLogOptions::default();
        let (log, identity) =
            FileLogStore::open_host(data.join("log"), ClusterId(7), node, options).unwrap();
        let mut settings = GroupHost::settings();
        // A merge must outlast the elections after a start, also on a busy machine.
        settings.election_timeout_min = Duration::from_secs(2);
        let (hub, withheld) = (self.hub.clone(), Arc::clone(&self.withheld));
        let (connected, inboxes) = std::sync::mpsc::channel();
        let builder = GroupHost::builder(identity)
            .settings(settings)
            .spread_leaders(false)
            .peers((1..=4).map(|peer| PeerAddress::new(NodeId(peer), "")).collect())
            .store(log)
            .snapshots(FileSnapshotStores::open(data.join("snapshots"), identity).unwrap())
            .connect(move |inbox| {
                connected.send(Arc::clone(&inbox)).unwrap();
                Ok(hub.join(node, Arc::new(Filtered(node, inbox, withheld))))
            });
        let host = builder.start().await.unwrap();
        if node == TO {
            Shards::open(&host, MemoryEngine::<Words<true>>::new(&host)).await.unwrap();
        } else {
            Shards::open(&host, MemoryEngine::<Words<false>>::new(&host)).await.unwrap();
        }
        (host, inboxes.recv().unwrap())
    }

    async fn start_all(&mut self) {
        for node in 1..=4 {
            self.hosts.push(self.open(node).await.0);
        }
        for node in 1..=4 {
            let failed = self.at(node).recover().await.failed;
            assert!(failed.is_empty(), "host {node}: {failed:?}");
        }
    }

    async fn stop(&mut self) {
        join_all(self.hosts.iter().map(GroupHost::shutdown)).await;
        self.hosts.clear();
    }

    fn host(&self, node: u64) -> &GroupHost {
        &self.hosts[usize::try_from(node - 1).unwrap()]
    }

    fn at(&self, node: u64) -> Shards {
        Shards::of(self.host(node)).unwrap()
    }

    /// Adds the word with this number to each letter.
    async fn write(&self, number: u32) {
        let shards = self.at(1);
        for word in LETTERS.chars().map(|letter| format!("{letter}{number}")) {
            let put = async || {
                let (keys, command) = (KeyRange::single(word.as_bytes()), encode(&word).unwrap());
                shards.propose(shards.find(&keys.start)?.group, keys, &command, PATIENCE).await.ok()
            };
            until(put, || format!("{word} is not written")).await;
        }
    }

    /// Runs a call until a shard has its activity on hosts 1 and 2.
    async fn begin(&self, group: u64, call: impl Future<Output: std::fmt::Debug>) {
        let wanted = ACTIVITIES.iter().find(|it| it.0 == group).unwrap();
        let has_begun = || [1, 2].iter().all(|&it| activities(&self.at(it)).contains(wanted));
        tokio::select! {
            outcome = call => panic!("shard {group}: {outcome:?}"),
            () = until(async || has_begun().then_some(()), || format!("not {wanted:?}")) => {}
        }
    }

    /// Waits until each host has the tombstone of a group.
    async fn until_destroyed(&self, members: &[(u64, u64)]) {
        for &(node, group) in members {
            let is_destroyed = async || self.host(node).is_destroyed(GroupId(group)).then_some(());
            until(is_destroyed, || format!("host {node} keeps shard {group}")).await;
        }
    }

    /// Waits until the hosts have just these idle shards, and asserts that each member has all words up to a number.
    async fn expect(&self, placed: &[Placed], number_max: u32) {
        for node in 1..=4 {
            let shards = self.at(node);
            let here = Vec::from_iter(placed.iter().filter(|it| it.2.contains(&node)));
            let idle = Vec::from_iter(here.iter().map(|it| (it.0, None)));
            let is_idle = async || (activities(&shards) == idle).then_some(());
            until(is_idle, || format!("host {node} has {:?}", activities(&shards))).await;
            for &(group, letters, hosts) in here {
                let shard = until(
                    async || shards.describe(GroupId(group), PATIENCE).await.ok(),
                    || format!("shard {group} does not run on host {node}"),
                );
                let shard = shard.await;
                let voters = shard.members().filter(|&it| shard.is_voter(it)).count();
                assert_eq!(Vec::from_iter(shard.members().map(NodeId::get)), hosts, "{shard:?}");
                assert_eq!(voters, 3, "{shard:?}");
                let words = words_in(&shards, shard, Consistency::Linearizable).await;
                let of = |letter| (1..=number_max).map(move |number| format!("{letter}{number}"));
                assert_eq!(words, Vec::from_iter(letters.chars().flat_map(of)), "host {node}");
            }
        }
    }
}

impl<const IS_ON_HOST_4: bool> TryFrom<BTreeSet<String>> for Words<IS_ON_HOST_4> {
    type Error = &'static str;

    fn try_from(words: BTreeSet<String>) -> Result<Self, Self::Error> {
        let fails =
            IS_ON_HOST_4 && words.contains("l1") && RESTORE_FAILS.swap(false, Ordering::Relaxed);
        if fails { Err("the restore is interrupted") } else { Ok(Self(words)) }
    }
}

impl<const IS_ON_HOST_4: bool> TypedMachine for Words<IS_ON_HOST_4> {
    type Command = String;
    type Output = ();
    type Query = ();
    type Answer = Vec<String>;

    fn execute(&mut self, word: String) {
        self.0.insert(word);
    }

    fn answer(&self, (): ()) -> Vec<String> {
        self.0.iter().cloned().collect()
    }
}

impl<const IS_ON_HOST_4: bool> MemoryShard for Words<IS_ON_HOST_4> {
    fn split_off(&mut self, at: &[u8]) -> Self {
        Self(self.0.split_off(str::from_utf8(at).unwrap()))
    }

    fn append(&mut self, next: Self) {
        self.0.extend(next.0);
    }
}

impl Inbox for Filtered {
    raft_core::without! { bootstrap_fingerprint introduction deliver_introduction }

    fn deliver(&self, message: Message) {
        if !self.2.lock().unwrap().messages.contains(&(message.group.get(), self.0.get())) {
            self.1.deliver(message);
        }
    }

    fn deliver_from_host(&self, from: NodeId, payload: Bytes) {
        if let Some(notes) = self.2.lock().unwrap().notes.as_mut().filter(|_| self.0 == TO) {
            let is_about_shards = payload.windows(3).any(|it| it == b"\xd5sh");
            notes.extend((from == NodeId(1) && is_about_shards).then(|| payload.to_vec()));
            return;
        }
        self.1.deliver_from_host(from, payload);
    }

    fn peer_unreachable(&self, peer: NodeId) {
        self.1.peer_unreachable(peer);
    }

    fn snapshot_offered(&self, from: NodeId, offer: &SnapshotOffer) -> SnapshotResponse {
        self.1.snapshot_offered(from, offer)
    }
}
