//! Bounds on what calls may hold, and how long calls wait for their share.

mod amounts;
mod large_commands;
mod message_budgets;
mod patience;
mod request_space;
mod usage;

pub use amounts::{Budget, ByIdentity, Fit, Share};
pub use large_commands::{Admitted, LARGE_BYTES, LargeCommands};
pub use message_budgets::{BudgetExhausted, Charge, Class, ConnectionBudget, MessageBudgets};
pub use patience::{note_queued, while_moving, within_callers_time};
pub use request_space::{RequestBudget, RequestSpace, SMALL_BYTES, Unreserved};
pub use usage::Usage;
