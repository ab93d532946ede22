//! Lets calls pile up before a round of messages, without a timer.

use tokio::task::yield_now;

/// Returns when the runtime has run what was ready, and then what its sockets had received meanwhile. An idle one
/// needs two system calls for that.
pub(super) async fn let_others_run() {
    // A task that has yielded runs again before those that the sockets have woken.
    yield_now().await;
    yield_now().await;
}
