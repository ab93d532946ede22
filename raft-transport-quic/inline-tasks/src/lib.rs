//! Tokio tasks that the thread which wakes them polls itself, while their runtime sleeps.
//!
//! To wake a sleeping thread costs a system call, a switch and cold caches. A thread that is about to sleep saves all
//! that if it continues with the task that it has woken: it polls that task *inline*. This happens only if
//!
//! - the task is wrapped in [`inline`], and its runtime, its *home*, was built with [`allow_inline_polls`];
//! - a worker of its home sleeps;
//! - the waking thread has nothing else to do: it is in [`then_poll_woken`], or it is a worker of another such runtime
//!   that polls an inline task and has slept a moment ago.
//!
//! A thread polls few tasks inline, for a short time, and leaves the others to their homes. Such a task must never
//! block, and must not depend on its thread.
//!
//! ```
//! use raft_inline_tasks::{allow_inline_polls, inline, then_poll_woken};
//!
//! let runtime = allow_inline_polls(&mut tokio::runtime::Builder::new_multi_thread()).build()?;
//! let (result, received) = tokio::sync::oneshot::channel();
//! let task = runtime.spawn(inline(async { assert_eq!(received.await, Ok(7)) }));
//! then_poll_woken(|| result.send(7)).unwrap();
//! runtime.block_on(task)?;
//! # Ok::<_, std::io::Error>(())
//! ```

mod home;
mod system;
mod task;
#[cfg(test)]
mod tests;
mod turn;
mod wrapper;

pub use home::allow_inline_polls;
pub use turn::{end_turn, is_in_turn, is_polled_inline, return_home, then_poll_woken};
pub use wrapper::{Inline, inline};
