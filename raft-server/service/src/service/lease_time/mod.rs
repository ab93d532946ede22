//! What a leader keeps to count the time of leases. `lease` has the calls and the task that use it.

pub(super) mod clock;
pub(super) mod renewals;
