//! Background work on a database: freeing the space of compacted versions and of replaced records, flushing, counting keys, and digests.

pub(crate) mod background;
pub(crate) mod counter;
pub(crate) mod digests;
pub(crate) mod part;
mod pass;
mod records;
pub(crate) mod samples;
pub(crate) mod sweep;
pub(crate) mod threads;
mod totals;
pub(crate) mod values;
mod versions;
