//! The client port and the HTTP port of a node, for a host of many groups.

mod pages;
mod ports;
mod roles;
mod sample;
mod stop_passes;
mod watched;

pub use ports::{HostPorts, OpenHostPorts};
