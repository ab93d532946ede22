//! The clients of a load.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use raft_server_client::{Client, Error};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::key_space::KeySpace;
use super::measurements::Measurements;
use super::plan::Plan;

/// For so long after the end of a load at a fixed rate, requests that are overdue are still sent.
const GRACE: Duration = Duration::from_secs(1);

/// A running load. At a fixed rate, latencies count from the time at which a request was due, so that they
/// include its wait for a client.
#[derive(Debug)]
pub(super) struct Generator {
    shared: Arc<Shared>,
    clients: JoinSet<Result<(), Error>>,
}

#[derive(Debug)]
struct Shared {
    plan: Plan,
    keys: Arc<KeySpace>,
    start: Instant,
    /// At a fixed rate, a permit for each request that is due. Closed once the load is stopped.
    due: Semaphore,
    next_request: AtomicU64,
    /// The time from the start at which the load was stopped.
    stopped: OnceLock<Duration>,
    measurements: Mutex<Measurements>,
}

impl Generator {
    /// Starts the clients, and spreads them over the connections.
    pub(super) fn start(
        plan: Plan,
        keys: Arc<KeySpace>,
        connections: &[Client],
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            plan,
            keys,
            measurements: Mutex::default(),
            start: Instant::now(),
            due: Semaphore::new(0),
            next_request: AtomicU64::new(0),
            stopped: OnceLock::new(),
        });
        // Timers of the runtime are up to 2 ms late, which would count as latency.
        let paced = Arc::clone(&shared);
        thread::Builder::new().name("pace".to_owned()).spawn(move || paced.pace())?;
        let connections = connections.iter().cycle().take(plan.clients);
        let clients = connections.map(|client| Arc::clone(&shared).send_all(client.clone()));
        Ok(Self { clients: clients.collect(), shared })
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.shared.start.elapsed()
    }

    /// The requests that have succeeded, and those that have failed.
    pub(super) fn counts(&self) -> (u64, u64) {
        let measurements = self.shared.measurements();
        (measurements.succeeded, measurements.errors)
    }

    /// Waits until all clients have ended, or one has received a refusal that ends the load. May be cancelled.
    pub(super) async fn ended(&mut self) -> Result<(), Error> {
        while let Some(ended) = self.clients.join_next().await {
            ended.expect("a client neither panics nor is aborted")?;
        }
        Ok(())
    }

    /// Lets no further request begin.
    pub(super) fn stop(&self) {
        self.shared.stop();
    }

    /// Sends no further requests, and waits for those in flight: none may follow the deletion of the keys.
    pub(super) async fn finish(mut self) -> Measurements {
        self.shared.stop();
        while self.ended().await.is_err() {}
        let Shared { plan, stopped, .. } = &*self.shared;
        let stopped = stopped.get().copied().unwrap_or_default();
        let mut measurements = self.shared.measurements().clone();
        measurements.elapsed = self.elapsed();
        if let Some(due) = plan.rate.due_before(stopped.min(plan.duration)) {
            let sent = measurements.succeeded + measurements.errors;
            measurements.record_unsent(plan, sent..due, self.elapsed());
        }
        measurements
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

impl Shared {
    /// Releases each request when it is due, and stops the load at its end.
    fn pace(&self) {
        let Plan { rate, duration, clients, .. } = self.plan;
        let wait_until = |time: Duration| thread::sleep(time.saturating_sub(self.start.elapsed()));
        let mut released = 0;
        while let Some(next) = rate.due_at(released).filter(|next| *next < duration) {
            wait_until(next);
            if self.due.is_closed() {
                return;
            }
            let due = rate.due_before(self.start.elapsed().min(duration)).unwrap_or(released);
            self.due.add_permits(usize::try_from(due - released).unwrap_or_default());
            released = due;
        }
        wait_until(duration);
        if rate.per_second().is_some() {
            // With these each client finds that no request is left.
            self.due.add_permits(clients);
            wait_until(duration + GRACE);
        }
        self.stop();
    }

    fn stop(&self) {
        self.stopped.get_or_init(|| self.start.elapsed());
        self.due.close();
    }

    /// One client. Fails with a refusal that all further writes would receive too.
    async fn send_all(self: Arc<Self>, client: Client) -> Result<(), Error> {
        while let Some((request, due)) = self.next().await {
            let (is_read, key) = (self.plan.is_read(request), fastrand::u64(..self.plan.keys));
            let result = if is_read {
                self.keys.read(&client, key).await
            } else {
                self.keys.write(&client, key).await
            };
            let latency = self.start.elapsed().saturating_sub(due);
            self.measurements().record(is_read, latency, result.as_ref().err());
            match result {
                Err(error @ (Error::Invalid { .. } | Error::NoSpace(_))) => return Err(error),
                // A request may fail without waiting for anything.
                Err(_) => tokio::task::yield_now().await,
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Waits for the next request. Returns its number and the time at which it was due; `None` at the end.
    async fn next(&self) -> Option<(u64, Duration)> {
        if self.plan.rate.per_second().is_some() {
            self.due.acquire().await.ok()?.forget();
        } else if self.due.is_closed() {
            return None;
        }
        let request = self.next_request.fetch_add(1, Ordering::Relaxed);
        let due = self.plan.rate.due_at(request).unwrap_or_else(|| self.start.elapsed());
        (due < self.plan.duration).then_some((request, due))
    }

    fn measurements(&self) -> MutexGuard<'_, Measurements> {
        self.measurements.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
