//! The command line as operators and scripts use it.

use std::fs::File;
use std::io::Read;
use std::net::Ipv4Addr;

use quinn::Endpoint;
use raft_transport_quic::tls::{Protocol, SERVER_NAME, client_config};
use serde_json::Value;

use super::cluster::Cluster;
use super::operations::pinned_leader;
use super::poll::{until_blocking, until_equal};
use super::program::{finish, finish_with_input};

fn value(cluster: &Cluster, key: &str) -> String {
    cluster.succeed(&["get", key, "--output", "raw"])
}

/// Scripts pass variables, whatever these hold, and run in loops over files.
#[test]
fn data_of_scripts_is_neither_cut_nor_executed() {
    let mut cluster = Cluster::led(1);

    cluster.succeed(&["put", "a1", "kept"]);
    let text = "done; del a --prefix # it's";
    cluster.succeed(&["txn", "put", "note", text, ";", "put", "number", "-5"]);
    assert_eq!([value(&cluster, "note"), value(&cluster, "number")], [text, "-5"]);
    assert_eq!(value(&cluster, "a1"), "kept");
    let json = r#""a\nb""#;
    cluster.succeed(&["txn", "--", "put", "note", json]);
    assert_eq!(value(&cluster, "note"), json);
    cluster.run(&["txn", "put home http://h/#main; put b 1"]).expect(2, &["quote keys and values"]);
    // `-h` would print the help and succeed.
    cluster.run(&["put", "greeting", "-hello"]).expect(2, &[]);

    // The loop has read the first line: the others are not the value.
    let path = cluster.path("lines");
    std::fs::write(&path, "first 1\nsecond\nthird 3\n").unwrap();
    let mut lines = File::open(&path).unwrap();
    lines.read_exact(&mut [0; 8]).unwrap();
    let mut rest = lines.try_clone().unwrap();
    finish(cluster.command(&["put", "second"]).stdin(lines)).expect(2, &["read in part"]);
    let mut unread = String::new();
    rest.read_to_string(&mut unread).unwrap();
    assert_eq!(unread, "second\nthird 3\n");

    std::fs::write(&path, "saved\r\n").unwrap();
    let whole = File::open(&path).unwrap();
    finish(cluster.command(&["put", "file"]).stdin(whole)).success();
    assert_eq!(value(&cluster, "file"), "saved\r\n");
    let endless = File::open("/dev/zero").unwrap();
    finish(cluster.command(&["put", "big"]).stdin(endless))
        .expect(4, &["the value has more than 1572864 bytes"]);

    // As Windows programs save it.
    let saved = "\u{feff}# two keys\r\nput zurück 'größer'\r\nput b 2\r\n";
    finish_with_input(&mut cluster.command(&["txn"]), saved.as_bytes()).success();
    assert_eq!([value(&cluster, "zurück"), value(&cluster, "b")], ["größer", "2"]);
    cluster.stop();
}

/// An unset variable gives an empty argument.
#[test]
fn deletion_from_the_empty_key_needs_a_flag() {
    let cluster = Cluster::led(1);
    let count = || cluster.succeed(&["range", "--count-only", "-o", "raw"]);
    for deletion in [
        &["del", "--prefix", ""][..],
        &["del", "", "--prefix"],
        &["del", "", "--range-end", "z"],
        &["txn", "--", "del", "", "--prefix"],
        &["txn", "if missing(a) then get a else del '' z"],
    ] {
        cluster.succeed(&["put", "a", "1"]);
        cluster.run(deletion).expect(2, &["add --all"]);
        assert_eq!(count(), "1\n");
        cluster.run(&[&deletion[..1], &["--all"], &deletion[1..]].concat());
        assert_eq!(count(), "0\n", "{deletion:?}");
    }
    cluster.succeed(&["put", "a", "1"]);
    cluster.succeed(&["del", "--all", "--prefix", "b"]);
    assert_eq!(count(), "1\n");
    cluster.succeed(&["del", "--all"]);
    assert_eq!(count(), "0\n");
}

#[test]
fn flags_and_variables_are_read_alike_by_all_commands() {
    let mut cluster = Cluster::led(1);
    for key in ["a/1", "a/2", "b/1", "b/2", "c"] {
        assert_eq!(cluster.succeed(&["put", key, "v", "-o", "raw"]), "", "values only");
    }
    for range in [["--prefix", "a/"], ["a/", "--prefix"]] {
        let arguments =
            [["range"].as_slice(), &range, &["--output", "raw", "--count-only"]].concat();
        assert_eq!(cluster.succeed(&arguments), "2\n", "{range:?}");
    }
    for deletion in [["--prefix", "a/"], ["b/", "--prefix"]] {
        let deleted = cluster.succeed(&[["del"].as_slice(), &deletion].concat());
        assert!(deleted.starts_with("2 keys deleted"), "{deletion:?}: {deleted}");
    }
    cluster.run(&["range", "--keys-only", "-o", "raw"]).expect(2, &[]);
    cluster.run(&["del", "a", "--prefix", "b"]).expect(2, &[]);

    // Nothing is looked up, so that this takes no time.
    let other = ["get", "c", "--timeout", "3600", "--endpoints", "http://127.0.0.1:9"];
    cluster.run(&other).expect(2, &["`http://127.0.0.1:9` is not the address of a node"]);

    let message = cluster.run(&["get", "c", "--crl", "/missing.crl"]).printed();
    assert!(message.contains("/missing.crl"), "{message}");

    let get = ["get", "c"];
    let empty = ["RAFT_ENDPOINTS", "RAFT_CACERT", "RAFT_TIMEOUT"].map(|name| (name, ""));
    finish(cluster.command(&get).envs(empty)).success();
    finish(cluster.command(&get).env("RAFT_TIMEOUT", "soon"))
        .expect(2, &["the variable RAFT_TIMEOUT"]);
    let message = finish(cluster.command(&get).env("RAFT_CACERT", "/missing.pem")).printed();
    assert!(message.contains("overrides files: ") && message.contains("RAFT_CACERT"), "{message}");
    cluster.stop();
}

/// A node that ignored the roles of its file would permit everything to every client.
#[test]
fn roles_of_the_configuration_limit_the_commands_of_a_client() {
    let roles = "roles = [{ clients = ['admin'], read = [''], write = ['own/'] }]\n";
    let mut cluster = Cluster::led_with(1, roles);
    cluster.succeed(&["put", "own/a", "1"]);
    for refused in [&["put", "other/a", "1"][..], &["compact", "1"]] {
        cluster.run(refused).expect(4, &["role"]);
    }
    cluster.stop();
}

/// A terminal would execute them.
#[test]
fn control_characters_of_an_address_are_escaped_in_the_message() {
    let arguments = ["get", "a", "--endpoints", "a\u{1b}[2Jb"];
    let refused = Cluster::new(1).run(&arguments);
    refused.expect(2, &["a\\u{1b}[2Jb"]);
    assert!(!refused.printed().contains('\u{1b}'), "{refused:?}");
}

/// Parts of the warnings that are true if a node gets no processor or no disk for a while.
const DELAY_WARNINGS: [&str; 5] = [
    "cannot connect to peer",
    "follower does not respond",
    "leaves the leadership to healthier voters",
    ", mostly in ",
    "using TCP",
];

/// Three nodes that have logged no warning and no error, and their leader. A start with a delay is not healthy, and
/// is repeated a few times; any other warning fails at once.
fn started_without_a_warning() -> (Cluster, u64) {
    let mut logs = String::new();
    for _ in 0..5 {
        let cluster = Cluster::started(3);
        let leader = pinned_leader(&cluster);
        logs = cluster.ids().map(|node| cluster.log(node)).collect();
        assert!(!logs.contains("ERROR"), "a healthy start logs: {logs}");
        if !logs.contains(" WARN ") {
            return (cluster, leader);
        }
        for warning in logs.lines().filter(|line| line.contains(" WARN ")) {
            let is_delay = DELAY_WARNINGS.iter().any(|part| warning.contains(part));
            assert!(is_delay, "a healthy start logs: {logs}");
        }
    }
    panic!("every start logs a warning: {logs}");
}

/// A client file that names one node must not hide the others.
#[test]
fn commands_about_nodes_reach_every_member_and_fail_without_a_leader() {
    let (mut cluster, leader) = started_without_a_warning();
    let (removed, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let address = |node| cluster.endpoint(node);
    let path = cluster.path("client.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    let one = text.lines().skip(1).map(|line| format!("{line}\n")).collect::<String>();
    std::fs::write(&path, format!("endpoints = [{:?}]\n{one}", address(leader))).unwrap();
    for command in ["status", "explain", "compact-log"] {
        let shown = cluster.run(&[command, "--output", "json"]).json();
        assert_eq!(shown.as_array().unwrap().len(), 3, "{command}: {shown}");
        let one = [command, "--output", "json", "--endpoints", &address(last)];
        let shown = cluster.run(&one).json();
        assert_eq!(shown.as_array().unwrap().len(), 1, "{command}: {shown}");
        assert_eq!(shown[0]["endpoint"], address(last));
    }

    let ports = cluster.ports(last);
    let taken = format!("{removed}={}/{}", ports.client, ports.peer);
    let reason = format!("node {last} has the address {}", ports.client);
    cluster.run(&["members", "update", &taken]).expect(4, &[&reason]);
    let refused = cluster.run(&["members", "remove", "77"]);
    refused.expect(4, &["77 is not a member"]);
    assert!(!refused.printed().contains("add"), "{refused:?}");

    cluster.succeed(&["members", "remove", &removed.to_string()]);
    let status = ["status", "--output", "json", "--endpoints", &address(removed)];
    let problem = || {
        let shown: Value = serde_json::from_str(&cluster.run(&status).stdout).unwrap();
        shown[0]["problem"].as_str().filter(|text| text.contains("is not a member")).map(drop)
    };
    until_blocking(problem, || "the status of a removed node shows no problem".to_owned());

    cluster.kill(last);
    for command in ["status", "explain"] {
        until_equal(|| cluster.run(&[command]).code, &Some(4));
    }
    cluster.stop();
}

/// A command connects to several nodes, and ends once one of them has responded.
#[test]
fn client_that_ends_during_its_handshake_causes_no_warning() {
    let mut cluster = Cluster::led_with(1, "log_level = \"debug\"\n");
    let config = client_config(&cluster.client_tls(), Protocol::Client).unwrap();
    let address = cluster.ports(1).client;
    // On one thread nothing is received between the first packet and the end.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let endpoint = Endpoint::client((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let connecting = endpoint.connect_with(config, address, SERVER_NAME).unwrap();
        tokio::task::yield_now().await;
        drop(connecting);
        endpoint.wait_idle().await;
    });
    cluster.until_logged(1, "a client did not complete its handshake");
    cluster.stop();
    assert!(!cluster.log(1).contains("refused a connection"), "{}", cluster.log(1));
}

/// A learner never campaigns, so that its term keeps its leader.
#[test]
fn leader_that_a_learner_remembers_does_not_count() {
    let mut cluster = Cluster::started(2);
    let leader = pinned_leader(&cluster);
    let learner = 3 - leader;
    let address = cluster.endpoint(learner);
    cluster.succeed(&["members", "demote", &learner.to_string()]);
    cluster.succeed(&["put", "after", "1"]);
    let applied = ["get", "after", "--serializable", "--endpoints", &address];
    until_equal(|| cluster.run(&applied).code, &Some(0));
    cluster.kill(leader);
    for command in ["status", "explain"] {
        until_equal(|| cluster.run(&[command, "--endpoints", &address]).code, &Some(4));
    }
}
