//! Runs the tasks of a service, and keeps their failures among the problems of its node.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use raft_server_node::hosted::panic_message;
use raft_server_node::{BoxError, HostFinding, HostInsight, NodeHandle, Problem, ProblemKind};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::service";

/// How a task has failed, if it has. It does not run again before a restart.
#[derive(Default)]
struct Failure(OnceLock<String>);

/// Runs the task with this number, counted from 1.
pub(crate) fn watched<F: Future<Output = Result<(), BoxError>>>(
    node: &NodeHandle,
    number: usize,
    task: F,
) -> impl Future<Output = ()> + use<F> {
    let failure = Arc::new(Failure::default());
    node.add_insight(Arc::clone(&failure) as _);
    async move {
        let (end, error) = match AssertUnwindSafe(task).catch_unwind().await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => ("failed", error.to_string()),
            Err(panic) => ("panicked", panic_message(panic.as_ref())),
        };
        tracing::error!(target: TARGET, %error, number, "a task of the program has {end}");
        failure.0.get_or_init(|| {
            format!(
                "task {number} of the program has {end}, and does not run before a restart: {error}"
            )
        });
    }
}

impl HostInsight for Failure {
    fn explain(&self, findings: &mut Vec<HostFinding>) {
        let problem = self.0.get().map(|text| Problem::new(ProblemKind::TaskFailed, text));
        findings.extend(problem.map(HostFinding::Problem));
    }
}
