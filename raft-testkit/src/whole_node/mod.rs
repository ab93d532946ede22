//! A whole node of a [`Cluster`](crate::Cluster) on its [simulated machine](crate::simulation). Its tasks run when
//! the cluster polls them, and report events, which `cluster/whole` checks and records.

mod events;
mod executor;
mod process;
mod set;

pub(crate) use self::events::HostEvent;
pub(crate) use self::process::{Process, WholeNode};
pub(crate) use self::set::{OpenTransfer, WholeNodes};
