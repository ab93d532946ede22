//! Members at other addresses, and a second process in the place of a member.

use raft_server::kv::protocol::MembershipReport;

use super::cluster::Cluster;
use super::operations::{pinned_leader, until_membership};
use super::poll::{self, PATIENCE, until_contains};
use super::program::{Running, copy_directory};
use crate::runtime::block_on;

/// As after a move into another network. The log has the earlier addresses, and every file the new ones.
#[test]
fn members_that_have_all_moved_find_each_other_by_their_files() {
    let mut cluster = Cluster::started(3);
    pinned_leader(&cluster);
    cluster.stop();
    for node in cluster.ids() {
        cluster.reconfigure(node, "127.0.0.1", "127.0.0.2");
        cluster.start(node);
    }
    let moved = |address: &String| address.replace("127.0.0.1", "127.0.0.2");
    let endpoints: Vec<_> = cluster.endpoints().iter().map(moved).collect();
    let client = cluster.client_of(endpoints, PATIENCE);
    let has_moved = |report: &MembershipReport| {
        let is_new =
            |address: &Option<String>| address.as_ref().is_some_and(|it| it.contains("127.0.0.2:"));
        report
            .members
            .iter()
            .all(|member| is_new(&member.peer_address) && is_new(&member.client_address))
    };
    block_on(until_membership(&client, has_moved));
    for node in cluster.ids() {
        let is_recorded = || {
            let record = std::fs::read_to_string(cluster.data_dir(node).join("IDENTITY")).unwrap();
            let addresses = record.lines().find(|line| line.starts_with("addresses "));
            addresses.is_some_and(|line| !line.contains("127.0.0.1")).then_some(())
        };
        poll::until_blocking(is_recorded, || {
            format!("node {node} compares the old addresses: {}", cluster.log(node))
        });
    }
}

/// Both would acknowledge entries and vote as one node.
#[test]
fn process_with_a_copy_of_the_data_of_a_member_is_refused() {
    let mut cluster = Cluster::started(3);
    pinned_leader(&cluster);
    cluster.stop();
    let copy = cluster.path("copy");
    copy_directory(&cluster.data_dir(2), &copy);
    cluster.start_all();
    cluster.elected();
    let mut command = cluster.serve(2);
    command.arg("--data-dir").arg(&copy).args(["--listen-http", "off"]);
    command.args(["--listen-peer", "127.0.0.1:0", "--listen-client", "127.0.0.1:0"]);
    let second = Running::start(&mut command);
    until_contains(|| cluster.log(1) + &cluster.log(3), "two processes run as node 2");
    until_contains(|| second.stderr(), "another process runs as node 2");
}
