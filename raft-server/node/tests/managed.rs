//! Sessions and upgrades of managed state machines, in virtual time.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{LogId, LogIndex, Prng};
use raft_server_node::typed::{
    Capture, CommandId, DiskMachine, InMemory, IncomingState, Managed, OnDisk, RequestTypes,
    TypedError, TypedHandle, TypedMachine, Upgrade, Versioned, decode, encode,
};
use raft_server_node::{
    BoxError, CommandError, NewCluster, NodeBuilder, NodeHandle, SnapshotOptions,
};
use raft_storage::MemSnapshotStore;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::site::{LONG, Site, voters};

#[derive(Default, Serialize, Deserialize)]
struct First(u64);

/// Adds ten times as much, and its migration multiplies: the sum shows where each member has switched.
#[derive(Serialize, Deserialize)]
struct Second(u64);

#[derive(Serialize, Deserialize)]
enum Old {
    Add,
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum New {
    Add,
    Clear,
}

impl TypedMachine for First {
    type Command = Old;
    type Output = u64;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, Old::Add: Old) -> u64 {
        self.0 += 1;
        self.0
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

impl TypedMachine for Second {
    const STATE_VERSION: u32 = 2;
    type Command = New;
    type Output = u64;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, command: New) -> u64 {
        self.0 = if command == New::Add { self.0 + 10 } else { 0 };
        self.0
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

impl From<First> for Second {
    fn from(First(sum): First) -> Self {
        Self(sum * 1000)
    }
}

fn first() -> Managed<InMemory<First>> {
    Managed::new(InMemory(First(0)))
}

fn both() -> Managed<Upgrade<First, Second>> {
    Managed::new(Upgrade::new(First(0)))
}

#[derive(Default)]
pub(super) struct Three {
    pub(super) site: Site,
    snapshots: BTreeMap<u64, MemSnapshotStore>,
}

impl Three {
    pub(super) async fn of<M: Versioned>(machine: impl Fn(u64) -> Managed<M>) -> Self {
        let mut three = Self::default();
        for id in 1..=3 {
            three.restart(id, machine(id)).await;
        }
        three
    }

    pub(super) async fn builder(&mut self, id: u64) -> NodeBuilder {
        if self.site.nodes.contains_key(&id) {
            self.site.stop(&[id]).await;
        }

        let snapshots = SnapshotOptions::new(self.snapshots.entry(id).or_default().restarted());
        let builder = self.site.builder(id).bootstrap(voters(&[1, 2, 3])).snapshots(snapshots);
        builder.digest_interval(4.try_into().unwrap())
    }

    pub(super) async fn restart(&mut self, id: u64, machine: Managed<impl Versioned>) {
        self.restart_with(id, |node| node.managed(machine)).await;
    }

    async fn restart_with(&mut self, id: u64, with: impl FnOnce(NodeBuilder) -> NodeBuilder) {
        let node = with(self.builder(id).await).start().await.unwrap();
        self.site.nodes.insert(id, node);
        sleep(LONG).await;
    }

    /// Why a node does not run with this machine.
    pub(super) async fn refusal(&mut self, id: u64, machine: Managed<impl Versioned>) -> String {
        match self.builder(id).await.managed(machine).start().await {
            Ok(node) => tokio::time::timeout(LONG, node.stopped()).await.unwrap().to_string(),
            Err(error) => error.to_string(),
        }
    }

    pub(super) fn node(&self, id: u64) -> &NodeHandle {
        &self.site.nodes[&id]
    }

    pub(super) fn leader(&self) -> &NodeHandle {
        self.node(self.node(1).leadership().leader.unwrap().get())
    }

    fn typed(&self, id: u64) -> TypedHandle<Second> {
        TypedHandle::new(self.node(id).clone())
    }

    pub(super) async fn open(&self) -> CommandId<'static> {
        CommandId {
            owner: "web",
            session: self.node(1).open_session("web").await.unwrap(),
            serial: 1,
        }
    }

    async fn add(&self, at: u64, id: CommandId<'_>) -> Result<u64, CommandError> {
        Ok(decode(&self.node(at).execute(Some(id), &encode(&New::Add)?).await?)?)
    }

    /// The transport sends snapshots on real threads, so the limit is in real time.
    async fn until_caught_up(&self) {
        let began = std::time::Instant::now();
        loop {
            sleep(LONG / 10).await;
            let all =
                futures_util::future::join_all(self.site.nodes.values().map(NodeHandle::status))
                    .await;
            if all.iter().all(|it| it.raft.applied_index == all[0].raft.last_log.index) {
                return;
            }
            assert!(began.elapsed() < 6 * LONG, "{all:?}");
        }
    }

    /// The sum, which every running member must have.
    async fn sum(&self) -> u64 {
        self.until_caught_up().await;
        let mut sums = Vec::new();
        for (&id, node) in &self.site.nodes {
            sums.push(self.typed(id).read(&()).await.unwrap());
            assert_eq!(node.status().await.counters.digests_differing, 0);
            assert_eq!(node.history_now().others, BTreeMap::new());
        }
        assert!(sums.iter().all(|sum| *sum == sums[0]), "{sums:?}");
        sums[0]
    }
}

#[tokio::test(start_paused = true)]
async fn retry_gets_the_first_output_at_a_member_that_has_only_a_snapshot() {
    let mut three = Three::of(|_| first()).await;
    let id = three.open().await;
    assert_eq!(three.add(1, id).await, Ok(1));
    assert_eq!(three.typed(3).propose(&New::Add).await, Ok(2));
    three.node(3).compact().await.unwrap();
    three.restart(3, first()).await;
    assert_eq!(three.node(3).status().await.counters.snapshots_restored, 1);
    assert_eq!(three.add(3, id).await, Ok(1));
    assert_eq!(three.add(2, CommandId { serial: 2, ..id }).await, Ok(3));
    assert_eq!(three.add(2, id).await, Err(CommandError::SessionEnded));
    assert_eq!(three.sum().await, 3);
}

#[tokio::test(start_paused = true)]
async fn session_does_not_exist_for_another_owner() {
    let three = Three::of(|_| first()).await;
    let id = three.open().await;
    three.add(1, id).await.unwrap();
    for serial in [1, 9] {
        let guessed = CommandId { owner: "other", serial, ..id };
        assert_eq!(three.add(1, guessed).await, Err(CommandError::SessionEnded));
    }
    assert_eq!(three.add(1, CommandId { serial: 2, ..id }).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn stream_has_each_executed_command_once() {
    let three = Three::of(|_| Managed::new(InMemory(Second(0)))).await;
    let id = three.open().await;
    for at in [1, 2] {
        three.add(at, id).await.unwrap();
    }
    three.typed(1).propose(&New::Clear).await.unwrap();
    let mut stream = three.typed(3).commands(LogIndex(1));
    for command in [New::Add, New::Clear] {
        assert_eq!(stream.next().await.unwrap().1, command);
    }
}

#[tokio::test(start_paused = true)]
async fn members_with_different_snapshots_migrate_at_one_entry() {
    let mut three = Three::of(|_| first()).await;
    for id in 1..=3 {
        assert_eq!(three.typed(id).propose(&New::Add).await, Ok(id));
        three.node(id).compact().await.unwrap();
        let early = three.typed(1).propose(&New::Clear).await;
        assert!(matches!(early, Err(TypedError::Request(_))), "{early:?}");
        // Each member has heard from the old program of this one, and another one leads.
        for leader in [id, id % 3 + 1].map(raft_core::NodeId) {
            three.node(id).transfer_leadership_within(Some(leader), LONG).await.unwrap();
            sleep(LONG).await;
        }
        three.restart(id, both()).await;
    }
    assert_eq!(three.sum().await, 3000);
    three.typed(1).propose(&New::Add).await.unwrap();
    for id in 1..=3 {
        three.restart(id, Managed::new(InMemory(Second(0)))).await;
    }
    assert_eq!(three.sum().await, 3010);
    assert_eq!(three.typed(2).propose(&New::Clear).await, Ok(0));
    assert!(three.refusal(3, first()).await.contains("version 2"));
}

#[tokio::test(start_paused = true)]
async fn rollback_works_until_the_command() {
    let mut three = Three::of(|_| both().upgrade_on_command(true)).await;
    let id = three.open().await;
    assert_eq!(three.add(2, id).await, Ok(1));
    let follower = if three.leader().identity().node.get() == 2 { 3 } else { 2 };
    three.sum().await;
    three.node(follower).compact().await.unwrap();
    three.restart(follower, first()).await;
    assert_eq!(three.leader().upgrade(LONG).await, Err(CommandError::NotUpgraded(2)));
    three.restart(follower, both().upgrade_on_command(true)).await;
    assert!(three.leader().explain().await.to_string().contains("`upgrade` is requested"));
    assert_eq!(three.sum().await, 1);
    assert_eq!(three.leader().upgrade(LONG).await, Ok(2));
    assert_eq!(three.add(3, id).await, Ok(1));
    assert_eq!(three.sum().await, 1000);
}

#[tokio::test(start_paused = true)]
async fn commands_in_flight_during_the_switch_are_executed_once() {
    let three = Three::of(|_| both().upgrade_on_command(true)).await;
    let write = async |at| {
        for _ in 0..33 {
            three.typed(at).propose(&New::Add).await.unwrap();
        }
    };
    tokio::join!(three.leader().upgrade(LONG), write(1), write(2), write(3)).0.unwrap();
    let sum = three.sum().await;
    let (before, after) = (sum / 1000, sum % 1000 / 10);
    assert!(before > 0 && after > 0 && before + after == 99, "{sum}");
}

#[tokio::test(start_paused = true)]
async fn program_without_the_version_of_its_log_stops_and_changes_nothing() {
    let mut three = Three::of(|_| first()).await;
    three.typed(3).propose(&New::Add).await.unwrap();
    let refusal = three.refusal(3, Managed::new(InMemory(Second(0)))).await;
    assert!(refusal.contains("begins with version 1"), "{refusal}");
    three.restart(3, first()).await;
    assert_eq!(three.sum().await, 1);
}

/// Both clusters have the same terms and indexes. A client of the first one may still run.
#[tokio::test(start_paused = true)]
async fn cluster_that_is_created_anew_gives_out_no_session_id_again() {
    let mut site = Site::default();
    let mut ids = Vec::new();
    for _ in 0..2 {
        let builder = site.builder(1).bootstrap(voters(&[1]));
        let node = builder.managed(first()).start().await.unwrap();
        ids.push(node.open_session_within("web", LONG).await.unwrap());
        site.nodes.insert(1, node);
        site.wipe(&[1]).await;
    }
    assert_ne!(ids[0], ids[1]);
}

/// Version 0 stands for release 0.1.4, which stops at an entry that names the history.
#[tokio::test(start_paused = true)]
async fn session_ids_depend_on_the_history_once_no_member_can_be_rolled_back() {
    let mut three = Three::default();
    for id in 1..=3 {
        three.restart_with(id, |it| it.managed(first()).supports("session-ids", 0)).await;
    }
    let names_the_history = async |three: &Three| {
        let session = three.open().await.session;
        let at = three.node(1).status().await.raft.last_log;
        session != Prng::new(at.term.get()).next_u64().wrapping_add(at.index.get())
    };
    let earlier = three.open().await;
    for id in 1..=3 {
        three.restart(id, both().upgrade_on_command(true)).await;
        assert!(!names_the_history(&three).await, "with node {id}");
    }
    three.leader().upgrade(LONG).await.unwrap();
    sleep(LONG).await;
    assert!(names_the_history(&three).await);
    assert_eq!(three.add(1, earlier).await, Ok(10));
}

/// The first leader serves reads while it waits for the third founder, and has agreed on nothing yet.
#[tokio::test(start_paused = true)]
async fn new_cluster_never_refuses_a_session_as_not_managed() {
    let mut three = Three::default();
    for id in [1, 2] {
        let node = three.builder(id).await.managed(first()).start().await.unwrap();
        three.site.nodes.insert(id, node);
    }
    let open = async |id| {
        let node = three.node(id);
        node.subscribe().wait_for(|it| it.leader.is_some()).await.unwrap();
        assert_eq!(node.history_now().id, None);
        node.open_session_within("web", LONG).await
    };
    let (one, other) = tokio::join!(open(1), open(2));
    assert_ne!(one.unwrap(), other.unwrap());
}

#[tokio::test(start_paused = true)]
async fn new_cluster_with_a_founder_of_an_earlier_release_is_not_managed() {
    let mut three = Three::default();
    three.site.earlier_release = vec![3];
    three.restart_with(3, |it| it.state_machine(InMemory(First(0)))).await;
    for id in [1, 2] {
        three.restart(id, first()).await;
    }
    for id in [1, 2] {
        assert_eq!(three.node(id).open_session("web").await, Err(CommandError::NotManaged), "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_of_an_earlier_release_adopts_it_node_by_node() {
    let (mut three, bare) =
        (Three::default(), |it: NodeBuilder| it.state_machine(InMemory(First(0))));
    three.site.earlier_release = vec![3, 2, 1];
    for id in 1..=3 {
        three.restart_with(id, bare).await;
    }
    for id in 1..=3 {
        assert_eq!(three.node(1).open_session("web").await, Err(CommandError::NotManaged));
        three.typed(1).propose(&New::Add).await.unwrap();
        three.node(1).compact().await.unwrap();
        three.restart_with(1, bare).await;
        three.site.earlier_release.pop();
        three.restart(1, first()).await;
        three.restart(id, first()).await;
    }
    assert_eq!(three.add(2, three.open().await).await, Ok(4));
    assert_eq!(three.sum().await, 4);
}

/// The applied index, the version and the count.
type Stored = (LogIndex, u32, u64);

/// An engine that commits each command at once. It has the synced state, and each later one.
#[derive(Clone)]
struct Engine(Arc<Mutex<Vec<Stored>>>);

impl Engine {
    fn state(&self) -> Stored {
        *self.0.lock().unwrap().last().unwrap()
    }

    fn write(&self, state: Stored) -> Result<(), BoxError> {
        self.0.lock().unwrap().push(state);
        Ok(())
    }
}

impl RequestTypes for Engine {
    type Command = New;
    type Output = u64;
    type Query = ();
    type Answer = u64;
}

impl DiskMachine for Engine {
    const STATE_VERSION: u32 = 2;

    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(self.state().0)
    }

    fn execute(&mut self, id: LogId, _: New) -> Result<u64, BoxError> {
        let (_, version, count) = self.state();
        self.write((id.index, version, count + 1)).map(|()| count + 1)
    }

    fn commit(&mut self, applied: LogIndex, sync: bool) -> Result<(), BoxError> {
        let (before, version, count) = self.state();
        assert!(applied >= before);
        self.0.lock().unwrap().retain(|_| !sync);
        self.write((applied, version, count))
    }

    fn answer(&mut self, (): ()) -> Result<u64, BoxError> {
        Ok(self.state().2)
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let count = self.state().2;
        Ok(Capture::stream(move |out| out.value(&count)))
    }

    fn restore(&mut self, applied: LogIndex, state: IncomingState<'_>) -> Result<(), BoxError> {
        let mut state = state.stream()?;
        self.write((applied, state.version(), state.value()?.unwrap()))
    }

    fn stored_version(&self) -> u32 {
        self.state().1
    }

    fn upgrade(&mut self, id: LogId) -> Result<(), BoxError> {
        self.write((id.index, self.state().1 + 1, self.state().2 + 1000))
    }

    fn introduced_in(command: &New) -> u32 {
        if *command == New::Clear { 2 } else { 1 }
    }
}

struct Disk(Engine, tempfile::TempDir);

impl Disk {
    fn three() -> BTreeMap<u64, Self> {
        let engine = || Engine(Arc::new(Mutex::new(vec![(LogIndex::ZERO, 1, 0)])));
        (1..=3).map(|id| (id, Self(engine(), tempfile::tempdir().unwrap()))).collect()
    }

    fn machine(&self) -> Managed<OnDisk<Engine>> {
        let machine = OnDisk::new(self.0.clone()).sync_after(9, u64::MAX);
        Managed::new(machine).directory(self.1.path()).upgrade_on_command(true)
    }

    /// The engine and the file each keep some part of what was not synced.
    fn lose_power(&self, mut below: impl FnMut(usize) -> usize) {
        let (mut states, path) = (self.0.0.lock().unwrap(), self.1.path().join("sessions"));
        let kept = if below(2) == 0 { states.len() } else { 1 + below(states.len()) };
        states.truncate(kept);
        let file = std::fs::read(&path).unwrap();
        let synced =
            20 + usize::try_from(u64::from_be_bytes(file[8..16].try_into().unwrap())).unwrap();
        // The frame that announces another version is synced, too.
        let synced = file
            .windows(8)
            .rposition(|it| it == [0xff; 8])
            .map_or(synced, |at| synced.max(at + 20));
        std::fs::write(path, &file[..synced + below(file.len() - synced + 1)]).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn command_on_disk_is_executed_once_under_random_power_failures() {
    let (mut outputs_lost, mut installs) = (0, 0);
    for seed in 0..6 {
        eprintln!("seed {seed}");
        let (disks, mut rng) = (Disk::three(), Prng::new(seed));
        let mut below = |end: usize| usize::try_from(rng.next_u64() % end as u64).unwrap();
        let mut three = Three::of(|id| disks[&id].machine()).await;
        three.site.keeps_nothing_for_followers = true;
        let (session, switch) = (three.open().await, 1 + below(20) as u64);
        assert!(three.typed(1).propose(&New::Clear).await.is_err());
        for serial in 1..=20 {
            let (id, victim) = (CommandId { serial, ..session }, 1 + below(3) as u64);
            let (other, count) = (victim % 3 + 1, serial + if serial >= switch { 1000 } else { 0 });
            if serial == switch {
                three.leader().upgrade(LONG).await.unwrap();
                three.sum().await;
            }
            if below(3) > 0 {
                assert_eq!(three.add(victim, id).await, Ok(count));
            }
            three.site.stop(&[victim]).await;
            sleep(LONG).await;
            assert_eq!(three.add(other, id).await, Ok(count));
            if below(3) == 0 {
                three.until_caught_up().await;
                for node in three.site.nodes.values() {
                    node.compact().await.unwrap();
                }
            }
            disks[&victim].lose_power(&mut below);
            three.restart(victim, disks[&victim].machine()).await;
            three.until_caught_up().await;
            installs += three.node(victim).status().await.counters.snapshots_restored;
            match three.add(victim, id).await {
                Err(CommandError::OutputNotKept) => outputs_lost += 1,
                retried => assert_eq!(retried, Ok(count)),
            }
            assert_eq!(three.sum().await, count);
        }
    }
    assert!(outputs_lost > 0 && installs > 0, "{outputs_lost} {installs}");
}

#[tokio::test(start_paused = true)]
async fn output_on_disk_outlives_the_process_and_a_lost_file_stops_the_node() {
    let disks = Disk::three();
    let mut three = Three::of(|id| disks[&id].machine()).await;
    let id = three.open().await;
    for _ in 0..3 {
        assert_eq!(three.add(3, id).await, Ok(1));
        three.restart(3, disks[&3].machine()).await;
    }
    three.site.stop(&[3]).await;
    sleep(LONG).await;
    three.add(1, id).await.unwrap();
    std::fs::remove_file(disks[&3].1.path().join("sessions")).unwrap();
    assert!(three.refusal(3, disks[&3].machine()).await.contains("`sessions` is lost"));
}

#[tokio::test(start_paused = true)]
async fn divergence_is_reported_without_a_digest_of_the_machine() {
    let disks = Disk::three();
    let on_disk = Three::of(|id| disks[&id].machine()).await;
    disks[&3].0.write((disks[&3].0.state().0, 1, 7)).unwrap();
    let mut in_memory = Three::default();
    for id in 1..=2 {
        in_memory.restart_with(id, |it| it.state_machine(InMemory(First(0)))).await;
    }
    in_memory.restart_with(3, |it| it.state_machine(InMemory(Stuck(0)))).await;
    for three in [on_disk, in_memory] {
        for _ in 0..12 {
            three.typed(3).propose(&New::Add).await.unwrap();
        }
        sleep(LONG).await;
        assert!(!three.node(3).divergences().borrow().is_empty());
    }
}

#[derive(Serialize, Deserialize)]
struct Stuck(u64);

impl TypedMachine for Stuck {
    type Command = Old;
    type Output = u64;
    type Query = ();
    type Answer = ();

    fn execute(&mut self, Old::Add: Old) -> u64 {
        self.0
    }

    fn answer(&self, (): ()) {}
}

#[tokio::test(start_paused = true)]
async fn engine_of_another_version_does_not_start_and_a_survivor_is_salvaged() {
    let (disks, scratch) = (Disk::three(), Disk::three());
    let mut three = Three::of(|id| disks[&id].machine()).await;
    three.add(3, three.open().await).await.unwrap();
    three.site.stop(&[3]).await;
    let survivor = raft_server_node::Survivor::new(three.site.disks[&3].1.restarted()).unwrap();
    survivor.salvage(disks[&3].machine(), scratch[&3].machine()).unwrap();
    assert_eq!(scratch[&3].0.state().2, 1);
    disks[&3].0.write((disks[&3].0.state().0, 2, 1)).unwrap();
    assert!(three.refusal(3, disks[&3].machine()).await.contains("begins with version 1"));
}

/// The sessions are within the log. Whatever a leader sent for the missing entries would count as applied.
#[tokio::test(start_paused = true)]
async fn engine_that_is_ahead_of_its_log_does_not_start() {
    let disks = Disk::three();
    let mut three = Three::of(|id| disks[&id].machine()).await;
    three.add(3, three.open().await).await.unwrap();
    three.site.stop(&[3]).await;
    disks[&3].0.write((LogIndex(99), 1, 1)).unwrap();
    let refusal = three.refusal(3, disks[&3].machine()).await;
    assert!(refusal.contains("entry 99, but the log"), "{refusal}");
}

/// The sessions are still at the first state, and the engine is not.
#[tokio::test(start_paused = true)]
async fn first_state_does_not_replace_an_engine_that_has_applied_more() {
    let (disks, mut three) = (Disk::three(), Three::default());
    for id in 1..=3 {
        let cluster = NewCluster::from_state(voters(&[1, 2, 3]), |machine| machine.capture());
        three.restart_with(id, |it| it.create_cluster(cluster).managed(disks[&id].machine())).await;
    }
    three.add(3, three.open().await).await.unwrap();
    three.restart(3, disks[&3].machine()).await;
    assert_eq!(three.node(3).status().await.counters.snapshots_restored, 0);
    assert_eq!(three.sum().await, 1);
}

#[tokio::test(start_paused = true)]
async fn leader_that_has_lost_its_file_ends_the_sessions_of_all_members() {
    let disks = Disk::three();
    let mut three = Three::of(|id| disks[&id].machine()).await;
    let id = three.open().await;
    three.sum().await;
    three.site.stop(&[3]).await;
    std::fs::remove_file(disks[&3].1.path().join("sessions")).unwrap();
    three.restart(3, disks[&3].machine()).await;
    three.node(3).transfer_leadership_within(Some(raft_core::NodeId(3)), LONG).await.unwrap();
    sleep(LONG).await;
    assert_eq!(three.add(3, id).await, Err(CommandError::SessionEnded));
    assert_eq!(three.sum().await, 0);
}

/// A second one would end the sessions that quicker members have opened meanwhile.
#[tokio::test(start_paused = true)]
async fn slow_leader_proposes_the_beginning_once() {
    let last_index = async |apply_time| {
        let mut site = Site::default();
        site.apply_time = apply_time;
        let node = site.builder(1).bootstrap(voters(&[1])).managed(first()).start().await.unwrap();
        sleep(10 * LONG).await;
        node.status().await.raft.last_log.index
    };
    assert_eq!(last_index(LONG).await, last_index(Duration::ZERO).await);
}

/// A port keeps one such future for each command in flight, and its CPU time grows with their size.
#[tokio::test(start_paused = true)]
async fn future_of_a_command_has_no_room_for_its_rare_waits() {
    let mut three = Three::default();
    three.restart(1, first()).await;
    let (node, command) = (three.node(1), Default::default());
    let bytes = size_of_val(&node.execute_as(None, None, &command));
    assert!(bytes <= 512, "{bytes} bytes");
}
