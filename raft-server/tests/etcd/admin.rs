//! `status`, `explain`, `backup` and `record save` at members that run as etcd, and the commands on their files.

use std::fs;
use std::net::SocketAddr;

use raft_transport_quic::tls::issuer::Template;
use serde_json::{Value, json};

use super::auth::enable_with;
use super::flags::Members;
use super::migration::save;
use super::nodes::{Nodes, PLAIN, bytes};
use crate::process::poll::until_blocking;
use crate::process::program::{Finished, finish, program};
use crate::process::tls_files::write_certificate;

/// Starts members with one key, and returns them with the client URL of the first.
fn started(count: usize) -> (Members, String) {
    let (mut members, all) = (Members::new(count), Vec::from_iter(0..count));
    let flags = format!("--initial-cluster {}", members.list(&all));
    all.iter().for_each(|&member| members.start(member, &flags));
    members.ok(0, "", "kv/put", &json!({ "key": bytes("a"), "value": bytes("1") }));
    let url = || {
        let listed = members.ok(0, "", "cluster/member/list", &json!({}));
        let listed = listed["members"].as_array()?;
        let is_complete = listed.iter().all(|it| it["clientURLs"][0].is_string());
        let first = listed.iter().find(|it| is_complete && it["name"] == "m0")?;
        first["clientURLs"][0].as_str().map(str::to_owned)
    };
    let url = until_blocking(url, || members.log(0));
    (members, url)
}

/// Repeats a command until it ends with this code and prints this text: an election may be in progress. Words of the
/// form `ETCDCTL_NAME=VALUE` are variables.
fn until(members: &Members, line: &str, code: i32, text: &str) -> Finished {
    let run = || {
        let (variables, arguments): (Vec<&str>, Vec<&str>) =
            line.split_whitespace().partition(|word| word.starts_with("ETCDCTL_"));
        let variables = variables.iter().filter_map(|word| word.split_once('='));
        let mut command = program(&arguments);
        command.current_dir(members.path("")).env_clear().env("RAFT_TIMEOUT", "30");
        finish(command.envs(variables))
    };
    let ended = || Some(run()).filter(|it| it.code == Some(code) && it.printed().contains(text));
    until_blocking(ended, || format!("{:?}", run()))
}

fn enable_users(members: &Members) {
    enable_with(|path, body| drop(members.ok(0, "", path, body)));
}

#[test]
fn commands_reach_every_member_from_one_url_and_work_without_a_leader() {
    let (mut members, url) = started(2);
    let read = || until(&members, &format!("ETCDCTL_ENDPOINTS={url} status -o json"), 0, "").json();
    let of_both =
        || Some(read()).filter(|it| it[0]["store"]["keys"] == 1 && it[1]["node"].is_u64());
    let status = until_blocking(of_both, || read().to_string());
    assert_eq!(status.as_array().unwrap().len(), 2, "{status}");
    assert_eq!(status[0]["endpoint"], url);
    // Without TLS, a password goes only to the endpoints.
    let line = format!("ETCDCTL_ENDPOINTS={url} ETCDCTL_USER=root:root status -o json");
    assert_eq!(until(&members, &line, 0, "").json().as_array().unwrap().len(), 1);

    members.assert_value(0, "", "1");
    let at = format!("--endpoints {}", url.trim_start_matches("http://"));
    assert!(
        until(&members, &format!("backup --keep 1 -o raw {at}"), 0, "").stdout.contains("good-")
    );
    members.kill(1);
    let explained = until(&members, &format!("explain {at}"), 4, "no leader is known");
    assert!(!explained.stderr.contains("shows why"), "{explained:?}");
    // Authentication is disabled, so the login that the member cannot serve is not needed.
    until(&members, &format!("record save r {at} --user root:root"), 0, "");
    assert!(!fs::read(members.path("r")).unwrap().is_empty());
    let file = until(&members, &format!("backup -o raw {at}"), 4, "may lack acknowledged").stdout;
    assert!(file.contains("unconfirmed-raft-"), "{file}");
    let saved = until(&members, &format!("snapshot status -o json {file}"), 0, "").json();
    assert_eq!(saved["keys"], 1);
    until(&members, &format!("backup --keep 1 {at}"), 4, "no leader has confirmed");
}

/// It may replace a member of a cluster that requires a login.
#[test]
fn member_that_has_never_caught_up_shows_nobody_its_explanation_recording_or_state() {
    let mut members = Members::new(2);
    members.start(0, &format!("--initial-cluster {}", members.list(&[0, 1])));
    let at = format!("--endpoints http://{}", members.address(0));
    for command in ["explain", "record save file", "snapshot save file", "backup"] {
        until(&members, &format!("{command} {at}"), 4, "has not caught up");
    }
    assert!(!members.path("file").exists());

    let (_serving, url) = started(1);
    let file = until(&members, &format!("backup -o raw {at},{url}"), 0, "").stdout;
    let saved = until(&members, &format!("snapshot status -o json {file}"), 0, "").json();
    assert_eq!(saved["keys"], 1);
}

#[test]
fn member_that_has_served_explains_after_a_restart_without_a_quorum() {
    let mut members = Members::new(2);
    let url = format!("http://{}", members.address(0));
    members.start(0, &format!("--initial-cluster {}", members.list(&[0])));
    members.join(1, 0, false);
    members.until_voters(&[0, 1]);
    members.kill(1);
    members.start(0, "");
    until(&members, &format!("explain --endpoints {url}"), 4, "no leader is known");
    until(&members, &format!("record save file --endpoints {url}"), 0, "");
}

#[test]
fn backup_and_recording_need_the_role_root_and_status_needs_a_user() {
    let (members, url) = started(1);
    enable_users(&members);
    for (login, refusal) in [
        ("", "user name is empty"),
        ("--user root:wrong", "authentication failed"),
        ("--user test:test", "permission denied"),
    ] {
        for command in ["snapshot save file", "record save file", "explain"] {
            let ended =
                until(&members, &format!("{command} --endpoints {url} {login}"), 4, refusal);
            assert!(!ended.stderr.contains("no node responds"), "{ended:?}");
        }
    }
    assert!(!members.path("file").exists());
    until(&members, &format!("status --endpoints {url}"), 4, "user name is empty")
        .expect(4, &["every command but `status`", "no node has served the request"]);
    let line = format!("status -o json --endpoints {url} --user test --password test");
    assert_eq!(until(&members, &line, 0, "").json()[0]["store"], Value::Null);
    let root = format!("ETCDCTL_ENDPOINTS={url} ETCDCTL_USER=root ETCDCTL_PASSWORD=root");
    for command in ["status", "explain", "backup", "record save"] {
        until(&members, &format!("{root} {command}"), 0, "");
    }
    until(&members, &format!("{root} may-stop 1"), 3, "needs 1 of 1 voters");
}

#[test]
fn common_name_of_a_certificate_is_the_user_of_a_command() {
    let (mut members, url) = started(1);
    enable_users(&members);
    let address: SocketAddr = url.trim_start_matches("http://").parse().unwrap();
    let authority = Template::authority("etcd-ca").self_signed().unwrap();
    write_certificate(&members.path("ca"), &authority);
    let host = address.ip().to_string();
    for name in ["server", "root", "test"] {
        let template = Template::new(name).names(&[&host]).years(2020, 2100);
        write_certificate(&members.path(name), &template.signed_by(&authority).unwrap());
    }
    let flags = format!(
        "--listen-client-urls https://{address} --advertise-client-urls https://{address} --client-cert-auth \
         --cert-file server.pem --key-file server.key --trusted-ca-file ca.pem"
    );
    members.start(0, &flags);
    let root = format!("--endpoints {address} --cacert ca.pem --cert root.pem --key root.key");
    until(&members, &format!("backup {root}"), 0, ".snapshot");
    let test = format!(
        "ETCDCTL_ENDPOINTS=https://{address} ETCDCTL_CACERT=ca.pem ETCDCTL_CERT=test.pem ETCDCTL_KEY=test.key"
    );
    until(&members, &format!("status {test}"), 0, "leader");
    until(&members, &format!("backup {test}"), 4, "permission denied");
    until(
        &members,
        &format!("status --endpoints http://{address}"),
        4,
        "use https:// and --cacert",
    );
    let line = format!("status --endpoints {address} --cacert ca.pem");
    until(&members, &line, 4, "give --cert and --key");
}

/// Nothing is dialled, so no member runs.
#[test]
fn command_of_the_native_port_says_what_to_use_at_an_etcd_port() {
    let members = Members::new(1);
    let url = format!("http://{}", members.address(0));
    for command in ["log-level debug", "top", "members list", "get a"] {
        let text = "does not work at an etcd port";
        until(&members, &format!("ETCDCTL_ENDPOINTS={url} {command}"), 1, text);
        until(&members, &format!("{command} --endpoints {url}"), 2, text);
    }
}

#[test]
fn commands_on_files_read_or_name_the_other_format() {
    let nodes = Nodes::started(1);
    nodes.put(1, "a", "1");
    let (mut content, paths) =
        (save(&nodes, ""), ["db", "native"].map(|it| nodes.cluster.path(it)));
    let [of_etcd, native] = paths.each_ref().map(|path| path.to_str().unwrap());
    fs::write(of_etcd, &content).unwrap();
    let status = nodes.cluster.run(&["snapshot", "status", of_etcd, "-o", "json"]).json();
    assert!(status["format"] == "etcd" && status["keys"] == 1, "{status}");

    nodes.cluster.succeed(&["snapshot", "save", native]);
    let other = Nodes::new(1, PLAIN).cluster;
    finish(&mut other.command_on(1, &["snapshot", "restore", of_etcd]))
        .expect(74, &["etcd's format", "raft-server import"]);
    finish(&mut other.command_on(1, &["import", native]))
        .expect(74, &["native format", "raft-server snapshot restore"]);

    *content.last_mut().unwrap() ^= 1;
    fs::write(of_etcd, content).unwrap();
    nodes.cluster.run(&["snapshot", "status", of_etcd]).expect(74, &["SHA-256"]);
}
