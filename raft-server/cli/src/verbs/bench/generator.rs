//! The clients of a load.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_server_client::load::{Load, Request, Schedule};
use raft_server_client::{Client, Error};
use tokio::task::JoinSet;

use super::key_space::KeySpace;
use super::measurements::Measurements;
use super::plan::Plan;

/// A running load. At a fixed rate, latencies count from the time at which a request was due, so that they
/// include its wait for a client.
#[derive(Debug)]
pub(super) struct Generator {
    load: Load,
    shared: Arc<Shared>,
    clients: JoinSet<Result<(), Error>>,
}

#[derive(Debug)]
struct Shared {
    plan: Plan,
    keys: Arc<KeySpace>,
    measurements: Mutex<Measurements>,
}

impl Generator {
    /// Starts the clients, and spreads them over the connections.
    pub(super) fn start(
        plan: Plan,
        keys: Arc<KeySpace>,
        connections: &[Client],
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared { plan, keys, measurements: Mutex::default() });
        let endless = Schedule::endless(plan.clients, plan.rate);
        let load = Load::start(Schedule { duration_max: plan.duration, ..endless })?;
        let sender = Arc::clone(&shared);
        let send = move |client, request| Arc::clone(&sender).send(client, request);
        Ok(Self { clients: load.spawn(connections, send), load, shared })
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.load.started().elapsed()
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
        self.load.stop();
    }

    /// Sends no further requests, and waits for those in flight: none may follow the deletion of the keys.
    pub(super) async fn finish(mut self) -> Measurements {
        let stopped = self.load.stop();
        while self.ended().await.is_err() {}
        let plan = &self.shared.plan;
        let mut measurements = self.shared.measurements().clone();
        measurements.elapsed = self.elapsed();
        if let Some(due) = plan.rate.due_before(stopped.min(plan.duration)) {
            let sent = measurements.succeeded + measurements.errors;
            measurements.record_unsent(plan, sent..due, self.elapsed());
        }
        measurements
    }
}

impl Shared {
    /// Fails with a refusal that all further writes would receive too.
    async fn send(self: Arc<Self>, client: Arc<Client>, request: Request) -> Result<(), Error> {
        let (is_read, key) = (self.plan.is_read(request.number), fastrand::u64(..self.plan.keys));
        let result = if is_read {
            self.keys.read(&client, key).await
        } else {
            self.keys.write(&client, key).await
        };
        let latency = request.due.elapsed();
        self.measurements().record(is_read, latency, result.as_ref().err());
        match result {
            Err(error @ (Error::Invalid { .. } | Error::NoSpace(_))) => return Err(error),
            // A request may fail without waiting for anything.
            Err(_) => tokio::task::yield_now().await,
            Ok(()) => {}
        }
        Ok(())
    }

    fn measurements(&self) -> MutexGuard<'_, Measurements> {
        self.measurements.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
