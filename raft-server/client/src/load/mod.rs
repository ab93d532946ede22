//! The load loop of `raft-server bench` and of the benchmarks: when requests are due, and which client sends them.
//!
//! The caller supplies the requests, so the loop serves any protocol.

mod clients;
mod latencies;
mod rate;

pub use clients::{Load, Request, Schedule};
pub use latencies::{Latencies, milliseconds};
pub use rate::Rate;
