//! What a `ServiceTest` reports, and what it must not report. The planted bugs are with the tutorials.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use raft_server_node::typed::{InMemory, TypedMachine};
use raft_testkit::service::{Prng, Request, ServiceTest};
use serde::{Deserialize, Serialize};

/// Adds numbers up to `LIMIT`, and executes each id once. Its answer is a hash map.
#[derive(Default, Serialize, Deserialize)]
struct Sums<const LIMIT: u64 = 1_000> {
    sum: u64,
    outputs: HashMap<u64, u64>,
}

impl<const LIMIT: u64> TypedMachine for Sums<LIMIT> {
    type Command = (u64, u64);
    type Output = u64;
    type Query = ();
    type Answer = HashMap<u64, u64>;

    fn execute(&mut self, (id, number): (u64, u64)) -> u64 {
        *self.outputs.entry(id).or_insert_with(|| {
            self.sum += number.min(LIMIT);
            self.sum
        })
    }

    fn answer(&self, (): ()) -> Self::Answer {
        self.outputs.clone()
    }
}

type Test = ServiceTest<InMemory<Sums>>;

fn sums() -> Test {
    let mut id = 0;
    let generate = move |random: &mut Prng| {
        id += 1;
        if random.one_in(4) {
            Request::Query(())
        } else {
            Request::Command((id, random.below(100)))
        }
    };
    ServiceTest::new(|_| Ok(InMemory::default()), generate).seeds(0..20)
}

fn panic_of(test: &Test, plan: &str) -> String {
    *catch_unwind(AssertUnwindSafe(|| test.repeat(plan)))
        .expect_err("it fails")
        .downcast()
        .expect("with a text")
}

#[test]
fn world_adds_its_faults_and_a_correct_machine_passes() {
    let count = |test: Test| test.seeds(0..6).run().slow_disks;
    assert!(count(sums()) == 0 && count(sums().in_world()) > 0);
}

#[test]
fn runs_have_every_kind_of_fault_and_repeat_exactly() {
    let it = sums().run();
    let counts = [
        it.reads,
        it.crashes,
        it.cuts,
        it.pauses,
        it.snapshots,
        it.lost_disks,
        it.transfers,
        it.membership_changes,
    ];
    assert!(!counts.contains(&0) && (it.runs, it.unknown_writes) == (20, 0), "{it}");
    assert_eq!(sums().run(), it);
}

#[cfg(target_os = "linux")]
#[test]
fn hash_map_in_an_answer_is_no_difference_between_processes() {
    sums().check_clock();
}

#[test]
fn retries_pass_if_the_machine_ignores_them() {
    let retries = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&retries);
    let test = sums().propose_with(move |mut nodes, command| {
        let retries = Arc::clone(&counted);
        async move {
            loop {
                match nodes.next().await.propose(&command).await {
                    Ok(output) => return Ok(output),
                    Err(_) => retries.fetch_add(1, Ordering::Relaxed),
                };
            }
        }
    });
    test.run();
    assert!(retries.load(Ordering::Relaxed) > 0);
}

#[test]
fn client_may_choose_the_id_but_not_one_for_each_attempt() {
    let test = |step| {
        sums().propose_with(move |mut nodes, (id, number)| async move {
            let mut id = id << 32;
            loop {
                match nodes.next().await.propose(&(id, number)).await {
                    Ok(output) => return Ok(output),
                    Err(_) => id += step,
                }
            }
        })
    };
    test(0).run();
    assert!(test(1).search().unwrap_err().cause.unwrap().starts_with("a retry was applied twice"));
}

#[test]
fn failures_that_nobody_waits_for_are_reported() {
    let plan = "seed 0 nodes 3\n6000 ms node 1 query null";
    assert!(
        panic_of(&sums().task(async |_| Err("tired".into())), plan).contains("has ended: tired")
    );
    let spawns = sums().task(async |_| tokio::spawn(async { panic!("unseen") }).await.or(Ok(())));
    assert!(panic_of(&spawns, plan).contains("unseen"));
    assert!(
        panic_of(&sums().queries_beside(|_, ()| Err("closed".into())), plan)
            .contains("query (): closed")
    );
}

#[test]
fn run_that_never_returns_is_reported() {
    let test = sums().task(async |_| {
        loop {
            std::thread::park()
        }
    });
    let failure = test.run_time_max(Duration::from_millis(200)).search().unwrap_err();
    assert_eq!((failure.seed, &*failure.rule), (Some(0), "a run does not end"));
}

#[test]
fn removed_node_returns_although_the_leader_is_paused() {
    let test = sums().leader_task(async |sums| {
        loop {
            let leading = sums.node().leading().await?;
            tokio::time::sleep(Duration::from_millis(500)).await;
            let _ = sums.propose_in_term(leading.term(), &(0, 0)).await;
        }
    });
    test.repeat("seed 0 nodes 3\n3883 ms node 1 remove 500\n7340 ms node 3 isolate-leader 2000\n8976 ms node 1 pause-task 2000");
}

#[test]
fn model_is_the_specification() {
    sums().model(Sums::<100>::default).run();
    let failure = sums().model(Sums::<90>::default).search().unwrap_err();
    assert_eq!(failure.rule, "the history is not linearizable");
    assert!(failure.observed.contains("90 in the model"), "{failure}");
    assert_eq!(failure.plan.lines().count(), 2, "{failure}");
}

/// The clients return the outputs of the other order, which is right only while their calls overlap.
#[test]
fn other_order_than_the_log_is_searched_and_giving_up_does_not_pass() {
    let test = || {
        sums().propose_with(async |mut nodes, (id, number)| {
            nodes.next().await.propose(&(id, number)).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            Ok(if id == 1 { 12 } else { 7 })
        })
    };
    let plan = |second| {
        format!("seed 0 nodes 3\n0 ms node 1 command [1,5]\n{second} ms node 1 command [2,7]")
    };
    test().repeat(&plan(500));
    assert!(panic_of(&test(), &plan(2_000)).starts_with("the history is not linearizable"));
    assert!(
        panic_of(&test().search_steps_max(0), &plan(500))
            .starts_with("the check of linearizability gave up")
    );
}

#[test]
fn invariant_is_named_with_its_command_and_its_answer() {
    let failure =
        sums().invariant("one id", |state| state.answer(&()).len() < 2).search().unwrap_err();
    assert_eq!(failure.rule, "the invariant \"one id\" does not hold");
    assert!(failure.observed.contains("query () -> {"), "{failure}");
    assert_eq!((failure.plan.lines().count(), &failure.cause), (3, &None), "{failure}");
}

#[test]
fn failure_that_does_not_repeat_is_nondeterminism() {
    let has_failed = AtomicBool::new(false);
    let test =
        sums().requests(4).invariant("luck", move |_| has_failed.swap(true, Ordering::Relaxed));
    assert!(test.search().unwrap_err().cause.unwrap().starts_with("nondeterminism"));
}

#[test]
fn test_that_checks_nothing_fails() {
    let observed = |test: Test| test.search().unwrap_err().observed;
    assert!(observed(sums().seeds(0..0)).starts_with("no command was sent"));
    let short = || sums().seeds(0..1);
    assert!(
        observed(short().propose_with(async |_, _| Err("no".into())))
            .starts_with("every command fails")
    );
    assert!(
        observed(short().read_with(async |_, ()| Err("no".into())))
            .starts_with("every query fails")
    );
    assert!(
        observed(short().leader_task(async |_| Ok(())))
            .starts_with("no command of a leader's task")
    );
}

#[test]
fn client_that_hangs_spins_or_panics_is_reported() {
    let plan = "seed 0 nodes 3\n0 ms node 1 command [1,5]\n1 ms node 1 crash 50";
    let hangs = sums().propose_with(|_, _| std::future::pending());
    assert!(panic_of(&hangs, plan).contains("the client of (1, 5) does not return"));
    let panics = sums().propose_with(async |_, _| panic!("surprise"));
    assert!(panic_of(&panics, plan).contains("tests/service.rs"));
    let spins = sums().propose_with(async |mut nodes, command| {
        let node = nodes.next().await;
        while node.propose(&command).await.is_err() {}
        Ok(5)
    });
    assert!(panic_of(&spins, plan).contains("proposes in a loop"));
}

#[test]
fn mistake_in_a_plan_is_named_with_its_line() {
    assert_eq!(
        sums().repeat("\u{feff}seed 0  nodes 3\r\n\r\n0 ms\tnode 1 command 0x0105\r\n").writes,
        20
    );
    assert!(panic_of(&sums(), "").contains("seed 7 nodes 3"));
    for (line, words) in [
        ("crash", "write a step like"),
        ("0 ms node 4 crash 5", "`4` is no number from 1 to 3"),
        ("0 ms node 1 burn 5", "`crash-all`"),
        ("0 ms node 1 command \"x\"", "expected a tuple"),
        ("0 ms node 1 command 0xé", "this is no (u64, u64)"),
    ] {
        let error = panic_of(&sums(), &format!("seed 0 nodes 3\n{line}"));
        assert!(error.contains(line) && error.contains(words), "{error}");
    }
}

#[cfg(feature = "proptest")]
#[test]
fn strategy_shrinks_the_values() {
    use proptest::strategy::Strategy;

    let requests = || (0..1_000_u64, 0..1_000_u64).prop_map(Request::Command);
    let test = Test::with_strategy(|_| Ok(InMemory::default()), requests);
    let failure = test.model(Sums::<90>::default).search().unwrap_err();
    assert!(failure.plan.ends_with("command [0,91]\n"), "{failure}");
}
