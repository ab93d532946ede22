//! Waits for conditions of other processes.
//!
//! A node under test is another process, which sends no notification when its state changes. A test
//! requests the state until it is as expected. Only this module pauses a test: between two requests,
//! never beyond a deadline, and before a fault at a random point. Everything else waits for an event: a response, the end of a
//! process, a line of output.

use std::fmt::Debug;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

pub(crate) use bench_kit::PATIENCE;
use bench_kit::Process;

/// The deadline of what takes long on a busy machine: a whole command, or a load.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(120);
/// The pause between two requests.
const INTERVAL: Duration = Duration::from_millis(10);

/// Repeats a request until it returns a value. Panics with `failure` at the deadline.
pub(crate) async fn until<T>(
    request: impl AsyncFnMut() -> Option<T>,
    failure: impl FnOnce() -> String,
) -> T {
    until_within(PATIENCE, request, failure).await
}

/// As [`until`], with a deadline of its own.
pub(crate) async fn until_within<T>(
    patience: Duration,
    mut request: impl AsyncFnMut() -> Option<T>,
    failure: impl FnOnce() -> String,
) -> T {
    let deadline = Instant::now() + patience;
    loop {
        if let Some(value) = request().await {
            return value;
        }
        assert!(Instant::now() < deadline, "{}", failure());
        tokio::time::sleep(INTERVAL).await;
    }
}

/// As [`until`], for a thread without a runtime.
pub(crate) fn until_blocking<T>(
    mut request: impl FnMut() -> Option<T>,
    failure: impl FnOnce() -> String,
) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(value) = request() {
            return value;
        }
        assert!(Instant::now() < deadline, "{}", failure());
        std::thread::sleep(INTERVAL);
    }
}

/// Waits until a condition holds.
pub(crate) fn until_true(mut holds: impl FnMut() -> bool, failure: impl FnOnce() -> String) {
    until_blocking(|| holds().then_some(()), failure);
}

/// Reads a text until it contains a part, and returns that text.
pub(crate) fn until_contains(read: impl Fn() -> String, part: &str) -> String {
    until_blocking(
        || Some(read()).filter(|text| text.contains(part)),
        || format!("`{part}` is not in {}", read()),
    )
}

/// Reads a value until it is the expected one.
pub(crate) fn until_equal<T: PartialEq + Debug>(read: impl Fn() -> T, expected: &T) {
    until_true(|| read() == *expected, || format!("{:?} does not become {expected:?}", read()));
}

/// Lets a random time pass: what follows happens at a random point of what another process does.
pub(crate) fn random_moment(rng: &mut fastrand::Rng, longest: Duration) {
    std::thread::sleep(longest.mul_f64(rng.f64()));
}

/// Waits until a process has ended by itself. Panics at the deadline.
pub(crate) fn ended(process: &mut Process) -> ExitStatus {
    process.wait(PATIENCE).unwrap_or_else(|| panic!("process {} does not end", process.id()))
}
