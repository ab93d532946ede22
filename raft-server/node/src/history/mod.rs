//! The values that describe a history. The decisions about it are those of `life`.

pub(crate) mod origin;
pub(crate) mod record;
mod status;

pub use origin::Origin;
pub use record::{Agreement, HistoryId};
pub use status::{Conflict, HistoryStatus, Removal, ReplacedState, Yielded};
