//! The machine that a node runs on: its threads, its clock, and the time that its disk takes.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use raft_core::{Effect, Input};

use crate::shared_flush::SharedFlush;

/// A task of a node.
pub type NodeTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The threads of a node beside those of the runtime.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum NodeThread {
    /// Writes to the log store.
    Log,
    /// Reads older entries from the log store.
    Read,
    /// Calls the state machine.
    Apply,
    /// Writes to the snapshot store.
    Snapshot,
}

impl NodeThread {
    /// The end of its name.
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Read => "read",
            Self::Apply => "apply",
            Self::Snapshot => "snapshot",
        }
    }

    /// The port that it calls.
    pub(crate) const fn port(self) -> &'static str {
        match self {
            Self::Log => "log store",
            Self::Read => "log reader",
            Self::Apply => "state machine",
            Self::Snapshot => "snapshot store",
        }
    }
}

/// The machine of a node in a simulation ([`NodeBuilder::simulated`](super::NodeBuilder::simulated)).
///
/// On a Tokio runtime with one thread, whose time is paused, equal hosts, ports and requests give equal
/// runs.
pub trait SimulatedHost: Send + Sync + 'static {
    /// The reading of the machine's clock. It never falls.
    fn now(&self) -> Duration;

    /// The machine's date, as the time since the Unix epoch. It may jump. By default it is the reading of the clock.
    fn date(&self) -> Duration {
        self.now()
    }

    /// The time of the runtime until the clock has this reading; zero if it has it already.
    fn time_until(&self, reading: Duration) -> Duration;

    /// How long the next work of this thread takes, in the time of the runtime. Its port is called at the
    /// end of that time.
    fn work_time(&self, thread: NodeThread) -> Duration;

    /// Whether this thread may call its port for the work that it has taken. While the result is pending, the
    /// node behaves as if that call did not return. By default it is ready.
    fn poll_work(&self, _thread: NodeThread, _context: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    /// Whether the core gets the tick that is due; by default it does. A host that withholds ticks must not wake
    /// the node for them either: [`time_until`](Self::time_until) returns [`Duration::MAX`].
    fn may_tick(&self) -> bool {
        true
    }

    /// Whether the node gets its ticks by itself; by default it does. Otherwise it begins nothing else by itself
    /// either: it counts as [healthy](crate::Health), and a transfer waits for no round of heartbeats.
    fn has_timers(&self) -> bool {
        true
    }

    /// Whether the node may write its commit index to the log store now, without a request of the core; by default
    /// it may.
    fn may_store_commit(&self) -> bool {
        true
    }

    /// A report of the disk that the core gets in the next cycle, beside those of the threads: an
    /// [`Input::Persisted`] or an [`Input::DurablyApplied`] that is true. By default there is none.
    fn take_report(&self) -> Option<Input> {
        None
    }

    /// What the log may take for a follower that is replicated by a snapshot. By default that is what the node
    /// has measured.
    fn log_bytes_max(&self, measured: Option<u64>) -> Option<u64> {
        measured
    }

    /// Whether the node introduces itself to its peers, and begins a history with an identity as a leader. By default it does.
    /// A test that names each message and entry turns it off.
    fn has_history(&self) -> bool {
        true
    }

    /// A member of a group has skipped its review of the rare concerns. A simulation may call `review`, which must neither
    /// step the core nor send anything.
    fn review_skipped(&self, _review: &mut dyn FnMut()) {}

    /// Runs a task until it ends, or until the machine crashes: then the task is dropped.
    fn spawn(&self, task: NodeTask);

    /// The core of the node was created from what its log store holds.
    fn core_started(&self, _core: &raft_core::Node) {}

    /// The core has handled an input. Called before the effects are executed.
    fn core_stepped(&self, _input: &Input, _effects: &[Effect], _core: &raft_core::Node) {}

    /// The core is dropped, because the node has stopped or its machine has crashed.
    fn core_ended(&self, _core: &raft_core::Node) {}
}

#[deny(clippy::missing_trait_methods, reason = "a default would hide the method of the host")]
impl SimulatedHost for Arc<dyn SimulatedHost> {
    fn now(&self) -> Duration {
        (**self).now()
    }

    fn date(&self) -> Duration {
        (**self).date()
    }

    fn time_until(&self, reading: Duration) -> Duration {
        (**self).time_until(reading)
    }

    fn work_time(&self, thread: NodeThread) -> Duration {
        (**self).work_time(thread)
    }

    fn poll_work(&self, thread: NodeThread, context: &mut Context<'_>) -> Poll<()> {
        (**self).poll_work(thread, context)
    }

    fn may_tick(&self) -> bool {
        (**self).may_tick()
    }

    fn has_timers(&self) -> bool {
        (**self).has_timers()
    }

    fn may_store_commit(&self) -> bool {
        (**self).may_store_commit()
    }

    fn take_report(&self) -> Option<Input> {
        (**self).take_report()
    }

    fn log_bytes_max(&self, measured: Option<u64>) -> Option<u64> {
        (**self).log_bytes_max(measured)
    }

    fn has_history(&self) -> bool {
        (**self).has_history()
    }

    fn review_skipped(&self, review: &mut dyn FnMut()) {
        (**self).review_skipped(review);
    }

    fn spawn(&self, task: NodeTask) {
        (**self).spawn(task);
    }

    fn core_started(&self, core: &raft_core::Node) {
        (**self).core_started(core);
    }

    fn core_stepped(&self, input: &Input, effects: &[Effect], core: &raft_core::Node) {
        (**self).core_stepped(input, effects, core);
    }

    fn core_ended(&self, core: &raft_core::Node) {
        (**self).core_ended(core);
    }
}

/// Threads that the nodes of many groups share.
pub trait WorkerPool: Send + Sync {
    /// Runs the work of one thread of a node. Its polls may block.
    fn spawn(&self, thread: NodeThread, work: NodeTask);

    /// Runs the driver of a node. It never blocks, and has no budget of the runtime.
    fn drive(&self, driver: NodeTask);

    /// What completes each flush of the state machine, if anything does.
    fn shared_flush(&self) -> Option<Arc<dyn SharedFlush>> {
        None
    }
}

/// Puts the task at the end of the queue of whatever runs it.
pub(crate) async fn yield_turn() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The host of a node. By default this machine, with threads of their own for the ports.
#[derive(Clone, Default)]
pub(crate) struct Host {
    simulation: Option<Arc<dyn SimulatedHost>>,
    /// `None` unless the node is one of many groups.
    pub(crate) pool: Option<Arc<dyn WorkerPool>>,
}

impl Host {
    pub(crate) fn simulate(&mut self, host: impl SimulatedHost) {
        self.simulation = Some(Arc::new(host));
    }

    /// Whether the work of the threads runs on tasks.
    pub(crate) const fn is_simulated(&self) -> bool {
        self.simulation.is_some()
    }

    /// The simulation that the node is a part of.
    pub(crate) fn simulation(&self) -> Option<&dyn SimulatedHost> {
        self.simulation.as_deref()
    }

    /// The same, for a caller that changes its owner meanwhile.
    pub(crate) fn shared_simulation(&self) -> Option<Arc<dyn SimulatedHost>> {
        self.simulation.clone()
    }

    /// The reading of the clock.
    pub(crate) fn now(&self) -> Duration {
        self.simulation.as_ref().map_or_else(boot_clock, |host| host.now())
    }

    /// The time since the Unix epoch.
    pub(crate) fn date(&self) -> Duration {
        let of_machine = || std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.simulation.as_ref().map_or_else(of_machine, |host| host.date())
    }

    /// The same without the threads of a pool, for an owner that outlives the node.
    pub(crate) fn without_pool(&self) -> Self {
        Self { simulation: self.simulation.clone(), pool: None }
    }

    /// The time of the runtime until the clock has this reading.
    pub(crate) fn time_until(&self, reading: Duration) -> Duration {
        match &self.simulation {
            Some(host) => host.time_until(reading),
            None => reading.saturating_sub(boot_clock()),
        }
    }

    /// How long the next work of a thread takes in a simulation. `None` on a machine, where it takes the
    /// time that it takes.
    pub(crate) fn work_time(&self, thread: NodeThread) -> Option<Duration> {
        self.simulation.as_ref().map(|host| host.work_time(thread))
    }

    pub(crate) fn drive(&self, driver: impl Future<Output = ()> + Send + 'static) {
        match &self.pool {
            Some(pool) => pool.drive(Box::pin(driver)),
            None => self.spawn(driver),
        }
    }

    /// Runs a task on the runtime. It never blocks, so other threads may poll it.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.simulation {
            Some(host) => host.spawn(Box::pin(task)),
            None => drop(tokio::spawn(raft_inline_tasks::inline(task))),
        }
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("is_simulated", &self.is_simulated()).finish()
    }
}

/// The time since the machine was booted, suspension included.
#[cfg(target_os = "linux")]
fn boot_clock() -> Duration {
    use rustix::time::{ClockId, clock_gettime};

    let since_boot = clock_gettime(ClockId::Boottime);
    // Neither part is negative: the clock begins at zero when the machine is booted.
    let seconds = u64::try_from(since_boot.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(since_boot.tv_nsec).unwrap_or(0))
}

/// The time since the first reading in this process.
#[cfg(not(target_os = "linux"))]
fn boot_clock() -> Duration {
    use std::sync::OnceLock;
    use std::time::Instant;

    static FIRST: OnceLock<Instant> = OnceLock::new();
    FIRST.get_or_init(Instant::now).elapsed()
}
