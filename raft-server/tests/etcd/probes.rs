//! What a member says of its health and its version.

use std::net::TcpStream;

use raft_server::kv::messages::etcd::HealthCheckRequest;
use raft_server::loopback_ports::LoopbackPorts;
use raft_server_etcd_client::methods::HEALTH_WATCH;
use serde_json::json;

use super::nodes::{Nodes, PLAIN};
use crate::http_text::{exchange, request};
use crate::process::poll::until_blocking;
use crate::runtime::runtime;

#[test]
fn every_port_has_the_checks_of_etcd() {
    let mut nodes = Nodes::new(1, &format!("{PLAIN}strict_readiness = true\n"));
    let reserved = LoopbackPorts::reserve(0, 1).unwrap();
    let (first, second) = (nodes.cluster.ports(1).http, reserved.tcp().next().unwrap());
    nodes.cluster.reconfigure(1, &format!("\"{first}\""), &format!("[\"{first}\", \"{second}\"]"));
    nodes.start(1);
    let get = |address, target: &str| {
        let get = request(&format!("GET {target}"), &["Host: other.example"], "");
        let page = exchange(TcpStream::connect(address).unwrap(), &get);
        format!("{} {}", &page[9..12], page.split_once("\r\n\r\n").unwrap().1)
    };
    let expect = |target: &str, expected: &str| {
        for address in [nodes.address(1), first, second] {
            let is_shown = || (get(address, target) == expected).then_some(());
            until_blocking(is_shown, || format!("{address}{target}: {}", get(address, target)));
        }
    };
    let checks = ["data_corruption", "linearizable_read", "serializable_read", "non_learner"];
    expect("/readyz?verbose", &format!("200 [+]{} ok\nok\n", checks.join(" ok\n[+]")));
    expect("/livez/serializable_read", "200 ok\n");
    let alarm = json!({ "action": "ACTIVATE", "memberID": 9, "alarm": "CORRUPT" });
    nodes.ok(1, "maintenance/alarm", &alarm);
    expect("/readyz", "503 ALARM CORRUPT\n");
    expect("/readyz/data_corruption", "503 [-]data_corruption failed: ALARM CORRUPT\n");
    expect("/readyz?exclude=data_corruption", "200 ok\n");
    expect("/livez", "200 ok\n");
    expect("/health", r#"503 {"health":"false","reason":"ALARM CORRUPT"}"#);
    expect("/health?exclude=CORRUPT&serializable=true", r#"200 {"health":"true","reason":""}"#);
}

#[test]
fn member_reports_what_etcd_3_7_reports() {
    let nodes = Nodes::started(1);
    let status = nodes.ok(1, "maintenance/status", &json!({}));
    let fields = ["version", "storageVersion", "downgradeInfo"].map(|it| status[it].clone());
    assert_eq!(fields, [json!("3.7.4"), json!("3.7.0"), json!({})]);
    nodes.put(1, "a", "");
    let hashed = |revision| nodes.ok(1, "maintenance/hashkv", &json!({ "revision": revision }));
    assert_eq!([0, 1].map(|it| hashed(it)["hash_revision"].take()), ["2", "1"]);
    let (_, part) = nodes.post(1, "maintenance/snapshot", &json!({}));
    assert_eq!(part["result"]["version"], "3.7.0");
    runtime().block_on(async {
        let connection = nodes.connect().await;
        for (service, status) in [("", 1), ("other", 3)] {
            let request = [HealthCheckRequest { service: service.to_owned() }];
            let mut watch = connection.stream(HEALTH_WATCH, &request).await.unwrap();
            assert_eq!(watch.expect().await.unwrap().status, status);
        }
    });
}
