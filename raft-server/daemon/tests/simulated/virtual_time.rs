//! Time that advances when every task waits.

use std::time::Duration;

/// Runs a future on one thread and in virtual time. The seed decides the pauses between retries.
pub(super) fn in_virtual_time<T>(seed: u64, future: impl Future<Output = T>) -> T {
    fastrand::seed(seed);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(future)
}

/// Lets virtual time pass.
pub(super) async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}
