//! The service Lease.
//!
//! The store knows which leases exist, and only the leader counts their time. No lease ends before its time has
//! passed since a client sent a keep-alive that succeeded:
//!
//! - A leader confirms its leadership after a keep-alive has arrived, and renews the lease then. So a later leader
//!   begins to count later. It also renews the lease on arrival, so that it does not end during the confirmation.
//! - A new leader gives every lease its whole time, and an election timeout for clients to find it.
//! - A lease whose time is over is not renewed, and the command that ends it has no effect in another term.

pub(super) mod calls;
mod clock;
pub(super) mod renewals;
pub(super) mod timer;
