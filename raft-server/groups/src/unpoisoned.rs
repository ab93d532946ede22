//! Locks that are used after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// No code of an embedder runs under a lock of this crate, and a panic of one group must not stop the others.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
