//! Watchers and holders of leases, which use etcd's API at random members.

mod holders;
mod port;
mod watchers;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context;
use bench_kit::until;
use fastrand::Rng;
use raft_server::kv::messages::etcd::{Empty, PutRequest};
use raft_server_etcd_client::methods::{LEASE_LEASES, PUT};
use raft_server_fixtures::checks::{self, Counts, Filter, History, LeaseLife, Watch, Written};
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::port::Port;
use self::watchers::{Watcher, lock};
use crate::nodes::Nodes;
use crate::record::{Call, Outcome};
use crate::verify::Violation;

/// Quiet watches report progress often, and a burst of events puts the others behind.
pub(crate) const SETTINGS: &str = "etcd_security = \"plain\"\netcd_progress_interval = \"200ms\"\n\
                                   limit_event_bytes = \"4KiB\"\n";
/// The prefix of the keys of each watcher.
const PREFIXES: [&str; 5] = ["", "", "", "key-1", holders::PREFIX];
const HOLDERS: usize = 4;
/// The most time for each step before the first fault and after the last one.
const STEP_TIME_MAX: Duration = Duration::from_secs(30);
/// A run with less than this in each minute has shown too little.
const EVENTS_MIN: f64 = 500.0;
const PROGRESS_MIN: f64 = 20.0;
const EXPIRIES_MIN: f64 = 8.0;

/// Clients that watch and hold leases until they are stopped.
#[derive(Debug)]
pub(crate) struct EtcdClients {
    port: Port,
    history: Arc<Mutex<History>>,
    is_stopped: Arc<AtomicBool>,
    watchers: JoinSet<Option<checks::Violation>>,
    holders: JoinSet<Vec<(LeaseLife, usize)>>,
}

/// What the clients saw.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    history: Arc<Mutex<History>>,
    /// What the watchers have found during the run.
    found: Vec<checks::Violation>,
    /// With their numbers of renewals.
    leases: Vec<(LeaseLife, usize)>,
}

impl EtcdClients {
    /// Waits until the API is served, and starts the clients.
    pub(crate) async fn start(
        nodes: Arc<Nodes>,
        begun: Instant,
        seed: u64,
    ) -> anyhow::Result<Self> {
        let (port, mut rng) = (Port::new(nodes, begun), Rng::with_seed(seed));
        let first_revision = put(&port, "first").await?;
        let (history, is_stopped) = (Arc::default(), Arc::<AtomicBool>::default());
        let watch = |prefix| {
            let watch = Watch::new(1, Filter::of_prefix(prefix), Some(first_revision));
            Watcher { port: port.clone(), watch, history: Arc::clone(&history), rng: rng.fork() }
                .run()
        };
        let watchers = PREFIXES.into_iter().map(watch).collect();
        let hold = |_| holders::hold_leases(port.clone(), Arc::clone(&is_stopped), rng.fork());
        let holders = (0..HOLDERS).map(hold).collect();
        Ok(Self { port, history, is_stopped, watchers, holders })
    }

    /// Waits until all leases have ended and all watchers have caught up. No other client may write any more.
    pub(crate) async fn stop(self) -> anyhow::Result<Observations> {
        let Self { port, history, is_stopped, watchers, holders } = self;
        is_stopped.store(true, Ordering::Relaxed);
        let ended = async {
            let leases = holders.join_all().await.concat();
            // A holder forgets a lease if the outcome of its grant or its put is unknown.
            let gone = || async {
                port.call(LEASE_LEASES, &Empty {}).await.ok().filter(|it| it.leases.is_empty())
            };
            until(STEP_TIME_MAX, gone).await.map(|_| leases)
        };
        let leases = timeout(STEP_TIME_MAX, ended).await.ok().flatten().with_context(|| {
            format!("leases have not ended after {STEP_TIME_MAX:?} without keep-alives")
        })?;
        let last_revision = put(&port, "last").await?;
        lock(&history).last_revision = Some(last_revision);
        let found = timeout(STEP_TIME_MAX, watchers.join_all()).await.with_context(|| {
            format!("a watcher has not reached revision {last_revision} in {STEP_TIME_MAX:?}")
        })?;
        Ok(Observations { history, found: found.into_iter().flatten().collect(), leases })
    }
}

/// Writes a key, and returns the revision.
async fn put(port: &Port, key: &'static str) -> anyhow::Result<i64> {
    let request = PutRequest { key: key.into(), ..PutRequest::default() };
    let attempt = || async { port.call(PUT, &request).await.ok() };
    let written = until(STEP_TIME_MAX, attempt).await;
    let written = written.map(|response| response.header.unwrap_or_default().revision);
    written.with_context(|| format!("the etcd port accepts no write in {STEP_TIME_MAX:?}"))
}

impl Observations {
    /// What no correct cluster does in a run of this length, with these calls of the other clients.
    pub(crate) fn violations(&self, calls: &[Call], time: Duration) -> Vec<Violation> {
        let checked = {
            let mut history = lock(&self.history);
            history.acknowledged = calls.iter().filter_map(acknowledged).collect();
            history.check()
        };
        let leases = self.leases.iter().filter_map(|(lease, _)| lease.check().err());
        let found = self.found.iter().cloned().chain(checked.err()).chain(leases);
        let texts = found.map(|it| format!("{}: {}", it.rule, it.observed));
        texts.chain(self.shortages(time)).map(Violation::new).collect()
    }

    /// One line with the sums.
    pub(crate) fn summary(&self) -> String {
        let renewals: usize = self.leases.iter().map(|(_, renewals)| renewals).sum();
        let Counts { creations: watches, events, progress, .. } = lock(&self.history).counts;
        format!(
            "{watches} watches with {events} events and {progress} reports of progress; \
             {} leases expired after {renewals} keep-alives",
            self.leases.len(),
        )
    }

    fn shortages(&self, time: Duration) -> Vec<String> {
        let Counts { events, progress, .. } = lock(&self.history).counts;
        let counts = [
            ("events", events, EVENTS_MIN),
            ("reports of progress", progress, PROGRESS_MIN),
            ("expiries", self.leases.len(), EXPIRIES_MIN),
        ];
        let shortage = |(name, count, in_a_minute): (&str, usize, f64)| {
            let least = (in_a_minute * time.as_secs_f64() / 60.0).ceil();
            ((count as f64) < least)
                .then(|| format!("the run has {count} {name}, not {least} or more"))
        };
        counts.into_iter().filter_map(shortage).collect()
    }
}

/// The revision of a write, and its only change.
fn acknowledged(call: &Call) -> Option<(i64, Vec<Written>)> {
    let Outcome::Written { at, before } = call.outcome else { return None };
    let before = Some(before.map_or(0, |before| before.revision.get().cast_signed()));
    let written = Written { key: call.key.clone(), value: Some(call.number.value()), before };
    Some((at.get().cast_signed(), vec![written]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients that never reach the port would violate no rule.
    #[test]
    fn run_without_events_and_expiries_fails() {
        let shortages = Observations::default().shortages(Duration::from_secs(30));
        assert_eq!(shortages.len(), 3, "{shortages:?}");
        assert_eq!(shortages[2], "the run has 0 expiries, not 4 or more");
    }
}
