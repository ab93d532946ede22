//! Self-repair of a data directory. The node admits successors by itself; this module replaces damaged data by an empty
//! directory, once the cluster has agreed.

mod aside;
mod note;
mod stand_in;
mod steps;
mod upkeep;

pub(super) use note::Note;
pub use steps::lacks_identity;
pub(super) use steps::{note_damage, replace_damaged, restart_after_damage, until_due};
pub(super) use upkeep::{forbid, keep_up};
