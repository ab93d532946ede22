//! Waiting for a state that can only be polled.

use std::time::Duration;

use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_millis(50);

/// Repeats an attempt until it returns a value. After `time_max` the attempt is cancelled, and the result is `None`.
pub async fn until<T, F: Future<Output = Option<T>>>(
    time_max: Duration,
    attempt: impl FnMut() -> F,
) -> Option<T> {
    until_with_pause(INTERVAL, time_max, attempt).await
}

/// As [`until`], with this pause between two attempts.
pub(super) async fn until_with_pause<T, F: Future<Output = Option<T>>>(
    pause: Duration,
    time_max: Duration,
    mut attempt: impl FnMut() -> F,
) -> Option<T> {
    let attempts = async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            sleep(pause).await;
        }
    };
    timeout(time_max, attempts).await.ok()
}
