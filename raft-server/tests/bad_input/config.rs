//! Invalid settings.

use super::check_with;
use crate::process::cluster::Cluster;
use crate::process::program::{finish, program, shell};

#[test]
fn valid_configuration_passes() {
    Cluster::new(3).check(1, &[]).expect(0, &["is valid", "3 members"]);
}

#[test]
fn election_timeout_is_at_least_three_heartbeats() {
    Cluster::new(3)
        .check(1, &["--election-timeout=100ms"])
        .expect(78, &["at most a third of election_timeout", "raise election_timeout to 300ms"]);
}

#[test]
fn flag_overrides_the_environment_which_overrides_the_file() {
    let cluster = Cluster::new(3);
    let with = |variable: &str, flags: &[&str]| {
        finish(cluster.command_on(1, &["check"]).args(flags).env("RAFT_SERVER_NODE_ID", variable))
    };
    with("9", &[]).expect(
        78,
        &["node_id is 9 but members names 1, 2, 3", "overrides files: RAFT_SERVER_NODE_ID"],
    );
    with("1", &[]).expect(0, &["the environment override the file: RAFT_SERVER_NODE_ID"]);
    with("9", &["--node-id=1"]).expect(0, &["the configuration of node 1"]);
    with("", &[]).expect(0, &["the configuration of node 1"]);
}

#[test]
fn two_members_with_one_id_are_refused() {
    check_with(&Cluster::new(3), "id = 2", "id = 3").expect(78, &["two members have the id 3"]);
}

#[test]
fn two_members_with_one_address_are_refused() {
    let cluster = Cluster::new(3);
    let first = cluster.ports(1).peer.to_string();
    let second = cluster.ports(2).peer.to_string();
    check_with(&cluster, &second, &first)
        .expect(78, &["member 1's peer address and member 2's peer address are both", &first]);
}

#[test]
fn unspecified_address_of_a_member_is_refused() {
    let cluster = Cluster::new(3);
    let port = cluster.ports(2).peer.port();
    let text = format!("127.0.0.1:{port}");
    check_with(&cluster, &text, &format!("0.0.0.0:{port}"))
        .expect(78, &["member 2's peer address", "is the unspecified address"]);
}

#[test]
fn unknown_key_is_located_and_a_similar_one_is_named() {
    check_with(&Cluster::new(3), "data_dir", "data_dri").expect(
        78,
        &["node-1.toml, line 3, column 1: unknown key `data_dri`; did you mean `data_dir`?"],
    );
}

#[test]
fn unknown_flag_is_refused_and_a_similar_one_is_named() {
    Cluster::new(3).check(1, &["--election-timeuot=1s"]).expect(2, &["--election-timeout"]);
}

#[test]
fn all_problems_are_reported_at_once() {
    let wrong = [
        "--node-id=7",
        "--heartbeat-interval=1s",
        "--log-level=a=b=c",
        "--storage-stall-timeout=1ms",
    ];
    let named = [
        "node_id is 7",
        "heartbeat_interval (1s)",
        "log_level `a=b=c`",
        "storage_stall_timeout (1ms)",
    ];
    Cluster::new(3).check(1, &wrong).expect(78, &named);
}

/// The transport drops a message that is longer than a frame each time that it is sent.
#[test]
fn append_must_fit_into_a_frame_of_the_transport() {
    let cluster = Cluster::new(3);
    let frame: u64 = 16 << 20;
    let most = frame - raft_core::wire::ENVELOPE_BYTES_MAX;
    cluster.check(1, &[&format!("--limit-append-bytes={most}")]).expect(0, &["is valid"]);
    cluster.check(1, &[&format!("--limit-append-bytes={}", most + 1)]).expect(
        78,
        &[&format!("limit_append_bytes ({}) must be at most {most}", most + 1), "16777216"],
    );
    let command = most - raft_core::Entry::COMMAND_OVERHEAD_BYTES;
    cluster.check(1, &[&format!("--limit-command-bytes={command}")]).expect(0, &["is valid"]);
    cluster
        .check(1, &[&format!("--limit-command-bytes={}", command + 1)])
        .expect(78, &[&format!("limit_command_bytes ({}) must be at most {command}", command + 1)]);
}

/// The budget is in bytes of entries, which are larger than their commands.
#[test]
fn largest_command_must_fit_into_the_budget() {
    let cluster = Cluster::new(3);
    cluster.check(1, &["--limit-command-bytes=1MiB", "--limit-unapplied-bytes=1MiB"]).expect(
        78,
        &[
            "limit_command_bytes (1048576) needs a limit_unapplied_bytes of at least",
            "but that is 1048576",
            "raise limit_unapplied_bytes or lower limit_command_bytes",
        ],
    );
    let enough = (1 << 20) + raft_core::Entry::COMMAND_OVERHEAD_BYTES;
    let enough = format!("--limit-unapplied-bytes={enough}");
    cluster.check(1, &["--limit-command-bytes=1MiB", &enough]).expect(0, &["is valid"]);
}

#[test]
fn check_warns_of_an_even_number_of_voters() {
    Cluster::new(4).check(1, &["--bootstrap"]).expect(0, &["4 members: an even number"]);
}

#[test]
fn missing_file_is_named() {
    finish(&mut program(&["serve", "--config", "/nowhere/node.toml"]))
        .expect(78, &["/nowhere/node.toml", "No such file"]);
}

#[test]
fn roles_name_clients_and_rights_that_exist() {
    let cluster = Cluster::new(3);
    let members = "[[members]]\nid = 1\n";
    let with = |role: &str| check_with(&cluster, members, &format!("[[roles]]\n{role}\n{members}"));
    with("clients = ['web']\nread = ['']")
        .expect(0, &["warning: no role permits to administer the cluster", "is valid"]);
    with("clients = ['web']\nadminster = true")
        .expect(78, &["unknown key `adminster`; did you mean `administer`?"]);
    with("clients = ['a b']\nadminister = true").expect(78, &["`a b` is no name in a certificate"]);
    with("clients = []\nadminister = true").expect(78, &["a role names no clients"]);
    with("clients = ['web', 'ops']").expect(78, &["the role of web, ops grants nothing"]);
    cluster
        .check(1, &["--roles=[{clients = ['web'], reads = []}]"])
        .expect(2, &["unknown field `reads`", "write a list of tables"]);
}

/// Otherwise a node starts there, and the first write is refused.
#[test]
fn check_warns_of_a_disk_with_less_space_than_the_reserve() {
    let reserve = format!("--storage-reserve-bytes={}", u64::MAX);
    Cluster::new(3)
        .check(1, &[&reserve])
        .expect(0, &["iB free, of which the log takes 141.0 MiB", "lower storage_reserve_bytes"]);
}

#[test]
fn check_warns_of_a_member_that_the_address_family_does_not_reach() {
    let cluster = Cluster::new(3);
    let [own, other] = [1, 2].map(|node| cluster.ports(node).peer);
    let in_ipv6 = format!("[::1]:{}", other.port());
    let remedy = format!("set listen_peer to [::]:{}", own.port());
    check_with(&cluster, &other.to_string(), &in_ipv6).expect(0, &["member 2", &in_ipv6, &remedy]);
}

#[test]
fn check_warns_of_a_low_limit_of_open_files() {
    let cluster = Cluster::new(3);
    let mut command = shell("ulimit -n 1000 && exec \"$0\" check --config \"$1\"");
    finish(command.arg(cluster.config(1)))
        .expect(0, &["this process may open 1000 files", "LimitNOFILE"]);
}
