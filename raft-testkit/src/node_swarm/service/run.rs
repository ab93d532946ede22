//! Carries out one plan, and checks its ledger.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use raft_core::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::clients::Clients;
use super::deployment::Deployment;
use super::disruption::Disruption;
use super::finding::{Broken, Finding};
use super::ledger::{Ledger, Moment, QUIET_TIME, SharedLedger, probes};
use super::panics::watched;
use super::plan::{Action, Plan, Step};
use super::subject::Subject;
use super::types::Request;
use super::{comparison, fencing, linearizability, time_rules};
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::faults::Faults;
use crate::node_swarm::machines::Machines;
use crate::node_swarm::members::Members;
use crate::node_swarm::nodes::Nodes;
use crate::node_swarm::observers::Observers;
use crate::node_swarm::plan::{Fault, PlannedFault};
use crate::node_swarm::run::{paused_runtime, states};
use crate::node_swarm::shared::Shared;
use crate::node_swarm::statistics::NodeStatistics;
use crate::simulation::Machine;

/// In this time after the last step every call has ended, and every node serves.
const RECOVERY_MAX: Duration = Duration::from_secs(180);
/// Between two looks at what the run waits for.
const PAUSE: Duration = Duration::from_millis(100);
const FOLLOWERS_MAX: usize = 2;
const YEAR_SECONDS: i64 = 365 * 24 * 3_600;
const NOTHING_PANICS: &str = "nothing panics";

/// How a run ended.
pub(super) struct Ended {
    pub(super) ledger: Ledger,
    pub(super) statistics: NodeStatistics,
    pub(super) verdict: Result<(), Finding>,
}

struct Run {
    nodes: Arc<Nodes>,
    deployment: Arc<Deployment>,
    clients: Clients,
    /// Where clients run. It has no faults.
    client_machine: Arc<Machine>,
    faults: Faults,
    /// From then on no node may return to the old program.
    is_switching: AtomicBool,
    /// The one node whose date may be wrong.
    wrongly_dated: OnceLock<NodeId>,
}

/// On a thread of its own, since the user's code may never return.
pub(super) fn run(subject: &Subject, plan: &Plan) -> Ended {
    let (ledger, (is_running, ended)) = (SharedLedger::default(), mpsc::channel::<()>());
    let parts = (subject.clone(), plan.clone(), ledger.clone());
    let thread = thread::spawn(move || {
        let _is_running = is_running;
        run_and_check(&parts.0, &parts.1, &parts.2)
    });
    if ended.recv_timeout(subject.run_time_max) == Err(mpsc::RecvTimeoutError::Disconnected) {
        return thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    }
    let observed =
        format!("it has taken {:?} of real time, which is `run_time_max`", subject.run_time_max);
    let finding = Finding::new(Broken::Hung, observed, Moment::NEVER).because("a call of the state machine does not return, or a client or a task has a loop without a pause.");
    Ended {
        ledger: std::mem::take(&mut *ledger.lock()),
        statistics: NodeStatistics::default(),
        verdict: Err(finding),
    }
}

fn run_and_check(subject: &Subject, plan: &Plan, ledger: &SharedLedger) -> Ended {
    let (shared, panic) = watched(|| paused_runtime().block_on(simulate(subject, plan, ledger)));
    let shared =
        shared.unwrap_or_else(|| panic!("the simulation {}", panic.clone().unwrap_or_default()));
    let ledger = std::mem::take(&mut *ledger.lock());
    // Tokio and the node catch some panics.
    panic.iter().for_each(|panic| shared.violate(NOTHING_PANICS, panic));
    let violated = shared.violation().map(|violation| {
        let (rule, observed) = violation.split_once(": ").unwrap_or((&violation, ""));
        let observed = panic.filter(|_| rule == NOTHING_PANICS).unwrap_or_else(|| observed.into());
        let finding = Finding::new(Broken::Run(rule.into()), observed, Moment::NEVER);
        if subject.old.is_some() && finding.observed.contains("cannot decode") {
            return finding.because("the two programs have different types within one version. Keep the old types, and add a version with `Upgrade` or `DiskMachine::upgrade`.");
        }
        finding
    });
    // A cause comes before its consequences.
    let other_context = ledger.other_context.clone().map(|observed| {
        Finding::new(
            Broken::Run("all replicas have the same context".into()),
            observed,
            Moment::NEVER,
        )
    });
    let verdict = other_context
        .map_or(Ok(()), Err)
        .and_then(|()| time_rules::check(subject, &ledger))
        .and_then(|()| comparison::check(subject, &ledger))
        .and_then(|()| violated.map_or(Ok(()), Err))
        .and_then(|()| fencing::check(subject, &ledger))
        .and_then(|()| linearizability::check(subject, &ledger))
        .and_then(|()| subject.invariants.iter().try_for_each(|check| check(&ledger)));
    Ended { ledger, statistics: shared.statistics(), verdict }
}

async fn simulate(subject: &Subject, plan: &Plan, ledger: &SharedLedger) -> Arc<Shared> {
    let shared = Arc::new(Shared::new(plan.seed));
    let deployment = Arc::new(Deployment::new(subject, ledger, &shared, plan.nodes));
    let machines =
        Machines::new(&shared, plan.nodes, Observers::Groups(Vec::new()), Conditions::GOOD);
    let nodes = Arc::new(Nodes::new(machines.with_history(true), deployment.clone(), false));
    let run = Arc::new(Run {
        clients: Clients {
            nodes: nodes.clone(),
            deployment: deployment.clone(),
            idle: Vec::new().into(),
        },
        client_machine: Arc::new(Machine::new(shared.clone())),
        faults: Faults::new(&nodes),
        nodes,
        deployment,
        is_switching: AtomicBool::new(false),
        wrongly_dated: OnceLock::new(),
    });
    // No fault of these runs may make a start fail.
    shared.end_faults();
    let violated = async {
        while shared.violation().is_none() {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        () = violated => {}
        () = run.carry_out(plan) => {}
        () = sleep(Duration::from_millis(plan.millis()) + RECOVERY_MAX) => run.on_stuck().await,
    }
    let seconds = shared.elapsed().as_secs();
    shared.count(|count| (count.runs, count.seconds) = (1, seconds));
    shared
}

impl Run {
    async fn carry_out(self: &Arc<Self>, plan: &Plan) {
        self.prepare().await;
        let begun = *self.deployment.ledger.lock().begun.insert(Instant::now());
        self.deployment.is_prepared.send_replace(true);
        let (added, nodes) = (&self.deployment.subject.added, Arc::clone(&self.nodes));
        self.deployment.ledger.lock().clock_gain = added.clock_gain(plan.seed, plan.nodes);
        self.start_followers(plan);
        let mut faults = JoinSet::from_iter(added.cause(nodes, |it| &it.machines, plan.seed));
        for Step { at_millis, node, action } in plan.steps.iter().cloned() {
            sleep_until(begun + Duration::from_millis(at_millis)).await;
            let run = Arc::clone(self);
            match action {
                Action::Send(request, _) => self
                    .client_machine
                    .spawn(Box::pin(async move { run.clients.call(node, request, true).await })),
                Action::Disrupt(kind, millis) => _ = faults.spawn(run.disrupt(kind, node, millis)),
            }
        }
        faults.join_all().await;
        self.recover().await;
        let probes = self.deployment.ledger.lock().probes();
        for node in self.nodes.ids() {
            for query in &probes {
                let (run, query) = (Arc::clone(self), Request::Query(query.clone()));
                self.client_machine
                    .spawn(Box::pin(async move { run.clients.call(node, query, false).await }));
            }
        }
        self.wait_for_calls().await;
        if self.deployment.subject.follow.is_some() {
            let quiet = self.deployment.ledger.lock().now();
            sleep(QUIET_TIME).await;
            self.deployment.ledger.lock().quiet = Some(quiet);
        }
    }

    fn start_followers(&self, plan: &Plan) {
        let Deployment { subject, ledger, .. } = &*self.deployment;
        let Some(follow) = subject.follow else { return };
        let requests = plan.steps.iter().filter_map(|step| match &step.action {
            Action::Send(request, _) => Some(request),
            Action::Disrupt(..) => None,
        });
        for (query, node) in probes(requests).into_iter().take(FOLLOWERS_MAX).zip(self.nodes.ids())
        {
            self.client_machine.spawn(follow(self.clients.rotation(node), query, ledger.clone()));
        }
    }

    /// Every plan begins in the same situation, so that a step keeps its meaning when others are removed.
    async fn prepare(&self) {
        let (first, subject) = (NodeId(1), &self.deployment.subject);
        self.nodes.start_all().await;
        for _ in 0..2 {
            self.clients.add_session().await;
        }
        while self.nodes.leader() != Some(first) {
            if let Some(leader) = self.nodes.leader_handle() {
                // The loop tries again.
                let _ = leader.transfer_leadership(Some(first)).await;
            }
            sleep(PAUSE).await;
        }
        self.switch().await;
        for command in &subject.setup {
            self.clients.call(first, Request::Command(command.clone()), false).await;
        }
    }

    async fn disrupt(self: Arc<Self>, kind: Disruption, node: NodeId, millis: u64) {
        let deployment = &self.deployment;
        if kind == Disruption::RollBack && self.is_switching.load(Ordering::Relaxed) {
            return;
        }
        if matches!(kind, Disruption::DateAhead | Disruption::DateBehind) {
            if *self.wrongly_dated.get_or_init(|| node) != node {
                return;
            }
            let seconds = if kind == Disruption::DateAhead { YEAR_SECONDS } else { -YEAR_SECONDS };
            self.nodes.machine(node).set_date_error(seconds);
        }
        let node =
            self.nodes.leader().filter(|_| kind == Disruption::IsolateLeader).unwrap_or(node);
        deployment.ledger.lock().note(kind.describe(node, millis));
        if matches!(kind, Disruption::Upgrade | Disruption::RollBack) {
            deployment.at(node, |it| it.is_upgraded = kind == Disruption::Upgrade);
        } else if kind == Disruption::PauseTask {
            deployment.ledger.lock().task_pause = Some(Duration::from_millis(millis));
            sleep(Duration::from_millis(millis)).await;
        } else if kind == Disruption::Switch {
            self.upgrade_all().await;
            self.switch().await;
        }
        let faults =
            kind.faults(node, &self.nodes.ids(), millis).into_iter().map(|(node, fault)| {
                deployment.at(node, |it| it.has_lost_power |= matches!(fault, Fault::Crash { .. }));
                self.faults.clone().cause(PlannedFault { at_millis: 0, node, fault })
            });
        let clock = (kind == Disruption::IsolateLeader).then(|| self.nodes.machine(node));
        if let Some(clock) = clock {
            clock.change_clock(Duration::ZERO, 10);
            deployment.ledger.lock().clock_gain.1 += Duration::from_millis(millis);
        }
        faults.collect::<JoinSet<()>>().join_all().await;
        clock.inspect(|it| it.change_clock(Duration::ZERO, 100));
    }

    async fn upgrade_all(&self) {
        self.is_switching.store(true, Ordering::Relaxed);
        for node in self.nodes.ids() {
            self.deployment.at(node, |it| it.is_upgraded = true);
            while !self.deployment.at(node, |it| it.runs_upgraded) {
                let fault = Fault::ShutDown { down_millis: 50 };
                self.faults.clone().cause(PlannedFault { at_millis: 0, node, fault }).await;
            }
        }
    }

    /// Switches to the latest version of the program that runs.
    async fn switch(&self) {
        loop {
            if let Some(leader) = self.nodes.leader_handle()
                && leader.upgrade(10 * PAUSE).await.is_ok()
            {
                return;
            }
            sleep(PAUSE).await;
            self.nodes.start_all().await;
        }
    }

    /// Returns when every node votes, every call has ended, and every node has applied what the calls did.
    async fn recover(&self) {
        for node in self.nodes.ids() {
            self.nodes.start_all().await;
            self.faults.operator.make_voter(node).await;
        }
        self.wait_for_calls().await;
        let last =
            self.deployment.ledger.lock().log.keys().next_back().copied().unwrap_or_default();
        for node in self.nodes.ids() {
            loop {
                if let Some(handle) = self.nodes.handle(node)
                    && handle.wait_for_applied(last, PAUSE).await.is_ok()
                {
                    break;
                }
                sleep(PAUSE).await;
                self.nodes.start_all().await;
            }
        }
    }

    async fn wait_for_calls(&self) {
        loop {
            sleep(PAUSE).await;
            self.nodes.start_all().await;
            if self.deployment.ledger.lock().calls.iter().all(|call| call.ended != Moment::NEVER) {
                return;
            }
        }
    }

    async fn on_stuck(&self) {
        let explanation = async { Some(self.nodes.leader_handle()?.explain().await.to_string()) };
        let explanation = timeout(PAUSE, explanation).await.ok().flatten().unwrap_or_default();
        let states =
            timeout(PAUSE, states(&*self.nodes)).await.unwrap_or_default().replace("; ", "\n");
        let states = format!("{states}\n{explanation}");

        let Deployment { ledger, subject, .. } = &*self.deployment;
        let ledger = ledger.lock();
        let waiting = ledger.calls.iter().find(|call| call.ended == Moment::NEVER);
        let waiting = waiting.map(|call| {
            format!("the client of {} does not return\n", subject.types.show(&call.request))
        });
        self.faults.shared.violate(
            "the service recovers after the faults",
            &(waiting.unwrap_or_default() + &states),
        );
    }
}
