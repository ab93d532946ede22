//! The tutorial of the server works as written. `scripts/tutorials` tests the other two.

#![allow(clippy::unwrap_used, reason = "tests")]

use raft_server::loopback_ports::LoopbackPorts;
use raft_server_fixtures::document::path;
use raft_server_fixtures::tutorial::Reader;

/// The program is built already. Requests wait longer than by default, because the machine may be busy.
const SETUP: &str = concat!(
    "git() { mkdir raft; }\n",
    "make() { mkdir -p target/debug && ln -s '",
    env!("CARGO_BIN_EXE_raft-server"),
    "' target/debug; }\n",
    "export RAFT_TIMEOUT=30",
);

#[test]
fn commands_of_the_server_tutorial_print_what_it_shows() {
    let mut page =
        std::fs::read_to_string(path("docs/getting-started/server-tutorial.md")).unwrap();
    let ports = LoopbackPorts::reserve(2, 1).unwrap();
    // A free port may contain the digits of a port of the page, so the page's ports are marked first.
    let shown = ["7000", "7001", "8080"];
    for port in shown {
        page = page.replace(port, &format!("<{port}>"));
    }
    for (port, free) in shown.iter().zip(ports.udp().chain(ports.tcp())) {
        page = page.replace(&format!("<{port}>"), &free.port().to_string());
    }
    let directory = tempfile::tempdir().unwrap();
    let reads = &["server status", "server get", "server range", "snapshot save"];
    Reader::new(directory.path(), SETUP, reads).follow(&page);
}
