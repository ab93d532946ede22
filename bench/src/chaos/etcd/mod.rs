//! Watchers and holders of leases, which use etcd's API at random members.

mod holders;
mod port;
mod verify_leases;
mod verify_watches;
mod watchers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use fastrand::Rng;
use raft_server::kv::messages::etcd::{Empty, PutRequest};
use raft_server_etcd_client::methods::{LEASE_LEASES, PUT};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::holders::HeldLease;
use self::port::Port;
use self::watchers::{Received, Watched};
use crate::nodes::Nodes;
use crate::record::Call;
use crate::verify::Violation;

/// Quiet watches report progress often, and a burst of events puts the others behind.
pub(crate) const SETTINGS: &str = "etcd_security = \"plain\"\netcd_progress_interval = \"200ms\"\n\
                                   limit_event_bytes = \"4KiB\"\n";
/// The prefix of the keys of each watcher.
const PREFIXES: [&str; 5] = ["", "", "", "key-1", holders::PREFIX];
const HOLDERS: usize = 4;
/// The most time for each step before the first fault and after the last one.
const STEP_TIME_MAX: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(50);
/// A run with less than this in each minute has shown too little.
const EVENTS_MIN: f64 = 500.0;
const PROGRESS_MIN: f64 = 20.0;
const EXPIRIES_MIN: f64 = 8.0;

/// Clients that watch and hold leases until they are stopped.
#[derive(Debug)]
pub(crate) struct EtcdClients {
    port: Port,
    first_revision: i64,
    /// Set once nothing is written any more.
    last_revision: watch::Sender<Option<i64>>,
    is_stopped: Arc<AtomicBool>,
    watchers: JoinSet<Watched>,
    holders: JoinSet<Vec<HeldLease>>,
}

/// What the clients saw.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// Every watcher has to cover the revisions from the first to the last.
    first_revision: i64,
    last_revision: i64,
    watched: Vec<Watched>,
    leases: Vec<HeldLease>,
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
        let (last_revision, is_stopped) = (watch::Sender::new(None), Arc::<AtomicBool>::default());
        let watch = |prefix| {
            let last = last_revision.subscribe();
            watchers::watch(port.clone(), prefix, first_revision, last, rng.fork())
        };
        let watchers = PREFIXES.into_iter().map(watch).collect();
        let hold = |_| holders::hold_leases(port.clone(), Arc::clone(&is_stopped), rng.fork());
        let holders = (0..HOLDERS).map(hold).collect();
        Ok(Self { port, first_revision, last_revision, is_stopped, watchers, holders })
    }

    /// Waits until all leases have ended and all watchers have caught up. No other client may write any more.
    pub(crate) async fn stop(self) -> anyhow::Result<Observations> {
        let Self { port, first_revision, last_revision: last, is_stopped, watchers, holders } =
            self;
        is_stopped.store(true, Ordering::Relaxed);
        let ended = async {
            let leases = holders.join_all().await.concat();
            // A holder forgets a lease if the outcome of its grant or its put is unknown.
            let list = || port.call(LEASE_LEASES, &Empty {});
            while !list().await.is_ok_and(|listed| listed.leases.is_empty()) {
                sleep(INTERVAL).await;
            }
            leases
        };
        let leases = timeout(STEP_TIME_MAX, ended).await.with_context(|| {
            format!("leases have not ended after {STEP_TIME_MAX:?} without keep-alives")
        })?;
        let last_revision = put(&port, "last").await?;
        last.send_replace(Some(last_revision));
        let watched = timeout(STEP_TIME_MAX, watchers.join_all()).await.with_context(|| {
            format!("a watcher has not reached revision {last_revision} in {STEP_TIME_MAX:?}")
        })?;
        Ok(Observations { first_revision, last_revision, watched, leases })
    }
}

/// Writes a key, and returns the revision.
async fn put(port: &Port, key: &'static str) -> anyhow::Result<i64> {
    let request = PutRequest { key: key.into(), ..PutRequest::default() };
    let attempts = async {
        loop {
            if let Ok(response) = port.call(PUT, &request).await {
                return response.header.unwrap_or_default().revision;
            }
            sleep(INTERVAL).await;
        }
    };
    let written = timeout(STEP_TIME_MAX, attempts).await;
    written.with_context(|| format!("the etcd port accepts no write in {STEP_TIME_MAX:?}"))
}

impl Observations {
    /// What no correct cluster does in a run of this length, with these calls of the other clients.
    pub(crate) fn violations(&self, calls: &[Call], time: Duration) -> Vec<Violation> {
        let revisions = self.first_revision..=self.last_revision;
        let mut texts = verify_watches::violations(&self.watched, &revisions, calls);
        texts.extend(self.leases.iter().filter_map(verify_leases::violation));
        texts.extend(self.shortages(time));
        texts.into_iter().map(Violation::new).collect()
    }

    /// One line with the sums.
    pub(crate) fn summary(&self) -> String {
        let renewals: usize = self.leases.iter().map(|lease| lease.renewals).sum();
        let watches: usize = self.watched.iter().map(|watched| watched.watches).sum();
        let (events, progress) = self.responses();
        format!(
            "{watches} watches with {events} events and {progress} reports of progress; \
             {} leases expired after {renewals} keep-alives",
            self.leases.len(),
        )
    }

    fn shortages(&self, time: Duration) -> Vec<String> {
        let (events, progress) = self.responses();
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

    /// The numbers of events and of reports of progress.
    fn responses(&self) -> (usize, usize) {
        let all = self.watched.iter().flat_map(|watched| &watched.received);
        all.fold((0, 0), |(events, progress), (_, received)| match received {
            Received::Revision(_, changes) => (events + changes.len(), progress),
            Received::Progress(_) => (events, progress + 1),
            Received::Canceled(_) => (events, progress),
        })
    }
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
