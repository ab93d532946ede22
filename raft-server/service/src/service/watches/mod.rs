//! The service Watch.
//!
//! A watch is *current* or *behind*. For all current ones, the `dispatch` task reads each new revision once and puts
//! its events into the `queue` of their stream. A watch that begins in the past, or whose queue is full, is behind:
//! its `stream` reads the history for it in `catch_up`, as fast as the client receives, and then has it join the `hub` again. So
//! a slow client delays no other one, and takes bounded memory.
//!
//! Events are read from the store, never taken from the commands. So changes of the leader and restored snapshots
//! need no handling: a watch continues at its next revision, or ends because that is compacted.

mod catch_up;
pub(super) mod dispatch;
mod hub;
mod index;
pub(super) mod queue;
mod requests;
pub(super) mod response;
mod revision_events;
mod set;
mod stream;

use std::sync::Arc;

use self::dispatch::Dispatcher;
use super::base::Base;
use super::layers::built_on;

/// Opens streams of watches.
pub(crate) struct Watches {
    pub(super) base: Base,
    pub(super) dispatcher: Arc<Dispatcher>,
}
built_on!(Watches.base: Base);
