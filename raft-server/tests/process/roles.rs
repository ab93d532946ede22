//! Members whose configurations have different roles.

use serde_json::json;

use super::cluster::Cluster;
use super::http::get_from;
use super::poll::{until_contains, until_true};
use super::program::{Finished, finish};
use crate::etcd::nodes::{Nodes, bytes};

const ROLES: &str = "roles = [{ clients = ['admin'], read = [''], write = [''], administer = true }, \
                     { clients = ['web'], read = ['app/'] }]\n";
const LACKING: &str = "it has joined without roles";

fn has(problem: Option<&String>, text: &str) -> bool {
    problem.is_some_and(|it| it.contains(text))
}

/// Runs a command of the client `web`, which begins at one node.
fn as_web(cluster: &Cluster, node: u64, line: &str) -> Finished {
    cluster.certify_client("web", "web");
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    command.args(["--endpoints", &cluster.endpoint(node), "--timeout", "20"]);
    finish(
        command
            .arg("--cert")
            .arg(cluster.path("web.pem"))
            .arg("--key")
            .arg(cluster.path("web.key")),
    )
}

fn restart(cluster: &mut Cluster, node: u64) {
    cluster.terminate(node);
    cluster.start(node);
}

#[test]
fn node_that_joins_without_roles_serves_no_clients_until_it_has_them() {
    let mut nodes = Nodes::new(2, "etcd_security = 'plain'\n");
    nodes.cluster.list_members(1, &[1]);
    nodes.configure(1, &format!("etcd_security = 'plain'\n{ROLES}"));
    nodes.cluster.start(1);
    nodes.cluster.start_with(2, false);
    nodes.cluster.succeed(&["put", "secret", "1", "--timeout", "20"]);
    nodes.cluster.succeed(&["members", "add", &nodes.cluster.member(2), "--timeout", "20"]);
    let is_closed = |nodes: &Nodes| {
        nodes.cluster.until_status(2, |it| it.applied_index.get() > 0);
        let read = json!({ "key": bytes("secret"), "serializable": true });
        let (status, body) = nodes.post(2, "kv/range", &read);
        assert!(status == 503 && body.to_string().contains(LACKING), "{body}");
    };
    is_closed(&nodes);
    nodes.cluster.until_status(2, |it| has(it.problem.as_ref(), LACKING));
    nodes.cluster.until_status(1, |it| has(it.problem.as_ref(), "differ from those of node 2"));
    assert!(get_from(&nodes.cluster, 2, "/readyz").contains(LACKING));
    assert!(nodes.get(2, "/readyz").text().contains(LACKING));
    for line in ["get secret", "put secret 2"] {
        as_web(&nodes.cluster, 2, line).expect_error(4, &["permission denied"]);
    }

    // It remembers that while no peer can tell it.
    until_contains(
        || std::fs::read_to_string(nodes.cluster.data_dir(2).join("IDENTITY")).unwrap(),
        "lacking",
    );
    nodes.cluster.terminate(1);
    restart(&mut nodes.cluster, 2);
    is_closed(&nodes);

    nodes.cluster.start(1);
    nodes.cluster.configure(2, ROLES);
    restart(&mut nodes.cluster, 2);
    for node in [1, 2] {
        nodes.cluster.until_status(node, |it| it.problem.is_none());
    }
    nodes.cluster.stop();
}

#[test]
fn founder_that_returns_with_an_empty_disk_and_without_roles_serves_no_clients() {
    let mut cluster = Cluster::led_with(3, ROLES);
    cluster.succeed(&["put", "secret", "1"]);
    cluster.until_settled(1..=3);
    cluster.reconfigure(3, ROLES, "");
    cluster.wipe(3, true);
    cluster.until_logged(3, "a peer knows an earlier incarnation");
    let incarnation = cluster.identity(3).incarnation.to_string();
    cluster.succeed(&["members", "replace", "3", "--incarnation", &incarnation, "--timeout", "20"]);
    cluster.until_status(3, |it| has(it.problem.as_ref(), LACKING));
    as_web(&cluster, 3, "get secret").expect_error(4, &["permission denied"]);
    cluster.stop();
}

#[test]
fn roles_are_added_node_by_node_and_the_difference_is_a_problem_meanwhile() {
    let mut cluster = Cluster::three_started_of(4);
    cluster.elected();
    cluster.start_with(4, false);
    cluster.succeed(&["members", "add", &cluster.member(4), "--promote", "--wait", "20"]);
    let record = || std::fs::read_to_string(cluster.data_dir(4).join("IDENTITY")).unwrap();
    until_true(|| !record().contains("joining"), record);

    cluster.configure(1, ROLES);
    restart(&mut cluster, 1);
    restart(&mut cluster, 4);
    for node in 2..=4 {
        cluster.until_status(node, |it| has(it.problem.as_ref(), "differ from those of node 1"));
        until_contains(|| get_from(&cluster, node, "/readyz"), " 200 ");
    }
    for node in 2..=4 {
        cluster.configure(node, ROLES);
        restart(&mut cluster, node);
        cluster.until_settled(1..=4);
    }
    for node in 1..=4 {
        cluster.until_status(node, |it| it.problem.is_none());
    }
    cluster.stop();
}
