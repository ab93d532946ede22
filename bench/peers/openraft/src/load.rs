//! The clients of both libraries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

/// A measurement ends after so many commands at the latest, because no log is compacted.
const COMMANDS_MAX: u32 = 2_000_000;

/// The leader of a cluster.
pub trait Leader: Clone + Send + Sync + 'static {
    /// Returns when an empty command is applied.
    fn write(&self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Clients that each wait for one command at a time.
#[derive(Clone, Copy)]
pub struct Load {
    pub clients: u32,
    pub time: Duration,
}

impl Load {
    /// Returns the commands a second.
    pub async fn run(self, leader: &impl Leader) -> anyhow::Result<f64> {
        leader.write().await?;
        let (has_ended, began) = (Arc::new(AtomicBool::new(false)), Instant::now());
        let mut clients = JoinSet::new();
        for _ in 0..self.clients {
            let (leader, has_ended) = (leader.clone(), Arc::clone(&has_ended));
            clients.spawn(async move {
                let mut commands = 0;
                while commands < COMMANDS_MAX / self.clients && !has_ended.load(Ordering::Relaxed) {
                    leader.write().await?;
                    commands += 1;
                }
                // The remaining clients would be a smaller load.
                has_ended.store(true, Ordering::Relaxed);
                anyhow::Ok(commands)
            });
        }
        tokio::spawn(async move {
            tokio::time::sleep(self.time).await;
            has_ended.store(true, Ordering::Relaxed);
        });
        let commands = clients.join_all().await.into_iter().sum::<anyhow::Result<u32>>()?;
        Ok(f64::from(commands) / began.elapsed().as_secs_f64())
    }
}
