//! The future that a runtime polls in place of an inline task.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::home::{self, Home};
use crate::task::{BoxFuture, Task};
use crate::turn::then_poll_woken;

/// Wraps the whole future of a task, so that other threads may poll it. The future must never block. In a runtime
/// without [`allow_inline_polls`](crate::allow_inline_polls) it is polled as any other.
pub fn inline(future: impl Future<Output = ()> + Send + 'static) -> Inline {
    Inline(Kind::New(Box::pin(future)))
}

/// The result of [`inline`]. To drop it waits for a poll on another thread.
#[must_use = "a future does nothing until it is spawned"]
pub struct Inline(Kind);

enum Kind {
    /// The first poll shows its runtime.
    New(BoxFuture),
    Ordinary(BoxFuture),
    Shared(Arc<Task>),
    /// Only while it changes its kind.
    Moving,
}

impl Future for Inline {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.0 {
            Kind::Ordinary(future) => future.as_mut().poll(context),
            Kind::Shared(task) if home::count_poll() => {
                then_poll_woken(|| task.poll_at_home(context.waker()))
            }
            Kind::Shared(task) => task.poll_at_home(context.waker()),
            Kind::New(_) | Kind::Moving => {
                let Kind::New(future) = std::mem::replace(&mut self.0, Kind::Moving) else {
                    return Poll::Ready(());
                };
                self.0 = match Home::of_this_thread() {
                    Some(home) => Kind::Shared(Task::new(future, home)),
                    None => Kind::Ordinary(future),
                };
                self.poll(context)
            }
        }
    }
}

impl Drop for Inline {
    fn drop(&mut self) {
        if let Kind::Shared(task) = &self.0 {
            task.cancel();
        }
    }
}

impl fmt::Debug for Inline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inline").finish_non_exhaustive()
    }
}
