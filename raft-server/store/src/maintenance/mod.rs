//! Background work on a database: freeing the space of compacted versions, flushing, and counting keys.

pub(crate) mod background;
pub(crate) mod counter;
pub(crate) mod sweep;
pub(crate) mod threads;
