//! The task that owns the core, and the requests that it has taken.

mod ages;
mod announcements;
mod connections;
mod cycle;
mod digests;
mod files_questions;
mod forwarded_commands;
mod forwarding;
mod handover;
mod health;
mod health_watch;
mod host_notes;
mod hosting;
mod incidents;
mod life;
mod next_apply;
mod next_batch;
mod pauses;
pub(crate) mod pending_requests;
mod quorum_guard;
mod requests;
mod restarts;
mod service_watch;
mod snapshots;
mod space;
mod spare_memory;
mod spare_snapshot;
mod stop;
mod stored_commit;
mod surroundings;
mod ticks;
mod waiting;

pub(crate) use connections::Connections;
pub(crate) use cycle::Driver;
