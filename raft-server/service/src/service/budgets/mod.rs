//! Bounds on what calls may hold, and how long calls wait for their share.

pub(super) mod amounts;
pub(super) mod large_commands;
pub(super) mod message_budgets;
pub(super) mod patience;
pub(super) mod request_space;
pub(super) mod usage;
