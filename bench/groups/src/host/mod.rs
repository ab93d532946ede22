//! What runs in the process of a host: a `GroupHost`, and its clients.

mod clients;
mod groups;
mod map;
mod serve;
mod writers;

pub(crate) use serve::run;
