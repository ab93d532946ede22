//! All that the crate uses of threads, time and Tokio. `tests/interleavings` replaces this module to run the others
//! under loom.

pub(crate) use std::sync::atomic::{AtomicU64, AtomicUsize};
pub(crate) use std::sync::{Condvar, Mutex, MutexGuard};
pub(crate) use std::time::Instant;

pub(crate) use tokio::runtime::{Builder, Handle};
pub(crate) use tokio::task::coop::has_budget_remaining;
