//! Requests at a fixed rate. Their times count from when they are due, so a stall counts for all that it delays.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// Requests in progress. Further ones begin late.
const REQUESTS_MAX: usize = 512;

/// When the requests of a load are due.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// When the first one is due.
    pub start: Instant,
    /// The requests in one second.
    pub per_second: f64,
}

impl Pace {
    /// When the request with this number is due.
    pub fn due(self, number: usize) -> Instant {
        self.start + Duration::from_secs_f64(number as f64 / self.per_second)
    }

    /// Begins the request with each number when it is due, until there is none. Waits for all, or the first failure.
    pub async fn run<F>(self, request: impl Fn(usize) -> Option<F>) -> anyhow::Result<()>
    where
        F: Future<Output = anyhow::Result<()>> + 'static,
    {
        let mut running = JoinSet::<anyhow::Result<()>>::new();
        for number in 0.. {
            // A timer takes up to a millisecond even if it is due.
            if self.due(number) > Instant::now() {
                sleep_until(self.due(number)).await;
            }
            while let Some(ended) = running.try_join_next() {
                ended??;
            }
            if running.len() >= REQUESTS_MAX
                && let Some(ended) = running.join_next().await
            {
                ended??;
            }
            let Some(request) = request(number) else { break };
            running.spawn_local(request);
        }
        while let Some(ended) = running.join_next().await {
            ended??;
        }
        Ok(())
    }
}
