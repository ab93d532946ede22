//! A link that sends a limited number of bytes a second.

use std::time::Duration;

/// How long a message may wait until its link sends it.
const QUEUE_MAX: Duration = Duration::from_millis(500);

/// When a link has sent so many bytes; `None` if too much waits there. `free_at` is when it has sent what it got
/// before.
pub(crate) fn sent_at(
    bytes_per_second: u64,
    now: Duration,
    bytes: u64,
    free_at: &mut Duration,
) -> Option<Duration> {
    let begins = now.max(*free_at);
    let micros = bytes.saturating_mul(1_000_000).checked_div(bytes_per_second)?;
    (begins - now <= QUEUE_MAX).then(|| {
        *free_at = begins + Duration::from_micros(micros);
        *free_at
    })
}
