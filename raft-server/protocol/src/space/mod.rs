//! Free space on the file system of a node's data, and the commands that it permits.
//!
//! A full file system stops the node, because the log cannot grow. Before that point a leader
//! refuses commands that add data. Reads, elections, deletions and compactions continue, and an
//! operator has time to free space. Two thresholds divide the free space into three
//! [levels](SpaceLevel). A level rises only when the free space exceeds the threshold by an eighth
//! of the reserve, so that it does not alternate with every write.
//!
//! On both levels below the reserve an operator can free space: deletions, compactions, and the sessions
//! that clients open for them are accepted. On the lowest level they have a budget, which renews with
//! time.
//!
//! The free space is sampled at intervals, never per request: the data written between two samples
//! must fit into the reserve.

mod delete_allowance;
mod level;
mod monitor;

pub use level::{NoSpace, SpaceLevel, SpaceReport, SpaceUse};
pub use monitor::{RESERVE_BYTES_DEFAULT, SpaceMonitor, free_bytes};
