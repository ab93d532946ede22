//! Runs a host until it stops.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::Settings;
use raft_server_node::hosted::DirectoryWatch;
use raft_server_node::{NodeHandle, StopReason};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::collecting::collect_removed;
use super::draining::{hand_over, keep_drained};
use super::space::watch_space;
use super::spreading::Spreading;
use crate::parts::Parts;
use crate::unpoisoned::lock;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::host";

/// The least time between two flushes, in which notes gather.
const FLUSH_PAUSE: Duration = Duration::from_millis(5);
/// Followers wake for elections while fewer groups wait for a cycle or a campaign, and a few after each pause in any case.
const BACKLOG_MAX: usize = 128;
const UNLED_WOKEN_MIN: usize = 4;
/// After so many election timeouts in which no capture could begin, the oldest one counts as stalled.
const CAPTURE_TIMEOUTS: u32 = 10;
/// How long the end waits for the transport.
const END_TIME_MAX: Duration = Duration::from_secs(5);

/// Reports that the host has stopped when it is dropped, which also happens when the runtime drops it.
pub(crate) struct Supervisor {
    parts: Arc<Parts>,
    /// `None` if leaders stay where they are.
    spreading: Option<Spreading>,
    ticks: u32,
    /// The syncs of the log at the last tick, and for how many ticks the next one has been in progress.
    log_wait: (u64, u32),
    reason: StopReason,
    _watch: DirectoryWatch,
}

/// A host sends two beacons in each heartbeat interval.
fn tick_interval(settings: &Settings) -> Duration {
    (settings.heartbeat_interval / 2).clamp(Duration::from_millis(1), Duration::from_secs(3_600))
}

fn ticks_in(time: Duration, settings: &Settings) -> u32 {
    u32::try_from(time.as_nanos() / tick_interval(settings).as_nanos())
        .unwrap_or(u32::MAX / 2)
        .max(1)
}

/// A peer is lost after an election timeout without a beacon.
pub(crate) fn silent_ticks_max(settings: &Settings) -> u32 {
    ticks_in(settings.election_timeout_min, settings)
}

impl Supervisor {
    pub(crate) fn new(parts: Arc<Parts>, spreads_leaders: bool, watch: DirectoryWatch) -> Self {
        let spreading = spreads_leaders.then(|| Spreading::new(silent_ticks_max(&parts.settings)));
        let reason = StopReason::RuntimeEnded;
        Self { parts, spreading, ticks: 0, log_wait: (0, 0), reason, _watch: watch }
    }

    pub(crate) async fn run(mut self) {
        let parts = Arc::clone(&self.parts);
        // Groups that shut down still send, and their transfers have to be cancelled.
        tokio::select! {
            biased;
            reason = self.run_groups() => self.reason = reason,
            () = flush(&parts) => {}
            never = watch_space(&parts) => match never {},
            never = keep_drained(&parts) => match never {},
            never = collect_removed(&parts) => match never {},
        }
        parts.watcher.wires.flush();
        parts.log.close();
        let mut has_ended = parts.log.has_ended.subscribe();
        if timeout(parts.limits.shutdown_time_max, has_ended.wait_for(|&has_ended| has_ended))
            .await
            .is_err()
        {
            self.reason = StopReason::ShutdownTimedOut { port: "log store" };
        }
        if let Some(transport) = parts.watcher.wires.transport.get()
            && timeout(END_TIME_MAX, transport.free_resources()).await.is_err()
        {
            tracing::warn!(target: TARGET, "the transport still has its port");
        }
        if let Err(changed) = parts.directories().last_check() {
            self.reason = StopReason::DirectoryChanged(changed);
        }
        tracing::info!(target: TARGET, reason = %self.reason, "the host has stopped");
    }

    /// Ends when all groups have stopped.
    async fn run_groups(&mut self) -> StopReason {
        let parts = Arc::clone(&self.parts);
        let mut ticks = interval(tick_interval(&parts.settings));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut failure = parts.log.failure.subscribe();
        let reason = loop {
            if let Some(error) = failure.borrow_and_update().clone() {
                break StopReason::Storage(error);
            }
            tokio::select! {
                biased;
                () = parts.shutdown.notified() => break StopReason::Shutdown,
                _ = failure.changed() => {}
                _ = ticks.tick() => self.on_tick(),
            }
        };
        let running = parts.registry.close();
        if matches!(reason, StopReason::Shutdown) {
            parts.scheduler.is_draining.store(true, Ordering::Relaxed);
            // The groups for which the time does not suffice elect their leaders, as after a crash.
            let time_max = parts.limits.shutdown_time_max / 2;
            let mut handing_over = pin!(timeout(time_max, hand_over(&parts, running.clone())));
            loop {
                tokio::select! {
                    biased;
                    _ = &mut handing_over => break,
                    _ = ticks.tick() => self.on_tick(),
                }
            }
        }
        let mut stopping = pin!(stop_groups(&parts, &running));
        loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => parts.machine.replace_held_threads(),
                have_ended = &mut stopping => {
                    let has_timed_out = !have_ended && matches!(reason, StopReason::Shutdown);
                    return if has_timed_out { StopReason::ShutdownTimedOut { port: "state machine" } } else { reason };
                }
            }
        }
    }

    fn on_tick(&mut self) {
        let is_stalled = self.is_log_stalled();
        let parts = &self.parts;
        let leading = parts.scheduler.leading.load(Ordering::Relaxed);
        let is_busy = parts.is_busy();
        // Peers give leaderships only to a host that leads fewer groups than they do.
        let wants_none =
            parts.is_draining() || parts.scheduler.is_low_on_space.load(Ordering::Relaxed);
        parts.watcher.with(|watch| {
            watch.set_busy(is_busy);
            watch.on_tick(if wants_none { u64::MAX } else { leading }, is_stalled);
        });
        parts.watcher.review_transfers();
        parts.watcher.review_windows();
        parts.machine.replace_held_threads();
        let stalled_after = parts.settings.election_timeout_min.saturating_mul(CAPTURE_TIMEOUTS);
        parts.snapshot_permits.pass_stalled_capture(stalled_after);
        if parts.scheduler.budget.set_groups(parts.registry.len()) {
            parts.watcher.slots.all().iter().for_each(|slot| slot.ring());
        }
        if let Some(spreading) = self.spreading.as_mut().filter(|_| !parts.is_draining()) {
            spreading.on_tick(parts, leading);
        }
        self.ticks = (self.ticks + 1) % silent_ticks_max(&parts.settings);
        if self.ticks == 0 {
            parts.unknown.on_election_timeout(parts.watcher.absent_members());
        }
    }

    /// Groups that sleep would notice a stalled disk only with their next write, each by itself.
    fn is_log_stalled(&mut self) -> bool {
        let (progress, settings) = (self.parts.log.progress(), &self.parts.settings);
        let (syncs, ticks) = self.log_wait;
        let waits = progress.writing_for().is_some() && progress.syncs == syncs;
        self.log_wait = (progress.syncs, if waits { ticks.saturating_add(1) } else { 0 });
        self.log_wait.1 > ticks_in(settings.stall_timeout(), settings)
    }
}

/// Also waits for the groups that are started or destroyed. Returns false if a call of a port is left behind.
async fn stop_groups(parts: &Parts, running: &[NodeHandle]) -> bool {
    let began = Instant::now();
    // With a budget, each poll would end a few of them and visit all others.
    join_all(running.iter().map(|group| unconstrained(group.shutdown()))).await;
    let is_busy = || {
        parts.registry.is_stop_delayed()
            || parts.registry.has_changes()
            || parts.machine.has_workers()
    };
    while is_busy() {
        if began.elapsed() > parts.limits.shutdown_time_max {
            return false;
        }
        sleep(FLUSH_PAUSE).await;
    }
    true
}

async fn flush(parts: &Parts) {
    let wires = &parts.watcher.wires;
    loop {
        if let Some(peers) = wires.flush() {
            parts.watcher.with(|watch| watch.set_peers(peers.into_iter()));
        }
        let backlog = parts.machine.ready_drivers() + parts.scheduler.hopeful_queued();
        parts.watcher.wake_unled(BACKLOG_MAX.saturating_sub(backlog).max(UNLED_WOKEN_MIN));
        sleep(FLUSH_PAUSE).await;
        wires.due.notified().await;
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        let parts = &self.parts;
        drop(parts.registry.close());
        parts.log.close();
        parts.machine.close();
        parts.watcher.events.close();
        // The callback may hold a handle of the host.
        let callback = lock(&parts.unknown.callback).take();
        drop((callback, lock(&parts.snapshots).take()));
        drop(std::mem::take(&mut *lock(&parts.directories)));
        parts.stopped.send_replace(Some(self.reason.clone()));
    }
}
