//! A running node with its ports, until it stops.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft_core::durations::Readable;
use raft_server_node::{HeldDirectory, NodeHandle, StopReason};
use raft_server_port::probes::Check;
use raft_transport_quic::MembersQuestion;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::failure::stop_failure;
use super::tasks::Tasks;
use super::{bootstrap_request, left_behind, membership_watch, repair};
use crate::config::{Config, ProgramKind};
use crate::http::{Watched, probe};
use crate::process::exit::{Exit, Failure};
use crate::process::signals::Signals;
use crate::process::supervisor::{self, Readiness};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::run";

/// How long the readiness waits for the member list to have this member's name and URLs.
const PUBLISH_TIME_MAX: Duration = Duration::from_secs(1);

/// A running node with its ports. Dropping it closes the ports at once, and leaves the node running while a handle
/// of it exists.
#[derive(Debug)]
pub struct Running {
    /// The node.
    pub node: NodeHandle,
    /// The address of its client port, if that is open.
    pub client: Option<SocketAddr>,
    pub(super) closing: Closing,
    pub(super) http: Option<Http>,
    /// They watch the disk, the certificates and the addresses of the members.
    pub(crate) tasks: JoinSet<()>,
    pub(crate) program_tasks: Tasks,
    /// The console does not own it.
    pub(crate) watched: Arc<OnceLock<Watched>>,
    /// How it asks whether a member has forced a new cluster without it on etcd's data; `None` without etcd's flags.
    pub(super) question: Option<MembersQuestion>,
    /// The configuration and the kind of the data, if the node repairs its data directory.
    pub(super) repaired: Option<(Box<Config>, ProgramKind)>,
    /// The time limit of an orderly shutdown.
    pub(super) grace: Duration,
}

/// The HTTP port and the tasks that serve it.
#[derive(Debug)]
pub(super) struct Http {
    /// The first one.
    pub(super) address: SocketAddr,
    pub(super) _task: JoinSet<()>,
}

/// Closes the ports for clients. The mutex only makes it `Sync`.
#[derive(Default)]
pub(super) struct Closing(Option<Mutex<BoxFuture<'static, ()>>>);

impl fmt::Debug for Closing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Closing")
    }
}

impl Running {
    /// Without ports.
    pub(super) fn new(
        config: &Config,
        node: NodeHandle,
        watched: Arc<OnceLock<Watched>>,
        tasks: JoinSet<()>,
    ) -> Self {
        let (client, closing, http, program_tasks, question, repaired) = Default::default();
        let grace = config.shutdown_grace;
        Self {
            node,
            client,
            closing,
            http,
            tasks,
            program_tasks,
            watched,
            question,
            repaired,
            grace,
        }
    }

    /// Sets what closes the ports for clients. It may take three quarters of `shutdown_grace`.
    #[must_use]
    pub fn closing_with(self, close: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { closing: Closing(Some(Mutex::new(Box::pin(close)))), ..self }
    }

    /// Runs until the node stops by itself, a signal arrives, or `end` completes. With self-repair a failure may
    /// [need only a restart](Failure::needs_restart).
    pub async fn run_until(
        self,
        signals: Signals,
        readiness: Readiness,
        end: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let held = self.held();
        let outcome = self.run(signals, readiness, end).await;
        // Neither a restart nor a repair may follow a change, whichever failure has shown first.
        held.as_ref().map_or(Ok(()), HeldDirectory::last_check)?;
        outcome
    }

    async fn run(
        self,
        mut signals: Signals,
        readiness: Readiness,
        end: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let node = self.node.clone();
        let has_native_port = self.client.is_some();
        let (watched, question) = (&self.watched, self.question.as_ref());
        let serves = move || async move {
            readiness == Readiness::PortsOpen || announce_if_serving(watched.get()).await
        };
        let repaired = self.repaired.clone();
        let repaired = repaired.as_ref().map(|(config, kind)| (&**config, *kind));
        // With etcd's flags a node has an id only once it has a cluster.
        let data_dir =
            watched.get().filter(|_| question.is_none()).map(|it| it.about.data_dir.clone());
        tokio::select! {
            () = bootstrap_request::until_given(&node, data_dir.as_deref()) => {
                self.shut_down().await?;
                return Err(Failure::restart(Exit::Failure, "this node becomes a founder at its next start"));
            }
            damage = repair::until_due(&node, repaired) => {
                // The damage may fail the last flush.
                let _ = self.shut_down().await;
                return Err(repair::restart_after_damage(repaired.map(|it| it.0), damage));
            }
            reason = node.stopped() => return Err(self.on_stop(&reason)),
            failure = membership_watch::watch(node.clone(), has_native_port, repaired.is_some()) => {
                // A recovery may be the cause, which the node has to record.
                left_behind::ask(question, &node).await;
                node.shutdown().await;
                let reason = node.stopped().await;
                return Err(if reason.retirement().is_some() { self.on_stop(&reason) } else { failure });
            }
            never = left_behind::watch(question, &node) => match never {},
            never = supervisor::report_running(&node, node.identity().node, serves) => match never {},
            signal = signals.next() => {
                tracing::info!(target: TARGET, signal, grace = %Readable(self.grace), "shutting down; a second signal exits at once");
            }
            () = end => {}
        }
        signals.exit_at_next();
        supervisor::report_stopping(self.grace);
        self.shut_down().await
    }

    fn held(&self) -> Option<HeldDirectory> {
        self.watched.get()?.about.held.clone()
    }

    fn on_stop(&self, reason: &StopReason) -> Failure {
        // The process ends before the tasks of self-repair see the stop.
        if let Some(watched) = self.watched.get().filter(|_| reason.retirement().is_some()) {
            repair::forbid(&watched.about.data_dir);
        }
        repair::restart_after_damage(self.repaired.as_ref().map(|it| &*it.0), stop_failure(reason))
    }

    /// Transfers the leadership, completes the requests of clients, lets the tasks of a service drain, flushes and stops.
    ///
    /// # Errors
    /// When that takes longer than `shutdown_grace`. No acknowledged write is lost then. Also when the data directory has changed.
    pub async fn shut_down(self) -> Result<(), Failure> {
        let held = self.held();
        let Self { node, closing, http, tasks, mut program_tasks, grace, .. } = self;
        drop(tasks);
        program_tasks.begin_shutdown();
        let drained_by = Instant::now() + grace / 2;
        let orderly = async {
            // Clients are redirected to the new leader while this port still responds.
            // The ports need the rest of the time. A transfer that has begun goes on.
            if let Ok(Err(error)) = timeout(grace / 5, node.hand_over()).await {
                tracing::warn!(target: TARGET, %error, "shutting down a leader; the others elect another one");
            }
            if let Some(close) = closing.0.and_then(|it| it.into_inner().ok()) {
                close.await;
            }
            if timeout_at(drained_by, program_tasks.drained()).await.is_err() {
                tracing::warn!(target: TARGET, "a task has not returned in half of shutdown_grace, and is dropped");
            }
            node.step_down().await;
            // Only a task that blocks its thread takes time here.
            let _ = timeout(grace / 20, program_tasks.end(&node)).await;
            node.shutdown_within(drained_by.saturating_duration_since(Instant::now())).await;
        };
        let outcome = timeout(grace, orderly).await;
        drop(http);
        held.as_ref().map_or(Ok(()), HeldDirectory::last_check)?;
        if outcome.is_err() {
            let message =
                format!("the shutdown took longer than {grace:?}; no acknowledged write is lost");
            return Err(Failure::new(Exit::Failure, message));
        }
        tracing::info!(target: TARGET, "shut down");
        Ok(())
    }
}

/// Whether the node serves a linearizable read. If so, logs the words by which scripts know that etcd is ready.
async fn announce_if_serving(watched: Option<&Watched>) -> bool {
    let serves = probe::check(watched, Check::LinearizableRead, true).await.is_ok();
    let Some(watched) = watched.filter(|_| serves) else { return false };
    let _ = timeout(PUBLISH_TIME_MAX, watched.services.until_published()).await;
    tracing::info!(target: TARGET, "ready to serve client requests");
    tracing::info!(target: TARGET, "serving client traffic");
    true
}
