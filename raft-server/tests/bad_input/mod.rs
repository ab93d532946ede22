//! Invalid input to the built binary. Each ends with the documented exit code or leaves the node
//! running, and its message names the remedy.

#![allow(clippy::unwrap_used, reason = "tests")]

mod certificates;
mod config;
mod data;
mod ports;
mod requests;
mod wire;

use crate::process::cluster::Cluster;
use crate::process::program::{Finished, finish};

/// Starts node 1 of a cluster, which must fail.
fn serve(cluster: &Cluster, flags: &[&str]) -> Finished {
    finish(cluster.serve(1).args(flags))
}

/// Checks node 1's configuration with one text replaced.
fn check_with(cluster: &Cluster, from: &str, to: &str) -> Finished {
    let text = cluster.config_text(1);
    assert!(text.contains(from), "{text}");
    std::fs::write(cluster.config(1), text.replacen(from, to, 1)).unwrap();
    cluster.check(1, &[])
}
