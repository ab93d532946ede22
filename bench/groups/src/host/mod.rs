//! What runs in the process of a host: a `GroupHost`, and its clients.

mod bare_cores;
mod clients;
mod floor;
mod groups;
mod map;
mod serve;
mod writers;

pub(crate) use serve::run;
