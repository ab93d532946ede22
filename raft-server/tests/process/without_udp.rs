//! A cluster on a network that does not carry QUIC over UDP.

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::namespace::own_namespace;
use super::poll::until_equal;
use super::program::{command_of, finish};

fn set_mtu(bytes: &str) {
    finish(&mut command_of("ip", &["link", "set", "lo", "up", "mtu", bytes])).success();
}

/// Waits until `status` shows these connections over TCP for each node.
fn until_over_tcp(cluster: &Cluster, expected: &Value) {
    let shown = || {
        let status = cluster.run(&["status", "--output", "json"]).json();
        let of_node = |node: &Value| json!([node["client_over_tcp"], node["peers_over_tcp"]]);
        status.as_array().unwrap().iter().map(of_node).collect::<Value>()
    };
    until_equal(shown, expected);
}

/// The exit code and the lines of `check --network`.
fn check_network(cluster: &Cluster) -> (Option<i32>, Vec<String>) {
    let output = cluster.check(1, &["--network"]);
    (output.code, output.stdout.lines().map(str::to_owned).collect())
}

#[test]
fn cluster_uses_tcp_while_the_mtu_is_too_small() {
    let name = "process::without_udp::cluster_uses_tcp_while_the_mtu_is_too_small";
    if own_namespace('n', "ip link set lo up", name).is_none() {
        return;
    }
    set_mtu("1200");
    let mut cluster = Cluster::led(2);
    cluster.succeed(&["put", "a", "1"]);
    until_over_tcp(&cluster, &json!([[true, [2]], [true, [1]]]));

    set_mtu("1500");
    until_over_tcp(&cluster, &json!([[false, []], [false, []]]));
    cluster.succeed(&["put", "a", "2"]);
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
    cluster.reconfigure(1, &ports.http.to_string(), &ports.peer.to_string());
    cluster.configure(1, &format!("listen_etcd = \"{}\"\n", ports.client));
    cluster.start(1);
    cluster.elected();
    cluster.succeed(&["put", "a", "1"]);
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
    let mut cluster = Cluster::led_with(1, "tcp_fallback = false\n");
    let (code, lines) = check_network(&cluster);
    assert_eq!((code, lines.len()), (Some(0), 2), "{lines:?}");
    assert!(lines.iter().all(|line| line.ends_with("UDP works; TCP is refused")), "{lines:?}");
    cluster.stop();
}
