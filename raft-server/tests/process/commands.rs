//! The command line as operators and scripts use it.

use std::fs::File;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use quinn::Endpoint;
use raft_transport_quic::tls::{Protocol, SERVER_NAME, client_config};
use serde_json::Value;

use super::cluster::{BINARY, Cluster};
use super::membership::{run, succeed, until_logged};
use super::operations::until_pinned;
use super::poll::until_blocking;
use crate::runtime::block_on;

/// Runs a command and returns its exit code and everything that it prints.
fn ended(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

fn client(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.args(arguments).env("RAFT_CLIENT", cluster.path("client.toml")).stdin(Stdio::null());
    command
}

fn value(cluster: &Cluster, key: &str) -> String {
    succeed(cluster, &["get", key, "--output", "raw"])
}

/// Scripts pass variables, whatever these hold, and run in loops over files.
#[test]
fn data_of_scripts_is_neither_cut_nor_executed() {
    let mut cluster = Cluster::started(1);
    block_on(cluster.leader(&cluster.client()));

    succeed(&cluster, &["put", "a1", "kept"]);
    let text = "done; del a --prefix # it's";
    succeed(&cluster, &["txn", "put", "note", text, ";", "put", "number", "-5"]);
    assert_eq!([value(&cluster, "note"), value(&cluster, "number")], [text, "-5"]);
    assert_eq!(value(&cluster, "a1"), "kept");
    let (code, message) =
        ended(&mut client(&cluster, &["txn", "put home http://h/#main; put b 1"]));
    assert_eq!(code, Some(2), "{message}");
    assert!(message.contains("quote keys and values"), "{message}");
    // `-h` would print the help and succeed.
    let (code, message) = ended(&mut client(&cluster, &["put", "greeting", "-hello"]));
    assert_eq!(code, Some(2), "{message}");

    // The loop has read the first line: the others are not the value.
    let path = cluster.path("lines");
    std::fs::write(&path, "first 1\nsecond\nthird 3\n").unwrap();
    let mut lines = File::open(&path).unwrap();
    lines.read_exact(&mut [0; 8]).unwrap();
    let mut rest = lines.try_clone().unwrap();
    let (code, message) = ended(client(&cluster, &["put", "second"]).stdin(lines));
    assert_eq!(code, Some(2), "{message}");
    assert!(message.contains("read in part"), "{message}");
    let mut unread = String::new();
    rest.read_to_string(&mut unread).unwrap();
    assert_eq!(unread, "second\nthird 3\n");

    std::fs::write(&path, "saved\r\n").unwrap();
    let whole = File::open(&path).unwrap();
    assert_eq!(ended(client(&cluster, &["put", "file"]).stdin(whole)).0, Some(0));
    assert_eq!(value(&cluster, "file"), "saved\r\n");
    let endless = File::open("/dev/zero").unwrap();
    let (code, message) = ended(client(&cluster, &["put", "big"]).stdin(endless));
    assert_eq!(code, Some(4), "{message}");
    assert!(message.contains("the value has more than 1572864 bytes"), "{message}");

    // As Windows programs save it.
    let saved = "\u{feff}# two keys\r\nput zurück 'größer'\r\nput b 2\r\n";
    let mut process = client(&cluster, &["txn"]).stdin(Stdio::piped()).spawn().unwrap();
    process.stdin.take().unwrap().write_all(saved.as_bytes()).unwrap();
    assert!(process.wait().unwrap().success());
    assert_eq!([value(&cluster, "zurück"), value(&cluster, "b")], ["größer", "2"]);
    cluster.stop();
}

#[test]
fn flags_and_variables_are_read_alike_by_all_commands() {
    let mut cluster = Cluster::started(1);
    block_on(cluster.leader(&cluster.client()));
    for key in ["a/1", "a/2", "b/1", "b/2", "c"] {
        assert_eq!(succeed(&cluster, &["put", key, "v", "-o", "raw"]), "", "values only");
    }
    for range in [["--prefix", "a/"], ["a/", "--prefix"]] {
        let arguments =
            [["range"].as_slice(), &range, &["--output", "raw", "--count-only"]].concat();
        assert_eq!(succeed(&cluster, &arguments), "2\n", "{range:?}");
    }
    for deletion in [["--prefix", "a/"], ["b/", "--prefix"]] {
        let deleted = succeed(&cluster, &[["del"].as_slice(), &deletion].concat());
        assert!(deleted.starts_with("2 keys deleted"), "{deletion:?}: {deleted}");
    }
    assert_eq!(run(&cluster, &["range", "--keys-only", "-o", "raw"]).status.code(), Some(2));
    assert_eq!(run(&cluster, &["del", "a", "--prefix", "b"]).status.code(), Some(2));

    // Nothing is looked up, so that this takes no time.
    let other = ["get", "c", "--timeout", "3600", "--endpoints", "http://127.0.0.1:9"];
    let (code, message) = ended(&mut client(&cluster, &other));
    assert_eq!(code, Some(2), "{message}");
    assert!(message.contains("`http://127.0.0.1:9` is not the address of a node"), "{message}");

    let (_, message) = ended(&mut client(&cluster, &["get", "c", "--crl", "/missing.crl"]));
    assert!(message.contains("/missing.crl"), "{message}");

    let get = ["get", "c"];
    let empty = ["RAFT_ENDPOINTS", "RAFT_CACERT", "RAFT_TIMEOUT"].map(|name| (name, ""));
    assert_eq!(ended(client(&cluster, &get).envs(empty)).0, Some(0));
    let (code, message) = ended(client(&cluster, &get).env("RAFT_TIMEOUT", "soon"));
    assert_eq!(code, Some(2));
    assert!(message.contains("the variable RAFT_TIMEOUT"), "{message}");
    let (_, message) = ended(client(&cluster, &get).env("RAFT_CACERT", "/missing.pem"));
    assert!(message.contains("overrides files: ") && message.contains("RAFT_CACERT"), "{message}");
    cluster.stop();
}

/// A node that ignored the roles of its file would permit everything to every client.
#[test]
fn roles_of_the_configuration_limit_the_commands_of_a_client() {
    let roles = "roles = [{ clients = ['test'], read = [''], write = ['own/'] }]\n";
    let mut cluster = Cluster::started_with(1, roles);
    block_on(cluster.leader(&cluster.client()));
    succeed(&cluster, &["put", "own/a", "1"]);
    for refused in [&["put", "other/a", "1"][..], &["compact", "1"]] {
        let (code, message) = ended(&mut client(&cluster, refused));
        assert_eq!(code, Some(4), "{refused:?}: {message}");
        assert!(message.contains("role"), "{refused:?}: {message}");
    }
    cluster.stop();
}

/// A terminal would execute them.
#[test]
fn control_characters_of_an_address_are_escaped_in_the_message() {
    let arguments = ["get", "a", "--endpoints", "a\u{1b}[2Jb"];
    let (code, message) = ended(&mut client(&Cluster::new(1), &arguments));
    assert_eq!(code, Some(2), "{message:?}");
    assert!(message.contains("a\\u{1b}[2Jb") && !message.contains('\u{1b}'), "{message:?}");
}

/// A client file that names one node must not hide the others.
#[test]
fn commands_about_nodes_reach_every_member_and_fail_without_a_leader() {
    let mut cluster = Cluster::started(3);
    let leader = block_on(async {
        until_pinned(&cluster.client()).await;
        cluster.leader(&cluster.client()).await
    });
    for node in cluster.ids() {
        let log = cluster.log(node);
        assert!(!log.contains(" WARN ") && !log.contains("ERROR"), "a healthy start logs: {log}");
    }
    let (removed, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let address = |node| cluster.ports(node).client.to_string();
    let path = cluster.path("client.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    let one = text.lines().skip(1).map(|line| format!("{line}\n")).collect::<String>();
    std::fs::write(&path, format!("endpoints = [{:?}]\n{one}", address(leader))).unwrap();
    for command in ["status", "explain", "compact-log"] {
        let shown: Value =
            serde_json::from_str(&succeed(&cluster, &[command, "--output", "json"])).unwrap();
        assert_eq!(shown.as_array().unwrap().len(), 3, "{command}: {shown}");
        let one = [command, "--output", "json", "--endpoints", &address(last)];
        let shown: Value = serde_json::from_str(&succeed(&cluster, &one)).unwrap();
        assert_eq!(shown.as_array().unwrap().len(), 1, "{command}: {shown}");
        assert_eq!(shown[0]["endpoint"], address(last));
    }

    let ports = cluster.ports(last);
    let taken = format!("{removed}={}/{}", ports.client, ports.peer);
    let (code, message) = ended(&mut client(&cluster, &["members", "update", &taken]));
    assert_eq!(code, Some(4), "{message}");
    assert!(
        message.contains(&format!("node {last} has the address {}", ports.client)),
        "{message}"
    );
    let (code, message) = ended(&mut client(&cluster, &["members", "remove", "77"]));
    assert_eq!(code, Some(4), "{message}");
    assert!(message.contains("77 is not a member") && !message.contains("add"), "{message}");

    succeed(&cluster, &["members", "remove", &removed.to_string()]);
    let status = ["status", "--output", "json", "--endpoints", &address(removed)];
    let problem = || {
        let shown: Value = serde_json::from_slice(&run(&cluster, &status).stdout).unwrap();
        shown[0]["problem"].as_str().filter(|text| text.contains("is not a member")).map(drop)
    };
    until_blocking(problem, || "the status of a removed node shows no problem".to_owned());

    cluster.kill(last);
    for command in ["status", "explain"] {
        until_blocking(
            || (run(&cluster, &[command]).status.code() == Some(4)).then_some(()),
            || format!("{command} succeeds without a leader"),
        );
    }
    cluster.stop();
}

/// A command connects to several nodes, and ends once one of them has responded.
#[test]
fn client_that_ends_during_its_handshake_causes_no_warning() {
    let mut cluster = Cluster::started_with(1, "log_level = \"debug\"\n");
    block_on(cluster.leader(&cluster.client()));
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
    until_logged(&cluster, 1, "a client did not complete its handshake");
    cluster.stop();
    assert!(!cluster.log(1).contains("refused a connection"), "{}", cluster.log(1));
}

/// A learner never campaigns, so that its term keeps its leader.
#[test]
fn leader_that_a_learner_remembers_does_not_count() {
    let mut cluster = Cluster::started(2);
    let leader = block_on(async {
        until_pinned(&cluster.client()).await;
        cluster.leader(&cluster.client()).await
    });
    let learner = 3 - leader;
    let address = cluster.ports(learner).client.to_string();
    succeed(&cluster, &["members", "demote", &learner.to_string()]);
    succeed(&cluster, &["put", "after", "1"]);
    let applied = ["get", "after", "--serializable", "--endpoints", &address];
    until_blocking(
        || run(&cluster, &applied).status.success().then_some(()),
        || "the node does not learn of its demotion".to_owned(),
    );
    cluster.kill(leader);
    for command in ["status", "explain"] {
        let code = || run(&cluster, &[command, "--endpoints", &address]).status.code();
        until_blocking(|| (code() == Some(4)).then_some(()), || format!("{command} succeeds"));
    }
}
