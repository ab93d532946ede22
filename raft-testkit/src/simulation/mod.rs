//! What whole nodes and hosts of groups run on in virtual time: the machine, the ports and the transport, with
//! their faults.
//!
//! A scripted run ([`Cluster`](crate::Cluster)) and a random run ([`node_swarm`](crate::node_swarm)) use the same
//! parts. Each supplies a [`Scheduler`] for the tasks and a [`Harness`] that sees what a node does, and decides when
//! messages arrive.

mod applying;
mod endpoints;
mod host;
mod machine;
mod port_faults;
mod ports;
mod reception;
mod snapshot_store;
mod transport;

pub(crate) use self::applying::Applying;
pub(crate) use self::endpoints::{Endpoint, Endpoints, Notice};
pub(crate) use self::host::{Harness, Host};
pub(crate) use self::machine::FIRST_DATE;
pub use self::machine::Machine;
pub(crate) use self::machine::Scheduler;
pub(crate) use self::port_faults::{AMPLE_BYTES, SIMULATED_FAULT, is_simulated};
pub(crate) use self::ports::Port;
pub(crate) use self::reception::Reception;
pub(crate) use self::snapshot_store::{Damage, Snapshots};
pub(crate) use self::transport::{SimulatedTransport, TransportCall};
