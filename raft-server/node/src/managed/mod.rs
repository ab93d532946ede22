//! The library's record beside a [`Managed`](crate::typed::Managed) state machine: its sessions and its version.
//! The formats are in docs/internals/managed-machines.md.

pub(crate) mod clock;
pub(crate) mod context;
pub(crate) mod envelope;
pub(crate) mod record;
pub(crate) mod record_file;
pub(crate) mod stored;
pub(crate) mod timekeeping;
pub(crate) mod view;
pub(crate) mod waiters;
