//! Processes, loads on them, and what they use.

mod cluster;
mod figures;
mod meter;
mod process;
mod testbed;
mod traffic;
mod usage;
mod waiting;

pub use cluster::{Cluster, Location, PATIENCE, Ports, Setup};
pub use figures::Figures;
pub use meter::Meter;
pub use process::Process;
pub use testbed::{Case, DiskUse, Testbed, Work};
pub use traffic::{Sent, Traffic, Window, put, repeat};
pub use usage::{Footprint, MachineTime, Usage, process_cpu};
pub use waiting::until;
