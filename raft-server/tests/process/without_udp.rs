//! A cluster on a network that does not carry QUIC over UDP.

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::cluster::{BINARY, Cluster};
use super::membership::succeed;
use super::poll::until_blocking;
use crate::runtime::block_on;

/// Set in the process that has a network of its own.
const INSIDE: &str = "RAFT_TEST_OWN_NETWORK";

/// Returns true in a network namespace of the test's own. Otherwise it runs the test there.
fn has_own_network(test_name: &str) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    for flags in ["-n", "-rn"] {
        let unshare = || {
            let mut command = Command::new("unshare");
            command.arg(flags).env(INSIDE, "1").stdin(Stdio::null());
            command
        };
        let probe = unshare().args(["ip", "link", "set", "lo", "up"]).output();
        if probe.is_ok_and(|probe| probe.status.success()) {
            let itself = std::env::current_exe().unwrap();
            let output = unshare().arg(itself).args([test_name, "--exact"]).output().unwrap();
            let text = String::from_utf8_lossy(&output.stdout);
            assert!(output.status.success() && text.contains("1 passed"), "{text}");
            return false;
        }
    }
    tidy::skip("no network namespace can be set up with unshare and ip");
    false
}

fn set_mtu(bytes: &str) {
    let status = Command::new("ip").args(["link", "set", "lo", "up", "mtu", bytes]).status();
    assert!(status.unwrap().success());
}

/// Waits until `status` shows these connections over TCP for each node.
fn until_over_tcp(cluster: &Cluster, expected: &Value) {
    let shown = || {
        let status: Value =
            serde_json::from_str(&succeed(cluster, &["status", "--output", "json"])).unwrap();
        let of_node = |node: &Value| json!([node["client_over_tcp"], node["peers_over_tcp"]]);
        status.as_array().unwrap().iter().map(of_node).collect::<Value>()
    };
    until_blocking(|| (shown() == *expected).then_some(()), || shown().to_string());
}

/// The exit code and the lines of `check --network`.
fn check_network(cluster: &Cluster) -> (Option<i32>, Vec<String>) {
    let mut command = Command::new(BINARY);
    let output = command.args(["check", "--network", "--config"]).arg(cluster.config(1)).output();
    let output = output.unwrap();
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect(),
    )
}

#[test]
fn cluster_uses_tcp_while_the_mtu_is_too_small() {
    if !has_own_network("process::without_udp::cluster_uses_tcp_while_the_mtu_is_too_small") {
        return;
    }
    set_mtu("1200");
    let mut cluster = Cluster::started(2);
    block_on(cluster.leader(&cluster.client()));
    succeed(&cluster, &["put", "a", "1"]);
    until_over_tcp(&cluster, &json!([[true, [2]], [true, [1]]]));

    set_mtu("1500");
    until_over_tcp(&cluster, &json!([[false, []], [false, []]]));
    succeed(&cluster, &["put", "a", "2"]);
    assert_eq!(check_network(&cluster).0, Some(0));

    set_mtu("1200");
    cluster.kill(2);
    let (code, lines) = check_network(&cluster);
    assert_eq!((code, lines.len()), (Some(1), 4), "{lines:?}");
    assert!(lines[..2].iter().all(|line| line.contains("MTU is too small")), "{lines:?}");
    assert!(lines[2..].iter().all(|line| line.contains("the node is stopped:")), "{lines:?}");
}

/// Release 0.1.1 accepts such a configuration.
#[test]
fn tcp_ports_with_the_same_numbers_may_serve_http_and_etcd() {
    let mut cluster = Cluster::new(1);
    let ports = cluster.ports(1);
    let text = cluster.config_text(1).replace(&ports.http.to_string(), &ports.peer.to_string());
    let text = format!("listen_etcd = \"{}\"\n{text}", ports.client);
    std::fs::write(cluster.config(1), text).unwrap();
    cluster.start(1);
    block_on(cluster.leader(&cluster.client()));
    succeed(&cluster, &["put", "a", "1"]);
    let log = cluster.log(1);
    for address in [ports.peer, ports.client] {
        let warns =
            |line: &str| line.contains(&format!("TCP {address}")) && line.contains("UDP only");
        assert!(log.lines().any(warns), "{log}");
    }
    cluster.stop();
}

#[test]
fn setting_leaves_the_tcp_ports_closed() {
    let mut cluster = Cluster::started_with(1, "tcp_fallback = false\n");
    block_on(cluster.leader(&cluster.client()));
    let (code, lines) = check_network(&cluster);
    assert_eq!((code, lines.len()), (Some(0), 2), "{lines:?}");
    assert!(lines.iter().all(|line| line.ends_with("UDP works; TCP is refused")), "{lines:?}");
    cluster.stop();
}
