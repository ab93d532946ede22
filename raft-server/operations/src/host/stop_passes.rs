//! Bounds the work that `/v1/may-stop` causes: it needs no login, and a pass asks every group on every host.

use std::sync::Arc;
use std::time::Duration;

use raft_server_node::StopVerdict;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// The time between two passes.
const PAUSE: Duration = Duration::from_millis(500);

/// The last pass.
#[derive(Debug, Default)]
pub(super) struct StopPasses(Arc<Mutex<Option<Pass>>>);

#[derive(Debug)]
struct Pass {
    began: Instant,
    ended: Instant,
    verdict: StopVerdict,
}

impl StopPasses {
    /// The verdict of a pass that begins after this call, and that all waiting callers share. `None` if it has panicked.
    pub(super) async fn next(
        &self,
        pass: impl Future<Output = StopVerdict> + Send + 'static,
    ) -> Option<StopVerdict> {
        let asked = Instant::now();
        let mut last = Arc::clone(&self.0).lock_owned().await;
        if let Some(shared) = last.as_ref().filter(|it| it.began > asked) {
            return Some(shared.verdict.clone());
        }
        let due = last.as_ref().map(|it| it.ended + PAUSE);
        // In a task, because clients that give up would otherwise begin one pass after another.
        let task = tokio::spawn(async move {
            if let Some(due) = due {
                sleep_until(due).await;
            }
            let began = Instant::now();
            let verdict = pass.await;
            *last = Some(Pass { began, ended: Instant::now(), verdict: verdict.clone() });
            verdict
        });
        task.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::future::join_all;
    use raft_core::NodeId;
    use raft_server_node::StopAnswer;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiting_callers_share_the_next_pass_and_get_no_earlier_one() {
        let (passes, start) = (StopPasses::default(), Instant::now());
        let verdict = |id: u64| StopVerdict::new(NodeId(id), StopAnswer::Yes, "");
        assert_eq!(passes.next(ready(verdict(0))).await, Some(verdict(0)));
        let all = join_all((1..=9).map(|id| passes.next(ready(verdict(id))))).await;
        assert_eq!(all, vec![Some(verdict(1)); 9]);
        assert!(start.elapsed() >= PAUSE);
    }
}
