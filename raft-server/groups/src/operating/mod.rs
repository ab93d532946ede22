//! The calls with which an operator drains, decommissions and observes a host.

mod access;
mod decommission;
mod drain;
mod may_stop;
mod report;
mod unborn;
mod unfinished;

pub use decommission::Decommission;
pub use unfinished::Unfinished;
