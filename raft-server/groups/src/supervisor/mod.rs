//! The task of a host: its ticks, what it sends, and its end.

mod collecting;
mod draining;
mod space;
mod spreading;
mod task;

pub(crate) use task::{Supervisor, silent_ticks_max};
