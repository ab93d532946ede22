//! Recordings of cores in virtual time, and what a replay makes of them.

mod answers;
mod continued;
mod outages;
mod recorded_nodes;
mod releases;
mod traces;
