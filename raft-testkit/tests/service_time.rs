//! What a service test finds with time, topics, tasks, settings of nodes and old clients.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use raft_core::NodeId;
use raft_server_node::typed::{
    Context, InMemory, Timers, Topic, TypedHandle, TypedMachine, Upgrade, Versioned,
};
use raft_server_node::{BoxError, Consistency};
use raft_testkit::service::{Prng, Request, ServiceTest, Testable};
use serde::{Deserialize, Serialize};

/// Counts the timers that have fired, with one of the mistakes below.
#[derive(Default, Serialize, Deserialize)]
struct Bell<const MISTAKE: u8>(Timers<u64>, u64, std::collections::BTreeSet<String>);

const NONE: u8 = 0;
const KEEPS_TIMERS: u8 = 1;
const OTHER_TOPIC: u8 = 2;

impl<const MISTAKE: u8> TypedMachine for Bell<MISTAKE> {
    const HAS_CONTEXT: bool = true;
    type Command = u64;
    type Output = u64;
    type Query = ();
    type Answer = u64;

    fn execute_in(&mut self, context: &mut Context, millis: u64) -> u64 {
        self.0.set(millis, context.after(Duration::from_millis(millis)));
        self.2.extend(context.caller().map(Into::into));
        self.1
    }

    fn next_timer(&self) -> Option<Duration> {
        self.0.next()
    }

    fn on_timers(&mut self, context: &mut Context) {
        if MISTAKE != KEEPS_TIMERS {
            self.1 += self.0.take_due(context).len() as u64;
        }
        context.notify(if MISTAKE == OTHER_TOPIC { Topic::of(&1_u32) } else { Topic::of(&1_u64) });
    }

    fn topic((): &()) -> Option<Topic> {
        Some(Topic::of(&1_u64))
    }

    fn answer(&self, (): ()) -> u64 {
        self.1
    }
}

/// A clock by hand: the sum of the milliseconds in its commands, up to a limit that is a setting.
#[derive(Default, Serialize, Deserialize)]
struct Ticks(u64, #[serde(skip)] Option<u64>);

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Done {
    Counted,
}

/// Its migration resets the clock if it is told to. Otherwise it rejects an old command in a new way.
#[derive(Serialize, Deserialize)]
struct Later<const RESETS: bool>(u64);

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum DoneLater {
    Counted,
    Rejected,
}

impl TypedMachine for Ticks {
    type Command = u64;
    type Output = Done;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, millis: u64) -> Done {
        self.0 += millis.min(self.1.unwrap_or(u64::MAX));
        Done::Counted
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

impl<const RESETS: bool> From<Ticks> for Later<RESETS> {
    fn from(ticks: Ticks) -> Self {
        Self(if RESETS { 0 } else { ticks.0 })
    }
}

impl<const RESETS: bool> TypedMachine for Later<RESETS> {
    const STATE_VERSION: u32 = 2;
    type Command = u64;
    type Output = DoneLater;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, millis: u64) -> DoneLater {
        self.0 += millis;
        if RESETS { DoneLater::Counted } else { DoneLater::Rejected }
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

fn request(random: &mut Prng) -> Request<u64, ()> {
    if random.one_in(3) { Request::Query(()) } else { Request::Command(1 + random.below(900)) }
}

fn bell<const MISTAKE: u8>() -> ServiceTest<InMemory<Bell<MISTAKE>>> {
    ServiceTest::new(|_| Ok(InMemory::default()), request).requests(12).seeds(0..3)
}

/// Its clients add nothing.
fn ticks() -> ServiceTest<InMemory<Ticks>> {
    ServiceTest::new(|_| Ok(InMemory::default()), |_| Request::Command(0)).requests(12).seeds(0..3)
}

fn later<const RESETS: bool>() -> ServiceTest<Upgrade<Ticks, Later<RESETS>>> {
    let test = ServiceTest::new(|_| Ok(Upgrade::new(Ticks::default())), |_| Request::Command(5));
    test.upgrade_from(|_| Ok(InMemory(Ticks::default()))).requests(12).seeds(0..3)
}

#[track_caller]
fn finds<M: Versioned<Requests: Testable>>(test: &ServiceTest<M>, words: &str) {
    let report = test.search().expect_err(words).to_string();
    assert!(report.replace("\n    ", " ").contains(words), "{report}");
}

/// Ticks while it leads, and counts from its own start if it is wrong.
async fn tick(machine: TypedHandle<Ticks>, is_wrong: bool) -> Result<(), BoxError> {
    let started = tokio::time::Instant::now();
    loop {
        let leading = machine.node().leading().await?;
        while !leading.has_ended() {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let millis = if is_wrong { started.elapsed().as_millis().try_into()? } else { 200 };
            let _ = machine.propose_in_term(leading.term(), &millis).await;
            machine.read_with(&(), Consistency::Local { staleness_max: None }).await.ok();
        }
    }
}

#[test]
fn machine_with_timers_passes_also_against_a_model_in_the_world_and_in_processes() {
    bell::<NONE>().check_clock().run();
    bell::<NONE>().model(Bell::<NONE>::default).in_world().run();
}

#[test]
fn machine_with_a_context_has_several_callers() {
    finds(
        &bell::<NONE>().invariant("one caller", |state| state.machine().0.2.len() <= 1),
        "one caller",
    );
}

#[test]
fn timer_that_is_never_removed_is_found() {
    finds(&bell::<KEEPS_TIMERS>().requests(3), "a timer that is due fires");
}

#[test]
fn topic_of_another_type_is_found() {
    finds(&bell::<OTHER_TOPIC>(), "its topic is not notified");
}

#[test]
fn essential_task_that_returns_is_found() {
    let test = || ticks().task(async |machine| Ok(machine.node().leading().await.map(drop)?));
    let long = "seed 1 nodes 3\n6000 ms node 1 command 0";
    test().repeat(long);
    let report = std::panic::catch_unwind(|| test().essential().repeat(long)).unwrap_err();
    assert!(report.downcast_ref::<String>().unwrap().contains("has returned"));
}

#[test]
fn clock_that_runs_ahead_or_is_reset_breaks_an_invariant_over_time() {
    let holds = |earlier: &u64, later: &u64, elapsed: Duration| {
        later.checked_sub(*earlier).is_some_and(|it| u128::from(it) <= elapsed.as_millis() + 400)
    };
    let test = |is_wrong| {
        let test = ticks().leader_task(move |machine| tick(machine, is_wrong)).essential();
        test.invariant_over_time("the clock is right", |state| state.answer(&()), holds)
    };
    test(false).run();
    finds(&test(true), "\"the clock is right\" does not hold");
    finds(
        &later::<true>().invariant_over_time("it rises", |state| state.answer(&()), holds),
        "the upgrade",
    );
}

#[test]
fn command_that_reads_a_setting_of_its_node_is_found() {
    let test =
        ServiceTest::new(|_| Ok(InMemory(Ticks::default())), request).requests(12).seeds(0..3);
    let test =
        test.open_on_node(|node, _| Ok(InMemory(Ticks(0, (node == NodeId(2)).then_some(9)))));
    finds(&test, "a setting of the node");
}

#[test]
fn new_result_for_an_old_command_is_found() {
    finds(&later::<false>(), "a client of the old program cannot decode");
}
