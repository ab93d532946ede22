//! The runtime of tests that also block, for example while they wait for a process.

use tokio::runtime::{Builder, Runtime};

/// A runtime for a whole test: the connections of a client end with theirs.
pub(crate) fn runtime() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("threads can be started")
}

/// Completes a future on a runtime of its own.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    runtime().block_on(future)
}
