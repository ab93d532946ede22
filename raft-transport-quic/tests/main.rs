//! Tests of the QUIC transport over the loopback interface.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod admission;
mod authority;
mod conformance;
mod firewall;
mod large_append;
mod narrow_links;
mod pairs;
mod peer_rules;
mod raw;
mod redial;
mod refusals;
mod renewal;
mod shutdown;
mod simulated;
mod snapshots;
mod tcp_fallback;
mod urgent;
mod versions;
