//! What is below a whole node in a [`Cluster`](crate::Cluster): its threads, its clock, its ports and its
//! transport. These parts report what the node does as events, which `cluster/whole` checks and records.

mod executor;
mod host;
mod lent;
mod process;
mod set;
mod snapshot_store;
mod transport;

pub(crate) use self::host::{Controls, HostEvent, Pace, Step};
pub(crate) use self::process::{Applying, Process, WholeNode};
pub(crate) use self::set::{OpenTransfer, WholeNodes};
pub(crate) use self::transport::TransportCall;
