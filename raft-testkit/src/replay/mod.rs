//! Replays the [recordings](raft_core::recording) of real nodes, and explains what happened.
//!
//! [`Replay`] steps each node again and verifies its effects, joins the nodes by their messages, checks the rules that a
//! recording permits, and finds the [incidents](Incident). [`Replay::trace`] has the steps around one of them, for every
//! [format](crate::trace::format::Format). [`Cluster::from_recording`](crate::Cluster::from_recording) continues from a
//! [`Point`] under the control of a test. `docs/operating/flight-recorder.md` follows one incident.
//!
//! ```no_run
//! use raft_testkit::replay::{Replay, Window};
//! use raft_testkit::trace::format::Format;
//!
//! let replay = Replay::open(&["incident.recording"])?;
//! let election = replay.election(7)?;
//! println!("{}", election.answer);
//! println!("{}", Format::Terminal.render(&replay.trace(election, Window::default())));
//! # Ok::<(), raft_testkit::replay::ReplayError>(())
//! ```

mod elections;
mod error;
mod files;
mod findings;
mod folding;
mod incident;
mod incidents;
mod join;
mod outages;
mod point;
mod recorded_cluster;
mod repeat;
mod rows;
mod selection;
mod service;
mod silence;
mod timeline;
mod track;
mod track_builder;
mod words;

pub use error::ReplayError;
pub use incident::{Incident, IncidentKind};
pub(crate) use point::NodeAtPoint;
pub use point::Point;
pub use recorded_cluster::Replay;
pub use selection::Window;
