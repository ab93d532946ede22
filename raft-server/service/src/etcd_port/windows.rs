//! The windows of flow control for the requests of an HTTP/2 connection.
//!
//! A request that waits for space is stopped by the window of its stream. h2 returns bytes to both windows or to none,
//! so the window of the connection grows by what such requests hold: the others need it. h2 also has one size for the
//! windows of all streams, so that size follows what the requests of the connection do.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{self, Relaxed};
use std::task::Context;

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use h2::server::Connection;
use tokio::io::{AsyncRead, AsyncWrite};

pub(super) const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// The window of a stream: what a client can send of a request before the node has seen it.
pub(super) const USUAL_BYTES: u32 = 64 << 10;
/// While a request waits, and while a large one that has its space arrives.
const NARROW_BYTES: u32 = 16 << 10;
const WIDE_BYTES: u32 = 1 << 20;

/// What the requests of a connection do. One task runs them and the connection.
#[derive(Default, Debug)]
pub(super) struct Windows {
    waiting: AtomicUsize,
    /// What those have received meanwhile.
    held_bytes: AtomicUsize,
    wide: AtomicUsize,
    connection: AtomicWaker,
}

/// What one request does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    Usual,
    Wide,
    Waiting { held_bytes: usize },
}

/// The sizes that h2 has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Sizes {
    stream: u32,
    connection: u32,
}

impl Sizes {
    pub(super) const FIRST: Self =
        Self { stream: USUAL_BYTES, connection: CONNECTION_WINDOW_BYTES };
}

impl Windows {
    /// Records another pace of a request.
    pub(super) fn change(&self, pace: &mut Pace, next: Pace) {
        if *pace != next {
            self.count(std::mem::replace(pace, next), AtomicUsize::fetch_sub);
            self.count(next, AtomicUsize::fetch_add);
            self.connection.wake();
        }
    }

    /// Passes the sizes that are due to h2, and has the connection polled again if they are new.
    pub(super) fn adjust<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        connection: &mut Connection<S, Bytes>,
        sizes: &mut Sizes,
        cx: &Context<'_>,
    ) {
        self.connection.register(cx.waker());
        let (before, waiting) = (*sizes, self.waiting.load(Relaxed));
        let stream = match (waiting, self.wide.load(Relaxed)) {
            (0, 0) => USUAL_BYTES,
            (0, _) => WIDE_BYTES,
            _ => NARROW_BYTES,
        };
        // It fails until the client has acknowledged the last size.
        if stream != sizes.stream && connection.set_initial_window_size(stream).is_ok() {
            sizes.stream = stream;
        }
        // Only a client that ignores the narrow windows reaches this bound.
        let held_max = 2 * CONNECTION_WINDOW_BYTES as usize + waiting * NARROW_BYTES as usize;
        let held = u32::try_from(self.held_bytes.load(Relaxed).min(held_max)).unwrap_or(0);
        sizes.connection =
            CONNECTION_WINDOW_BYTES + if sizes.stream == NARROW_BYTES { held } else { 0 };
        if *sizes != before {
            connection.set_target_window_size(sizes.connection);
            cx.waker().wake_by_ref();
        }
    }

    fn count(&self, pace: Pace, update: fn(&AtomicUsize, usize, Ordering) -> usize) {
        match pace {
            Pace::Usual => {}
            Pace::Wide => drop(update(&self.wide, 1, Relaxed)),
            Pace::Waiting { held_bytes } => {
                update(&self.waiting, 1, Relaxed);
                update(&self.held_bytes, held_bytes, Relaxed);
            }
        }
    }
}
