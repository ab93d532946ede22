//! The clients of a load. Each has one request at a time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use std::{io, thread};

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::rate::Rate;

/// For so long after the end of a load at a fixed rate, requests that are overdue are still sent.
const GRACE: Duration = Duration::from_secs(1);

/// The clients of a load, and when it ends by itself.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// The requests in flight at most.
    pub clients: usize,
    /// When requests are due.
    pub rate: Rate,
    /// No request is due later.
    pub duration_max: Duration,
    /// No more requests are sent.
    pub requests_max: u64,
}

/// A request that a client is to send now.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// Requests are numbered from 0.
    pub number: u64,
    /// Its latency counts from here. At a fixed rate that includes its wait for a client.
    pub due: Instant,
}

/// A running load. Dropping this stops it.
#[derive(Debug)]
pub struct Load(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    schedule: Schedule,
    start: Instant,
    /// At a fixed rate, a permit for each request that is due. Closed once the load is stopped.
    due: Semaphore,
    next_request: AtomicU64,
    /// The time from the start at which the load was stopped.
    stopped: OnceLock<Duration>,
}

impl Schedule {
    /// Clients that send requests at this rate until the load is stopped.
    pub const fn endless(clients: usize, rate: Rate) -> Self {
        Self { clients, rate, duration_max: Duration::MAX, requests_max: u64::MAX }
    }

    /// Clients that together send so many requests, as fast as they can.
    pub const fn counted(clients: usize, requests: u64) -> Self {
        Self { requests_max: requests, ..Self::endless(clients, Rate::Unlimited) }
    }
}

impl Load {
    /// Starts the clock of a load. [`Load::spawn`] or [`Load::run`] sends its requests.
    ///
    /// # Errors
    /// When no thread can be started.
    pub fn start(schedule: Schedule) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            schedule,
            start: Instant::now(),
            due: Semaphore::new(0),
            next_request: AtomicU64::new(0),
            stopped: OnceLock::new(),
        });
        if schedule.rate != Rate::Unlimited || schedule.duration_max < Duration::MAX {
            // Timers of the runtime are up to 2 ms late, which would count as latency.
            let paced = Arc::clone(&shared);
            thread::Builder::new().name("pace".to_owned()).spawn(move || paced.pace())?;
        }
        Ok(Self(shared))
    }

    /// Spreads the clients over the connections, with a task for each. A client ends at its first error.
    pub fn spawn<C, F, E>(
        &self,
        connections: &[C],
        send: impl Fn(Arc<C>, Request) -> F + Send + Sync + 'static,
    ) -> JoinSet<Result<(), E>>
    where
        C: Clone + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let send = Arc::new(send);
        let client = |connection: &C| {
            let (shared, send) = (Arc::clone(&self.0), Arc::clone(&send));
            let connection = Arc::new(connection.clone());
            async move { shared.client(|request| send(Arc::clone(&connection), request)).await }
        };
        connections.iter().cycle().take(self.0.schedule.clients).map(client).collect()
    }

    /// As [`Load::spawn`], but all clients run within the calling task, so `send` may borrow.
    ///
    /// # Errors
    /// An error of `send` stops the load. It is returned when no request is in flight.
    pub async fn run<C, E>(
        &self,
        connections: &[C],
        send: impl AsyncFn(&C, Request) -> Result<(), E>,
    ) -> Result<(), E> {
        let client = async |connection| {
            self.0
                .client(|request| send(connection, request))
                .await
                .inspect_err(|_| _ = self.stop())
        };
        let connections = connections.iter().cycle().take(self.0.schedule.clients);
        join_all(connections.map(&client)).await.into_iter().collect()
    }

    /// When the load was started.
    pub fn started(&self) -> Instant {
        self.0.start
    }

    /// Lets no further request begin. Returns the time from the start at which the load was first stopped.
    pub fn stop(&self) -> Duration {
        self.0.stop()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    /// Releases each request when it is due, and stops the load at its end.
    fn pace(&self) {
        let Schedule { rate, duration_max: duration, clients, .. } = self.schedule;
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

    fn stop(&self) -> Duration {
        let stopped = *self.stopped.get_or_init(|| self.start.elapsed());
        self.due.close();
        stopped
    }

    async fn client<F, E>(&self, send: impl Fn(Request) -> F) -> Result<(), E>
    where
        F: Future<Output = Result<(), E>>,
    {
        while let Some(request) = self.next().await {
            send(request).await?;
        }
        Ok(())
    }

    /// Waits for the next request; `None` at the end.
    async fn next(&self) -> Option<Request> {
        let Schedule { rate, duration_max, requests_max, .. } = self.schedule;
        if rate.per_second().is_some() {
            self.due.acquire().await.ok()?.forget();
        } else if self.due.is_closed() {
            return None;
        }
        let number = self.next_request.fetch_add(1, Ordering::Relaxed);
        if number >= requests_max {
            self.stop();
            return None;
        }
        let due = rate.due_at(number).unwrap_or_else(|| self.start.elapsed());
        (due < duration_max).then(|| Request { number, due: self.start + due })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[tokio::test]
    async fn each_request_is_sent_once_and_not_before_it_is_due() {
        let paced = Rate::PerSecond(1000.try_into().unwrap());
        for rate in [Rate::Unlimited, paced] {
            let load = Load::start(Schedule { rate, ..Schedule::counted(4, 20) }).unwrap();
            let sent = RefCell::new(Vec::new());
            let send = async |(): &(), request: Request| {
                assert!(request.due <= Instant::now());
                tokio::task::yield_now().await;
                sent.borrow_mut().push(request.number);
                Ok::<(), ()>(())
            };
            load.run(&[()], send).await.unwrap();
            sent.borrow_mut().sort_unstable();
            assert_eq!(sent.take(), Vec::from_iter(0..20));
        }
    }
}
