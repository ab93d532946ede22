//! The service Cluster.

use serde_json::json;

use super::nodes::{Nodes, PLAIN};
use crate::process::poll::until_blocking;

#[test]
fn added_member_votes_once_it_has_caught_up_and_its_id_is_not_used_again() {
    let mut nodes = Nodes::new(2, PLAIN);
    nodes.cluster.list_members(1, &[1]);
    nodes.configure(1, PLAIN);
    nodes.cluster.start(1);
    nodes.wait_until_ready(1);
    let urls = json!({ "peerURLs": [format!("https://{}", nodes.cluster.ports(2).peer)] });
    assert_eq!(nodes.ok(1, "cluster/member/add", &urls)["member"]["ID"], "2");
    assert_eq!(
        nodes.post(1, "cluster/member/add", &urls).1["error"],
        "etcdserver: Peer URLs already exists"
    );
    nodes.cluster.start_with(2, false);
    let expected = json!({ "ID": "2", "name": "node-2", "peerURLs": urls["peerURLs"], "clientURLs": [format!("http://{}", nodes.address(2))] });
    let second = || nodes.ok(1, "cluster/member/list", &json!({}))["members"][1].clone();
    until_blocking(
        || (second() == expected).then_some(()),
        || format!("{}: {}", second(), nodes.cluster.log(2)),
    );
    let remove = || nodes.post(1, "cluster/member/remove", &json!({ "ID": 2 }));
    until_blocking(|| (remove().0 == 200).then_some(()), || remove().1.to_string());
    assert_eq!(remove().1["error"], "etcdserver: member not found");
    assert_eq!(nodes.ok(1, "cluster/member/add", &urls)["member"]["ID"], "3");
}
