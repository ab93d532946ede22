//! Bugs that users write, in the tutorial's queue and in the SQLite example. The build plants each one of `bugs.diff` in a
//! copy of the program, beside a copy of the program's own test.

#![expect(clippy::print_stdout, reason = "the reports are for reading")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use raft_server::Consistency;
use raft_server::typed::{InMemory, Upgrade, Versioned};
use raft_storage::conformance::system_calls::Strace;
use raft_testkit::service::{Request, ServiceTest, Testable};

use self::bugs::*;
use crate::service::tests::queue;
use crate::service::v1::{Command, Queue};

#[allow(unused, unreachable_pub, reason = "copies of whole programs")]
mod bugs {
    include!(concat!(env!("OUT_DIR"), "/planted.rs"));
}

/// The report of a test that fails. It fits one screen.
fn report_of<T>(test: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| drop(test()))).expect_err("the bug is found");
    let report = *panic.downcast::<String>().unwrap();
    assert!(report.lines().count() <= 40);
    report
}

fn plan_in(report: &str) -> &str {
    let (_, rest) = report.split_once(".repeat(r#\"").expect("the plan is short");
    rest.split_once("\"#").unwrap().0
}

/// The report has these words and a short plan, and that plan fails in the same way.
fn assert_found<M: Versioned<Requests: Testable>>(test: &ServiceTest<M>, words: &str) -> String {
    let report = test.search().expect_err("the bug is found").to_string();
    println!("{report}");
    assert!(report.lines().count() <= 40);
    let repeated = report_of(|| test.repeat(plan_in(&report)));
    assert!(report.replace("\n    ", " ").contains(words));
    assert!(repeated.replace("\n    ", " ").contains(words));
    report
}

#[test]
fn hash_order_is_found() {
    assert_found(&hash_order::test::queue(), "likely cause: nondeterminism");
}

#[test]
fn wall_clock_is_found() {
    let test = wall_clock::test::queue();
    assert!(report_of(|| test.check_clock()).starts_with("the state machine reads the clock"));
}

#[test]
fn wall_clock_in_a_migration_is_found() {
    let open = |_: &_| Ok(Upgrade::<_, clock_in_migration::v1::Queue>::new(Queue::default()));
    let test = ServiceTest::new(open, |_| Request::Command(Command::Take));
    let report = report_of(|| test.check_clock());
    assert!(report.contains("reads the clock") && report.contains("the upgrade"));
}

#[test]
fn missing_sync_is_found() {
    if let Err(error) = Strace::probe() {
        return tidy::skip(&error.to_string());
    }
    let test = missing_sync::test::database();
    assert!(report_of(|| test.check_syncs()).starts_with("missing sync: data.sqlite-wal"));
}

#[test]
fn check_of_syncs_does_not_take_another_bug_for_a_missing_sync() {
    if let Err(error) = Strace::probe() {
        return tidy::skip(&error.to_string());
    }
    let other = merging_restore::test::database();
    assert!(report_of(|| other.check_syncs()).contains("restore keeps old state"));
}

#[test]
fn random_number_is_found() {
    assert_found(&random_number::test::queue(), "likely cause: nondeterminism");
}

#[test]
fn field_that_snapshots_lack_is_found() {
    let (test, words) =
        (missing_field::test::queue(), "differs since it was restored from a snapshot");
    assert_found(&test, "Snapshots lack a part of the state");
    let manual = include_str!("../../../../docs/testing/services.md");
    assert!(manual.contains(words) && report_of(|| test.repeat(plan_in(manual))).contains(words));
}

#[test]
fn restore_that_keeps_old_state_is_found() {
    assert_found(&merging_restore::test::database(), "The restore keeps old state");
}

#[test]
fn restore_that_removes_files_of_the_node_is_found() {
    assert_found(&clearing_restore::test::database(), "belongs to the node");
}

/// In this run the introduction of an upgraded member is lost on its way to the next leader.
#[test]
fn leader_asks_again_for_the_version_of_a_member() {
    crate::service::tests::upgrade().seeds(322..323).run();
}

/// The deployed program has both versions, and the next one only the second.
#[test]
fn second_upgrade_and_an_invariant_with_a_new_query_pass() {
    use crate::service::v2;

    let both = |_: &_| Ok(Upgrade::<_, v2::Queue>::new(Queue::default()));
    let second = ServiceTest::new(
        |_| Ok(InMemory(v2::Queue::from(Queue::default()))),
        |_| Request::Command(Command::Take),
    );
    second.upgrade_from(both).seeds(0..3).run();
    let first = ServiceTest::new(both, |_| Request::Command(Command::Take));
    let first = first.invariant("none is taken", |state| state.answer(&v2::Query::Taken) == 0);
    first.upgrade_from(|_| Ok(InMemory(Queue::default()))).seeds(0..3).run();
}

#[test]
fn query_that_changes_the_state_is_found() {
    assert_found(&writing_query::test::database(), "a query changes the state");
}

#[test]
fn applied_index_apart_from_the_data_is_found() {
    assert_found(&index_apart::test::database(), "The applied index is stored apart");
}

#[test]
fn retry_that_is_applied_twice_is_found() {
    let test = queue().propose_with(async |mut nodes, command| {
        loop {
            if let Ok(output) = nodes.next().await.propose(&command).await {
                return Ok(output);
            }
        }
    });
    assert_found(&test, "a retry was applied twice");
}

#[test]
fn stale_read_is_found() {
    let local = Consistency::Local { staleness_max: None };
    let test = queue().read_with(move |mut nodes, query| async move {
        Ok(nodes.next().await.read_with(&query, local).await?)
    });
    assert_found(&test, "a stale read");
}

/// Its answers are stale only while it does not know of its successor.
#[test]
fn stale_read_at_a_leader_is_found() {
    let test = queue().read_with(async |mut nodes, query| {
        loop {
            let queue = nodes.next().await;
            if queue.node().leadership().role == raft_core::RoleKind::Leader {
                return Ok(queue
                    .read_with(&query, Consistency::Local { staleness_max: None })
                    .await?);
            }
        }
    });
    assert_found(&test, "a stale read");
}

/// As the SQLite example's clock, it proposes only at the beginning of a leadership.
#[test]
fn unfenced_work_of_a_leader_is_found() {
    let test = queue().leader_task(async |queue| {
        loop {
            let leading = queue.node().leading().await?;
            let _ = queue.propose(&Command::Add("sweep".into())).await;
            let _ = tokio::time::timeout(Duration::from_secs(60), leading.ended()).await;
        }
    });
    assert_found(&test, "the work is not fenced");
}

#[test]
fn changed_meaning_of_an_old_command_is_found() {
    let test = changed_meaning::test::queue().upgrade_from(|_| Ok(InMemory(Queue::default())));
    assert_found(&test, "the meaning of an old command");
}

#[test]
fn migration_that_loses_data_is_found() {
    use lossy_migration::v1 as v2;

    let test = ServiceTest::new(
        |_| Ok(Upgrade::<_, v2::Queue>::new(Queue::default())),
        |random| {
            if random.one_in(2) {
                Request::Query(v2::Query::Waiting)
            } else {
                Request::Command(Command::Add("job".into()))
            }
        },
    );
    let test = test.upgrade_from(|_| Ok(InMemory(Queue::default()))).seeds(0..3);
    assert_found(&test, "the migration loses or alters data");
    test.migration_changes_answers().run();
}

#[test]
fn restore_that_ignores_an_error_is_found() {
    assert_found(&swallowed_error::test::database(), "it accepts half of one");
}

#[test]
fn moved_variant_is_found() {
    let test = moved_variant::test::queue().upgrade_from(|_| Ok(InMemory(Queue::default())));
    assert_found(&test, "its variant has moved");
}

#[test]
fn panic_is_shown_with_its_command() {
    let report = assert_found(&panic_when_empty::test::queue(), "a job waits");
    assert!(report.contains("Take: panicked at"));
}
