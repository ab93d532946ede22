//! Four hosts under load, and the check of what their clients have seen.

mod client;
mod history;
mod load;
mod processes;
mod steps;

pub(crate) use steps::run;
