//! The values that describe a history. The decisions about it are those of `life`.

pub(crate) mod origin;
pub(crate) mod record;
pub(crate) mod repair;
pub(crate) mod replaced;
mod retirement;
mod roles;
mod status;

pub use origin::Origin;
pub use record::{Agreement, HistoryId};
pub use repair::{RepairObstacle, RepairState};
pub use retirement::{LeftBehind, Retirement, Yielded};
pub use roles::{RolesStanding, RolesStatus, StatedRoles};
pub use status::{Conflict, HistoryStatus, Removal, ReplacedState};
