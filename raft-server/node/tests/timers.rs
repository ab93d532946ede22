//! The context and the timers of a managed state machine, in virtual time.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use raft_core::{LogIndex, MembershipChange, NodeId};
use raft_server_node::typed::{
    Capture, CommandId, Context, DiskMachine, InMemory, IncomingState, Managed, OnDisk,
    RequestTypes, Timers, Topic, TypedHandle, TypedMachine, Upgrade, decode, encode,
};
use raft_server_node::{BoxError, CommandError, SnapshotOptions};
use raft_storage::MemSnapshotStore;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::managed::Three;
use super::site::LONG;

const SECOND: Duration = Duration::from_secs(1);
const YEAR: u64 = 365 * 24 * 3_600;

/// A command sets the timer of a key to so many milliseconds. A query returns the entries in which that has fired.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Alarms {
    timers: Timers<u8>,
    fired: Vec<(u8, LogIndex)>,
}

/// The time, the date in seconds, and the caller.
type Seen = (Duration, u64, Option<String>);

impl TypedMachine for Alarms {
    const STATE_VERSION: u32 = 2;
    const HAS_CONTEXT: bool = true;
    type Command = (u8, u64);
    type Output = Seen;
    type Query = u8;
    type Answer = Vec<LogIndex>;

    fn execute_in(&mut self, context: &mut Context, (key, millis): (u8, u64)) -> Seen {
        self.timers.set(key, context.after(Duration::from_millis(millis)));
        let date = context.date().duration_since(UNIX_EPOCH).unwrap().as_secs();
        (context.time(), date, context.caller().map(Into::into))
    }

    fn next_timer(&self) -> Option<Duration> {
        self.timers.next()
    }

    fn on_timers(&mut self, context: &mut Context) {
        for key in self.timers.take_due(context) {
            context.notify(Topic::of(&key));
            self.fired.push((key, context.index()));
        }
    }

    fn topic(key: &u8) -> Option<Topic> {
        Some(Topic::of(key))
    }

    fn answer(&self, key: u8) -> Vec<LogIndex> {
        self.fired.iter().filter(|it| it.0 == key).map(|it| it.1).collect()
    }
}

/// The same types without a context. Its migration sets a timer.
#[derive(Serialize, Deserialize)]
struct Timeless<const VERSION: u32>;

impl<const VERSION: u32> TypedMachine for Timeless<VERSION> {
    const STATE_VERSION: u32 = VERSION;
    type Command = (u8, u64);
    type Output = Seen;
    type Query = u8;
    type Answer = Vec<LogIndex>;

    fn execute(&mut self, _: (u8, u64)) -> Seen {
        Seen::default()
    }

    fn answer(&self, _: u8) -> Vec<LogIndex> {
        Vec::new()
    }
}

impl From<Timeless<1>> for Alarms {
    fn from(Timeless: Timeless<1>) -> Self {
        let mut alarms = Self::default();
        alarms.timers.set(9, 30 * SECOND);
        alarms
    }
}

pub(super) fn alarms() -> Managed<InMemory<Alarms>> {
    Managed::new(InMemory::default())
}

impl Three {
    pub(super) fn alarms(&self, id: u64) -> TypedHandle<Alarms> {
        TypedHandle::new(self.node(id).clone())
    }

    pub(super) fn leader_id(&self) -> u64 {
        self.site.nodes.values().find_map(|it| it.leadership().leader).unwrap().get()
    }

    async fn has_fired(&self, at: u64, key: u8) -> bool {
        !self.alarms(at).read(&key).await.unwrap().is_empty()
    }

    async fn assert_fired_once_everywhere(&self, key: u8) {
        let first = self.alarms(1).read(&key).await.unwrap();
        assert_eq!(first.len(), 1);
        for id in 2..=3 {
            assert_eq!(self.alarms(id).read(&key).await.unwrap(), first);
        }
    }

    async fn last_index(&self) -> LogIndex {
        self.leader().status().await.raft.last_log.index
    }

    /// Without a pause.
    async fn start_again(&mut self, id: u64) {
        let node = self.builder(id).await.managed(alarms()).start().await.unwrap();
        self.site.nodes.insert(id, node);
    }
}

#[tokio::test(start_paused = true)]
async fn timer_fires_on_time_after_an_idle_hour_in_which_nothing_was_written() {
    let three = Three::of(|_| alarms()).await;
    // The leader records that the history is established, after its first hour.
    sleep(3_600 * SECOND).await;
    for (key, at) in (0..).zip(1..=3) {
        let idle = three.last_index().await;
        sleep(3_600 * SECOND).await;
        assert_eq!(three.last_index().await, idle);
        let (began, mut follower) = (Instant::now(), three.alarms(at).follow(&key));
        three.alarms(at).propose(&(key, 2_500)).await.unwrap();
        while follower.next().await.unwrap().is_empty() {}
        assert!((2_500..2_600).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
        three.assert_fired_once_everywhere(key).await;
    }
}

#[tokio::test(start_paused = true)]
async fn frequent_elections_do_not_start_a_timer_again() {
    let three = Three::of(|_| alarms()).await;
    let began = Instant::now();
    three.alarms(1).propose(&(0, 20_000)).await.unwrap();
    while !three.has_fired(1, 0).await {
        assert!(began.elapsed() < 21 * SECOND);
        sleep(SECOND / 4).await;
        let next = NodeId(three.leader_id() % 3 + 1);
        three.node(1).transfer_leadership_within(Some(next), LONG).await.unwrap();
    }
    assert!(began.elapsed() >= 20 * SECOND);
    three.assert_fired_once_everywhere(0).await;
}

#[tokio::test(start_paused = true)]
async fn loss_of_the_quorum_counts_also_with_an_entry_in_flight() {
    let three = Three::of(|_| alarms()).await;
    let (began, leader) = (Instant::now(), three.leader_id());
    three.alarms(leader).propose(&(0, 15_000)).await.unwrap();
    [1, 2, 3].into_iter().for_each(|id| three.site.part(&[id]));
    three.alarms(leader).time_max(SECOND / 10).propose(&(1, 0)).await.unwrap_err();
    sleep(LONG).await;
    // With its longer log, only that node can be elected.
    three.site.hub.heal(NodeId(leader), NodeId(leader % 3 + 1));
    while !three.has_fired(leader, 0).await {
        sleep(SECOND / 100).await;
    }
    assert!((15_000..15_100).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    assert!(three.has_fired(leader, 1).await, "the entry in flight was committed");
}

#[tokio::test(start_paused = true)]
async fn restarts_and_snapshots_keep_a_timer_and_an_outage_of_all_members_does_not_count() {
    let mut three = Three::of(|_| alarms()).await;
    three.alarms(2).propose(&(0, 100_000)).await.unwrap();
    for id in 1..=3 {
        three.node(id).compact().await.unwrap();
        three.restart(id, alarms()).await;
    }
    three.site.stop(&[1, 2, 3]).await;
    sleep(3_600 * SECOND).await;
    for id in 1..=3 {
        three.start_again(id).await;
    }
    sleep(68 * SECOND).await;
    assert!(!three.has_fired(1, 0).await);
    sleep(7 * SECOND).await;
    three.assert_fired_once_everywhere(0).await;
}

#[tokio::test(start_paused = true)]
async fn date_follows_a_majority_and_the_operator_corrects_it_with_their_clocks() {
    let three = Three::of(|_| alarms()).await;
    let year_at = async |at| {
        sleep(LONG).await;
        let (time, date, _) = three.alarms(at).propose(&(0, u64::MAX)).await.unwrap();
        assert!(time < 3_600 * SECOND);
        date / YEAR
    };
    let (leader, other) = (three.leader_id(), three.leader_id() % 3 + 1);
    three.site.set_date(leader, YEAR);
    assert_eq!([year_at(leader).await, year_at(other).await], [0, 0]);
    three.site.part(&[other]);
    assert_eq!(year_at(leader).await, 0, "the two that remain disagree");
    three.site.set_date(other % 3 + 1, YEAR);
    assert_eq!(year_at(leader).await, 1);
    [leader, other % 3 + 1].into_iter().for_each(|id| three.site.set_date(id, 0));
    assert_eq!(year_at(leader).await, 0);
}

#[tokio::test(start_paused = true)]
async fn witness_decides_between_two_dates() {
    let mut three = Three::default();
    three.site.set_date(1, YEAR);
    three.site.set_date(3, YEAR);
    let members = super::site::voters(&[1, 2, 3]).with_witness(NodeId(3));
    for id in 1..=3 {
        let snapshots = SnapshotOptions::new(MemSnapshotStore::default());
        let node = three.site.without_machine(id).bootstrap(members.clone()).snapshots(snapshots);
        let node = if id == 3 { node.witness() } else { node.managed(alarms()) };
        three.site.nodes.insert(id, node.start().await.unwrap());
    }
    sleep(LONG).await;
    assert_eq!(three.alarms(2).propose(&(0, 0)).await.unwrap().1 / YEAR, 1);
}

#[tokio::test(start_paused = true)]
async fn caller_is_the_owner_of_the_session_or_the_given_name_and_a_retry_keeps_its_time() {
    let three = Three::of(|_| alarms()).await;
    let (id, command) = (three.open().await, encode(&(0_u8, u64::MAX)).unwrap());
    let seen = async |at, caller, id| -> Seen {
        decode(&three.node(at).execute_as(caller, id, &command).await.unwrap().output).unwrap()
    };
    let first = seen(1, Some("other"), Some(id)).await;
    sleep(LONG).await;
    assert_eq!((first.2.as_deref(), seen(2, None, Some(id)).await), (Some("web"), first.clone()));
    assert_eq!(seen(2, Some("other"), None).await.2.as_deref(), Some("other"));
    assert_eq!(three.alarms(3).propose(&(1, 0)).await.unwrap().2, None);
    let mut stream = three.alarms(3).commands(LogIndex(1));
    for key in [0, 0, 1] {
        assert_eq!(stream.next().await.unwrap().1.0, key, "a stream has no ticks and no retries");
    }
}

#[tokio::test(start_paused = true)]
async fn id_of_another_command_is_refused_where_commands_are_compared_and_a_reordered_retry_is_not()
{
    let three = Three::of(|_| alarms()).await;
    three.node(1).refuse_reused_ids();
    let id = three.open().await;
    let execute = async |at, id, command: (u8, u64)| {
        three.node(at).execute(Some(id), &encode(&command).unwrap()).await.map(drop)
    };
    assert_eq!(execute(2, id, (1, 2)).await, Ok(()));
    assert_eq!(execute(1, id, (2, 1)).await, Ok(()));
    assert_eq!(execute(1, id, (1, 3)).await, Err(CommandError::IdReused));
    assert_eq!(execute(2, id, (1, 3)).await, Ok(()));
    assert_eq!(execute(1, CommandId { serial: 2, ..id }, (1, 3)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn cluster_gets_a_context_by_an_upgrade_and_the_time_begins_at_the_switch() {
    let mut three = Three::of(|_| Managed::new(InMemory(Timeless::<1>))).await;
    for id in 1..=3 {
        assert_eq!(three.alarms(id % 3 + 1).propose(&(0, 0)).await.unwrap(), Seen::default());
        three.restart(id, Managed::new(Upgrade::<_, Alarms>::new(Timeless::<1>))).await;
    }
    let (time, ..) = three.alarms(1).propose(&(0, 0)).await.unwrap();
    assert!((5 * SECOND..=LONG).contains(&time), "{time:?}");
    assert!(!three.has_fired(1, 9).await);
    sleep(3 * LONG).await;
    three.assert_fired_once_everywhere(9).await;
}

#[tokio::test(start_paused = true)]
async fn member_that_has_not_replayed_the_switch_stamps_its_command() {
    let both = |_| Managed::new(Upgrade::<_, Alarms>::new(Timeless::<1>));
    let mut three = Three::of(both).await;
    sleep(3_600 * SECOND).await;
    let id = three.leader_id() % 3 + 1;
    three.site.wipe(&[id]).await;
    three.site.change(id % 3 + 1, MembershipChange::Remove { node: NodeId(id) }).await;
    let snapshots = SnapshotOptions::new(MemSnapshotStore::default());
    three.site.apply_time = SECOND / 10;
    let node = three.site.builder(4).snapshots(snapshots).managed(both(4)).start().await.unwrap();
    assert_eq!(node.machine_versions(), Some((1, 2)));
    let (joiner, info) = (TypedHandle::<Alarms>::new(node).time_max(3 * LONG), Default::default());
    let added =
        three.site.change(id % 3 + 1, MembershipChange::AddLearner { node: NodeId(4), info });
    let (time, ..) = tokio::join!(joiner.propose(&(0, 0)), added).0.unwrap();
    assert!(time > 3_600 * SECOND, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn program_that_adds_or_removes_the_context_within_a_version_stops_alone() {
    let mut without = Three::of(|_| Managed::new(InMemory(Timeless::<2>))).await;
    assert!(without.refusal(3, alarms()).await.contains("add a context with the next one"));
    let mut with = Three::of(|_| alarms()).await;
    let refusal = with.refusal(3, Managed::new(InMemory(Timeless::<2>))).await;
    assert!(refusal.contains("with a context"), "{refusal}");
    let unmanaged = with.builder(3).await.state_machine(InMemory(Alarms::default())).start().await;
    assert!(unmanaged.unwrap_err().to_string().contains("only within `Managed`"));
}

/// An engine with its applied index, which syncs each commit.
#[derive(Clone, Default)]
struct OnEngine(Alarms, Arc<Mutex<(LogIndex, Alarms)>>);

impl RequestTypes for OnEngine {
    type Command = (u8, u64);
    type Output = Seen;
    type Query = u8;
    type Answer = Vec<LogIndex>;
}

impl DiskMachine for OnEngine {
    const CONTEXT_SINCE: Option<u32> = Some(1);

    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        let applied;
        (applied, self.0) = self.1.lock().unwrap().clone();
        Ok(applied)
    }

    fn execute_in(&mut self, context: &mut Context, command: (u8, u64)) -> Result<Seen, BoxError> {
        Ok(self.0.execute_in(context, command))
    }

    fn next_timer(&mut self) -> Result<Option<Duration>, BoxError> {
        Ok(self.0.next_timer())
    }

    fn on_timers(&mut self, context: &mut Context) -> Result<(), BoxError> {
        self.0.on_timers(context);
        Ok(())
    }

    fn commit(&mut self, applied: LogIndex, _: bool) -> Result<(), BoxError> {
        *self.1.lock().unwrap() = (applied, self.0.clone());
        Ok(())
    }

    fn answer(&mut self, key: u8) -> Result<Vec<LogIndex>, BoxError> {
        Ok(self.0.answer(key))
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let state = self.0.clone();
        Ok(Capture::stream(move |out| out.value(&state)))
    }

    fn restore(&mut self, applied: LogIndex, state: IncomingState<'_>) -> Result<(), BoxError> {
        self.0 = state.stream()?.value()?.unwrap();
        self.commit(applied, true)
    }
}

#[tokio::test(start_paused = true)]
async fn machine_on_disk_fires_once_across_replays_and_does_not_start_without_its_clock() {
    let disks = [(); 4].map(|()| (OnEngine::default(), tempfile::tempdir().unwrap()));
    let disk = |id: u64| &disks[usize::try_from(id).unwrap()];
    let machine = |id| Managed::new(OnDisk::new(disk(id).0.clone())).directory(disk(id).1.path());
    let mut three = Three::of(machine).await;
    let (before, ..) = three.alarms(1).propose(&(0, 15_000)).await.unwrap();
    for id in 1..=3 {
        three.restart(id, machine(id)).await;
    }
    three.assert_fired_once_everywhere(0).await;
    assert!(three.alarms(3).propose(&(1, 0)).await.unwrap().0 >= before + 15 * SECOND);
    three.site.stop(&[3]).await;
    std::fs::remove_file(disk(3).1.path().join("sessions")).unwrap();
    assert!(three.refusal(3, machine(3)).await.contains("`sessions` is lost"));
}
