//! Runs the tasks of a service, keeps their failures among the problems of its node, and ends them with the node.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use raft_server_node::hosted::panic_message;
use raft_server_node::{BoxError, HostFinding, HostInsight, NodeHandle, Problem, ProblemKind};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::service";

/// The pauses before an essential task starts again double from the first of these to the second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// After a failure, an essential task is up once it has run this long. One that fails at each start never is.
const PROBATION: Duration = Duration::from_secs(2);

/// Tells a [task](crate::Service::task) that its node shuts down.
///
/// A task that has called one of these methods gets half of `shutdown_grace` to return. No shutdown waits for another task.
#[derive(Clone, Debug)]
pub struct ShutdownSignal {
    stage: watch::Receiver<Stage>,
    is_heeded: Arc<AtomicBool>,
}

/// The tasks of one node. Dropping it drops them.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    stage: watch::Sender<Stage>,
    /// Each task in a set of its own, and whether it has looked at its signal.
    running: Vec<(JoinSet<()>, Arc<AtomicBool>)>,
    failures: Arc<Failures>,
}

/// What it means when a task ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Importance {
    /// A failure is a problem until the next start of the node.
    Optional,
    /// The node is not ready until the task runs again.
    Essential,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum Stage {
    #[default]
    Serving,
    Draining,
    Ended,
}

/// The problem of each task that has one, by its number.
#[derive(Debug, Default)]
struct Failures(Mutex<BTreeMap<usize, Problem>>);

/// One task, counted from 1, with what starts it and what takes its problem.
struct Supervised<Start, Report> {
    number: usize,
    signal: ShutdownSignal,
    start: Start,
    report: Report,
}

type Run = BoxFuture<'static, Result<(), BoxError>>;

impl ShutdownSignal {
    /// Completes when the shutdown begins. The node answers the task's requests until the task has returned.
    pub fn wait(&self) -> impl Future<Output = ()> + Send + use<> {
        self.is_heeded.store(true, Ordering::Relaxed);
        self.reaches(Stage::Draining)
    }

    /// Whether the shutdown has begun.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.is_heeded.store(true, Ordering::Relaxed);
        !self.is_serving()
    }

    fn is_serving(&self) -> bool {
        *self.stage.borrow() == Stage::Serving
    }

    fn reaches(&self, wanted: Stage) -> impl Future<Output = ()> + Send + use<> {
        let mut stage = self.stage.clone();
        // An error means that the node is gone.
        async move { drop(stage.wait_for(|&now| now >= wanted).await) }
    }
}

impl Tasks {
    /// Runs a further task. An essential one is started again whenever it ends.
    pub(crate) fn spawn(
        &mut self,
        node: &NodeHandle,
        importance: Importance,
        start: impl Fn(ShutdownSignal) -> Run + Send + Sync + 'static,
    ) {
        if self.running.is_empty() {
            node.add_insight(Arc::clone(&self.failures) as _);
        }
        let (number, node, failures) =
            (self.running.len() + 1, node.clone(), Arc::clone(&self.failures));
        let report = move |problem| failures.set(&node, number, problem);
        let (signal, mut set) = (self.signal(), JoinSet::new());
        let is_heeded = Arc::clone(&signal.is_heeded);
        set.spawn(Supervised { number, signal, start, report }.run(importance));
        self.running.push((set, is_heeded));
    }

    /// Tells the tasks that the node shuts down.
    pub(crate) fn begin_shutdown(&self) {
        self.stage.send_replace(Stage::Draining);
    }

    /// Waits until the tasks that heed their signal have returned.
    pub(crate) async fn drained(&mut self) {
        for (task, is_heeded) in &mut self.running {
            if is_heeded.load(Ordering::Relaxed) {
                task.join_next().await;
            }
        }
    }

    /// Polls each task once more, so that it sees the end of a leadership, and drops it.
    pub(crate) async fn end(mut self, node: &NodeHandle) {
        if !self.running.is_empty() {
            // The driver has published its role when it responds.
            node.status().await;
        }
        self.stage.send_replace(Stage::Ended);
        for (task, _) in &mut self.running {
            task.join_next().await;
        }
    }

    fn signal(&self) -> ShutdownSignal {
        ShutdownSignal { stage: self.stage.subscribe(), is_heeded: Arc::default() }
    }
}

impl<Start: Fn(ShutdownSignal) -> Run, Report: Fn(Option<Problem>)> Supervised<Start, Report> {
    async fn run(self, importance: Importance) {
        let work = async {
            match importance {
                Importance::Optional => self.run_optional().await,
                Importance::Essential => self.run_essential().await,
            }
        };
        tokio::select! {
            biased;
            () = work => {}
            () = self.signal.reaches(Stage::Ended) => {}
        }
    }

    async fn run_optional(&self) {
        let Err(end) = self.run_once().await else { return };
        let number = self.number;
        let text = format!(
            "task {number} of the program has {end}, and does not run before a restart: the log has the reason"
        );
        (self.report)(Some(Problem::new(ProblemKind::TaskFailed, text)));
    }

    async fn run_essential(&self) {
        let (number, mut pause) = (self.number, PAUSE_MIN);
        while self.signal.is_serving() {
            let began = Instant::now();
            let recovery = async {
                sleep(PROBATION).await;
                (self.report)(None);
                std::future::pending().await
            };
            let outcome = tokio::select! {
                biased;
                outcome = self.run_once() => outcome,
                never = recovery => never,
            };
            if !self.signal.is_serving() {
                return;
            }
            let end = outcome.err().unwrap_or_else(|| {
                tracing::error!(target: TARGET, number, "an essential task of the program has returned: it must run until the shutdown");
                "returned"
            });
            let text = format!(
                "essential task {number} of the program has {end}, and is restarted: the log has the reason"
            );
            (self.report)(Some(Problem::new(ProblemKind::EssentialTaskDown, text)));
            if began.elapsed() >= PAUSE_MAX {
                pause = PAUSE_MIN;
            }
            let _ = tokio::time::timeout(pause, self.signal.reaches(Stage::Draining)).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// A failure is a verb. Only the log gets its reason, which may contain a secret: the HTTP port shows problems to anybody.
    async fn run_once(&self) -> Result<(), &'static str> {
        let task = async { (self.start)(self.signal.clone()).await };
        let (end, error) = match AssertUnwindSafe(task).catch_unwind().await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => ("failed", error.to_string()),
            Err(panic) => ("panicked", panic_message(panic.as_ref())),
        };
        let number = self.number;
        if self.signal.is_serving() {
            tracing::error!(target: TARGET, %error, number, "a task of the program has {end}");
        } else {
            tracing::warn!(target: TARGET, %error, number, "a task has {end} during the shutdown");
        }
        Err(end)
    }
}

impl Failures {
    /// The lock also orders the statements to the node.
    fn set(&self, node: &NodeHandle, number: usize, problem: Option<Problem>) {
        let is_down = |it: &Problem| it.kind == ProblemKind::EssentialTaskDown;
        let mut problems = self.problems();
        let was_impaired = problems.values().any(is_down);
        match problem {
            Some(problem) => problems.insert(number, problem),
            None => problems.remove(&number),
        };
        if problems.values().any(is_down) != was_impaired {
            node.set_impaired(!was_impaired);
        }
    }

    fn problems(&self) -> MutexGuard<'_, BTreeMap<usize, Problem>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl HostInsight for Failures {
    fn explain(&self, findings: &mut Vec<HostFinding>) {
        findings.extend(self.problems().values().cloned().map(HostFinding::Problem));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which an essential task is reported down (true) or up, if its runs last so many seconds each.
    async fn reports(runs: &'static [u64]) -> Vec<(u64, bool)> {
        let (tasks, began) = (Tasks::default(), Instant::now());
        let (runs, reports) = (Mutex::new(runs.iter()), Mutex::new(Vec::new()));
        let start = |_| -> Run {
            let seconds = runs.lock().unwrap().next().copied();
            if seconds.is_none() {
                tasks.begin_shutdown();
            }
            Box::pin(sleep(Duration::from_secs(seconds.unwrap_or(0))).map(Ok))
        };
        let report = |it: Option<Problem>| {
            reports.lock().unwrap().push((began.elapsed().as_secs(), it.is_some()));
        };
        let task = Supervised { number: 1, signal: tasks.signal(), start, report };
        task.run(Importance::Essential).await;
        reports.into_inner().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn essential_task_that_ends_at_once_stays_down_and_is_started_less_and_less_often() {
        let times = [0, 1, 3, 7, 15, 31, 61, 91];
        assert_eq!(reports(&[0; 8]).await, times.map(|second| (second, true)));
    }

    #[tokio::test(start_paused = true)]
    async fn essential_task_is_up_after_its_probation_and_a_long_run_resets_the_pause() {
        let expected = [(0, true), (2, true), (6, false), (44, true), (45, true)];
        assert_eq!(reports(&[0, 1, 40, 0]).await, expected);
    }
}
