//! The program under the name `etcd`.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use bench_kit::Process;
use raft_server::loopback_ports::LoopbackPorts;
use raft_transport_quic::tls::issuer::{Template, Usage};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::migration::save;
use super::nodes::{Nodes, bytes, has_started, send_to, try_send_to};
use crate::http_text::{json_call, request};
use crate::process::cluster::capture;
use crate::process::notifications::Notifications;
use crate::process::poll::{ended, until_blocking, until_contains};
use crate::process::program::{BINARY, Finished, finish, program, shell};
use crate::process::tls_files::write_certificate;

/// Members `m0`, `m1` and so on. Dropping this kills them.
pub(crate) struct Members {
    /// They are dropped before their directory.
    running: BTreeMap<usize, Process>,
    directory: TempDir,
    ports: LoopbackPorts,
    /// The scheme of the peer URLs.
    pub(super) peer_scheme: &'static str,
}

impl Members {
    pub(crate) fn new(count: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(BINARY, directory.path().join("etcd")).unwrap();
        let ports = LoopbackPorts::reserve(count, count).unwrap();
        Self { directory, ports, running: BTreeMap::new(), peer_scheme: "http" }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn peer_url(&self, member: usize) -> String {
        format!("{}://{}", self.peer_scheme, self.ports.udp().nth(member).unwrap())
    }

    pub(super) fn address(&self, member: usize) -> SocketAddr {
        self.ports.tcp().nth(member).unwrap()
    }

    pub(crate) fn list(&self, members: &[usize]) -> String {
        members
            .iter()
            .map(|&it| format!("m{it}={}", self.peer_url(it)))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// The flags of a member, but for those of the cluster.
    fn flags(&self, member: usize) -> [(&'static str, String); 7] {
        let url = format!("http://{}", self.address(member));
        [
            ("name", format!("m{member}")),
            ("listen-peer-urls", self.peer_url(member)),
            ("initial-advertise-peer-urls", self.peer_url(member)),
            ("listen-client-urls", url.clone()),
            ("advertise-client-urls", url),
            ("heartbeat-interval", "30".to_owned()),
            ("election-timeout", "300".to_owned()),
        ]
    }

    fn etcd(&self) -> Command {
        let mut command = Command::new(self.path("etcd"));
        command.current_dir(self.directory.path()).env_clear().stdin(Stdio::null());
        command
    }

    /// The command of a member with its flags.
    pub(super) fn command(&self, member: usize) -> Command {
        let mut command = self.etcd();
        command.args(self.flags(member).map(|(flag, value)| format!("--{flag}={value}")));
        command
    }

    pub(super) fn spawn(&mut self, member: usize, command: &mut Command) {
        self.kill(member);
        let process =
            Process::start(command.stderr(capture(&self.path(&format!("m{member}.log")))));
        self.running.insert(member, process.unwrap());
    }

    pub(crate) fn start(&mut self, member: usize, further: &str) {
        self.spawn(member, self.command(member).args(further.split_whitespace()));
    }

    /// Adds a member, and starts it with what `etcdctl member add` prints. Returns its id.
    pub(super) fn join(&mut self, member: usize, at: usize, is_learner: bool) -> Value {
        let request = json!({ "peerURLs": [self.peer_url(member)], "isLearner": is_learner });
        let added = self.ok(at, "", "cluster/member/add", &request);
        let item = |it: &Value| {
            let name =
                if *it == added["member"] { &json!(format!("m{member}")) } else { &it["name"] };
            format!("{}={}", name.as_str().unwrap_or_default(), it["peerURLs"][0].as_str().unwrap())
        };
        let list: Vec<_> = added["members"].as_array().unwrap().iter().map(item).collect();
        self.start(
            member,
            &format!("--initial-cluster {} --initial-cluster-state existing", list.join(",")),
        );
        added["member"]["ID"].clone()
    }

    pub(crate) fn kill(&mut self, member: usize) {
        self.running.remove(&member);
    }

    pub(super) fn unfence(&self, member: usize) -> Finished {
        finish(program(&["unfence", "--data-dir"]).arg(self.path(&format!("m{member}.etcd"))))
    }

    /// Stops a member cleanly.
    pub(super) fn terminate(&mut self, member: usize) {
        let process = self.running.get_mut(&member).unwrap();
        process.signal(Signal::TERM);
        ended(process);
    }

    /// The exit code of a member that ends by itself.
    pub(super) fn ended(&mut self, member: usize) -> Option<i32> {
        ended(self.running.get_mut(&member).unwrap()).code()
    }

    /// The log of a member that refuses to start.
    pub(super) fn refusal(&mut self, member: usize) -> String {
        let code = self.ended(member);
        assert_eq!(code, Some(78), "{}", self.log(member));
        self.log(member)
    }

    pub(crate) fn log(&self, member: usize) -> String {
        fs::read_to_string(self.path(&format!("m{member}.log"))).unwrap()
    }

    pub(crate) fn post(
        &self,
        member: usize,
        token: &str,
        path: &str,
        body: &Value,
    ) -> (u16, Value) {
        let request = json_call(path, token, &body.to_string());
        let send =
            || Some(try_send_to(self.address(member), &request)?.whole()).filter(has_started);
        until_blocking(send, || self.log(member))
    }

    /// Repeats a call until it succeeds.
    pub(crate) fn ok(&self, member: usize, token: &str, path: &str, body: &Value) -> Value {
        let call = || self.post(member, token, path, body);
        let succeeded = || Some(call()).filter(|(status, _)| *status == 200);
        until_blocking(succeeded, || format!("{path}: {}: {}", call().1, self.log(member))).1
    }

    pub(super) fn put(&self, member: usize, value: &str) {
        self.ok(member, "", "kv/put", &json!({ "key": bytes("a"), "value": bytes(value) }));
    }

    #[track_caller]
    pub(super) fn assert_value(&self, member: usize, token: &str, value: &str) {
        let found = self.ok(member, token, "kv/range", &json!({ "key": bytes("a") }));
        assert_eq!(found["kvs"][0]["value"], bytes(value));
    }

    /// Waits until each of these voters lists all of them. The leader learns first that a change is committed.
    pub(super) fn until_voters(&self, voters: &[usize]) {
        voters.iter().for_each(|&at| self.until_listed(at, voters));
    }

    /// Waits until the voters have these names and their URLs, and so have started.
    fn until_listed(&self, at: usize, voters: &[usize]) {
        let listed = || self.ok(at, "", "cluster/member/list", &json!({}))["members"].clone();
        let votes = |it: &Value, member: usize| {
            it["name"] == format!("m{member}")
                && it["peerURLs"] == json!([self.peer_url(member)])
                && it["clientURLs"][0].is_string()
                && it["isLearner"] != true
        };
        let is_complete = |all: &Vec<Value>| {
            all.len() == voters.len()
                && voters.iter().all(|&it| all.iter().any(|one| votes(one, it)))
        };
        until_blocking(
            || listed().as_array().cloned().filter(is_complete),
            || listed().to_string(),
        );
    }
}

/// Scripts find the member to replace by its name.
#[test]
fn founder_that_has_never_started_is_listed_with_its_name() {
    let mut members = Members::new(3);
    let cluster = format!("--initial-cluster={}", members.list(&[0, 1, 2]));
    (0..2).for_each(|member| members.start(member, &cluster));
    members.put(0, "served");
    let listed = members.ok(0, "", "cluster/member/list", &json!({}));
    let mut all = listed["members"].as_array().unwrap().iter();
    assert_eq!(all.find(|it| it["peerURLs"][0] == members.peer_url(2)).unwrap()["name"], "m2");
}

/// A wait for its election timeout would take longer than the patience of this test.
#[test]
fn sole_member_serves_without_an_election_timeout() {
    let mut members = Members::new(1);
    let cluster = format!("--initial-cluster={}", members.list(&[0]));
    members.start(0, &cluster);
    members.put(0, "served");
    members.terminate(0);
    members.start(0, "--heartbeat-interval=5000 --election-timeout=50000");
    members.assert_value(0, "", "served");
}

/// Some authorities issue one usage in each certificate.
#[test]
fn members_dial_with_other_certificates_than_they_serve_with() {
    let mut members = Members::new(2);
    members.peer_scheme = "https";
    let authority = Template::authority("ca").self_signed().unwrap();
    write_certificate(&members.path("ca"), &authority);
    let hosts = Vec::from_iter(members.ports.udp().map(|it| it.ip().to_string()));
    for (name, usage) in [("server", Usage::ServerAuth), ("client", Usage::ClientAuth)] {
        let template = Template::new("peer").names(&[&hosts[0], &hosts[1]]).usages(&[usage]);
        write_certificate(&members.path(name), &template.signed_by(&authority).unwrap());
    }
    let flags = format!(
        "--initial-cluster={} --peer-client-cert-auth --peer-trusted-ca-file=ca.pem --peer-cert-file=server.pem \
         --peer-key-file=server.key --peer-client-cert-file=client.pem",
        members.list(&[0, 1])
    );
    members.start(0, &flags);
    assert!(members.refusal(0).contains("tls_dial_key is not set"), "{}", members.log(0));
    (0..2).for_each(|member| {
        members.start(member, &format!("{flags} --peer-client-key-file=client.key"))
    });
    members.put(0, "served");
    assert!(!members.log(1).contains("restricts its usage"), "{}", members.log(1));
}

#[test]
fn member_with_self_repair_returns_after_a_lost_or_a_damaged_disk_and_begins_no_cluster() {
    let mut members = Members::new(3);
    let start = |members: &mut Members, member, flags: &str| {
        let mut command = members.command(member);
        command
            .args(flags.split_whitespace())
            .arg(format!("--initial-cluster={}", members.list(&[0, 1, 2])));
        members.spawn(member, command.env("RAFT_SERVER_SELF_REPAIR", "true"));
    };
    start(&mut members, 0, "");
    assert!(members.refusal(0).contains("give the peers certificates"), "{}", members.log(0));

    members.peer_scheme = "https";
    let authority = Template::authority("ca").self_signed().unwrap();
    write_certificate(&members.path("ca"), &authority);
    let hosts = Vec::from_iter(members.ports.udp().map(|it| it.ip().to_string()));
    let peer = Template::new("peer").names(&[&hosts[0], &hosts[1], &hosts[2]]);
    write_certificate(&members.path("peer"), &peer.signed_by(&authority).unwrap());
    let flags = "--peer-client-cert-auth --peer-trusted-ca-file=ca.pem --peer-cert-file=peer.pem --peer-key-file=peer.key";
    let data_dir = |members: &Members, member| members.path(&format!("m{member}.etcd"));
    for member in 0..3 {
        start(&mut members, member, flags);
        until_contains(|| members.log(member), "the member waits for its cluster");
        finish(program(&["log", "bootstrap", "--data-dir"]).arg(data_dir(&members, member)))
            .success();
    }
    members.put(0, "kept");
    members.until_voters(&[0, 1, 2]);
    for (member, lost) in [(0, ""), (1, "log"), (2, "IDENTITY")] {
        let note = data_dir(&members, member).join("self-repair/IDENTITY");
        until_blocking(|| note.exists().then_some(()), || members.log(member));
        members.kill(member);
        let lost = data_dir(&members, member).join(lost);
        fs::remove_dir_all(&lost).or_else(|_| fs::remove_file(&lost)).unwrap();
        start(&mut members, member, flags);
        until_contains(|| members.log(member), "ready to serve client requests");
        members.terminate(member);
        start(&mut members, member, flags);
        members.until_voters(&[0, 1, 2]);
        members.assert_value(member, "", "kept");
    }
}

/// Otherwise a rolling restart goes on to the next member, and takes the cluster down.
#[test]
fn member_is_ready_for_systemd_once_it_serves() {
    let mut members = Members::new(2);
    let systemd = Notifications::bind(&members.path("notify"));
    let cluster = format!("--initial-cluster={}", members.list(&[0, 1]));
    let mut command = members.command(0);
    members.spawn(0, command.arg(&cluster).env("NOTIFY_SOCKET", members.path("notify")));
    let alone = systemd.until(|it| it.contains("knows no leader"));
    assert!(!alone.contains("READY") && !alone.contains("EXTEND"), "{alone}");
    assert!(!members.log(0).contains("ready to serve"), "{}", members.log(0));
    members.start(1, &cluster);
    let ready = systemd.until(|it| it.starts_with("READY=1"));
    assert!(!ready.contains("knows no leader"), "{ready}");
}

#[test]
fn one_member_starts_from_variables_with_a_password_and_again_from_a_file() {
    let mut members = Members::new(1);
    let version = finish(members.etcd().arg("-version")).stdout;
    let systemd = Notifications::bind(&members.path("notify"));
    let variable = |(flag, value): (&str, String)| {
        (format!("ETCD_{}", flag.to_uppercase().replace('-', "_")), value)
    };
    let mut command = members.etcd();
    command.envs(members.flags(0).map(variable)).env("ETCD_SNAPSHOT_COUNT", "5");
    members.spawn(0, command.env("NOTIFY_SOCKET", members.path("notify")));
    systemd.until(|it| it.starts_with("READY=1"));
    members.put(0, "1");
    let status = members.ok(0, "", "maintenance/status", &json!({}));
    assert!(
        version.starts_with(&format!("etcd Version: {}\n", status["version"].as_str().unwrap()))
    );
    assert!(version.contains("raft-server"), "{version}");
    let root = json!({ "name": "root", "password": "secret" });
    members.ok(0, "", "auth/user/add", &root);
    members.ok(0, "", "auth/user/grant", &json!({ "user": "root", "role": "root" }));
    members.ok(0, "", "auth/enable", &json!({}));
    let log = members.log(0);
    let notes = log.lines().filter(|line| line.contains("--snapshot-count has no effect"));
    assert_eq!(notes.count(), 1, "{log}");
    assert!(log.contains(r#""client":"off""#), "{log}");

    // The initial flags no longer count, and the file replaces the flags.
    let keys = members.flags(0).map(|(flag, value)| format!("{flag}: {value}\n")).concat();
    let initial = "initial-cluster: other=http://127.0.0.1:1\ninitial-cluster-token: other\n";
    fs::write(members.path("etcd.yml"), keys + initial).unwrap();
    members.spawn(0, members.etcd().args(["--config-file", "etcd.yml", "--data-dir", "elsewhere"]));
    let login = members.ok(0, "", "auth/authenticate", &root);
    assert_eq!(login["header"]["cluster_id"], status["header"]["cluster_id"]);
    members.assert_value(0, login["token"].as_str().unwrap(), "1");
    assert_eq!(members.post(0, "", "kv/range", &json!({ "key": bytes("a") })).0, 400);
}

#[test]
fn three_members_with_plain_peers_replace_one_at_its_address() {
    let mut members = Members::new(3);
    let first = |members: &Members, order: &[usize]| {
        format!("--initial-cluster {} --initial-cluster-token t", members.list(order))
    };
    members.start(0, &first(&members, &[0, 1, 2]));
    members.start(1, &first(&members, &[2, 0, 1]));
    // In etcd the last of the first members may start as one that joins.
    members.start(2, &(first(&members, &[1, 2, 0]) + " --initial-cluster-state existing"));
    members.put(0, "1");
    members.until_voters(&[0, 1, 2]);
    let old = members.ok(2, "", "maintenance/status", &json!({}))["header"]["member_id"].clone();
    members.kill(2);
    fs::rename(members.path("m2.etcd"), members.path("lost")).unwrap();
    // Its supervisor starts it again, with the first flags.
    members.start(2, &first(&members, &[1, 2, 0]));
    assert!(members.refusal(2).contains("has run before"));
    members.ok(0, "", "cluster/member/remove", &json!({ "ID": old }));
    assert_ne!(members.join(2, 1, false), old);
    members.until_voters(&[0, 1, 2]);
    let logs: String = (0..3).map(|member| members.log(member)).collect();
    assert!(!logs.contains("is the name of this node itself"), "{logs}");
    members.kill(0);
    members.assert_value(2, "", "1");
    members.put(2, "2");
    // Its first flags name a member that is gone.
    members.start(0, &format!("--initial-cluster {}", members.list(&[0, 1, 2])));
    members.kill(1);
    members.assert_value(0, "", "2");
}

/// As kubeadm does it.
#[test]
fn cluster_grows_from_one_member_by_a_learner_which_moves_and_exits_when_it_is_removed() {
    let mut members = Members::new(3);
    members.start(0, "");
    members.put(0, "1");
    let id = members.join(1, 0, true);
    members.assert_value(1, "", "1");
    members.ok(0, "", "cluster/member/promote", &json!({ "ID": id }));
    let page = send_to(members.address(0), &request("GET /metrics", &[], "")).text();
    assert!(page.contains("\netcd_server_learner_promote_successes 1\n"), "{page}");
    members.until_voters(&[0, 1]);
    members.ok(
        0,
        "",
        "cluster/member/update",
        &json!({ "ID": id, "peerURLs": [members.peer_url(2)] }),
    );
    members.kill(1);
    members.start(2, "--data-dir m1.etcd --initial-cluster-state existing");
    members.put(2, "2");
    members.until_voters(&[0, 2]);
    until_contains(|| members.log(2), "established TCP streaming connection");
    members.ok(0, "", "cluster/member/remove", &json!({ "ID": id }));
    assert!(ended(members.running.get_mut(&2).unwrap()).success(), "{}", members.log(2));
    assert!(members.log(2).contains("the member has been permanently removed from the cluster"));
}

#[test]
fn majority_begins_a_cluster_and_a_new_token_begins_another() {
    let mut members = Members::new(3);
    let flags = |members: &Members, token| {
        format!("--initial-cluster {} --initial-cluster-token {token}", members.list(&[0, 1, 2]))
    };
    (0..2).for_each(|member| members.start(member, &flags(&members, "old")));
    members.put(0, "old");
    assert!(!members.log(0).contains("the vote of every listed member"), "{}", members.log(0));
    members.start(2, &flags(&members, "old"));
    members.assert_value(2, "", "old");
    for member in 0..2 {
        members.kill(member);
        fs::remove_dir_all(members.path(&format!("m{member}.etcd"))).unwrap();
        members.start(member, &flags(&members, "new"));
    }
    members.put(1, "new");
    until_contains(|| members.log(0), "another history");
    members.assert_value(0, "", "new");
}

/// Its flags list only itself, so it computes another cluster id than the founders had.
#[test]
fn wiped_member_that_begins_alone_yields_to_its_cluster_until_it_is_confirmed() {
    let mut members = Members::new(2);
    let both = format!("--initial-cluster {}", members.list(&[0, 1]));
    (0..2).for_each(|member| members.start(member, &both));
    members.put(0, "first");
    members.assert_value(1, "", "first");
    // The next entry stores the commit index.
    members.put(1, "first");
    (0..2).for_each(|member| members.kill(member));
    fs::remove_dir_all(members.path("m0.etcd")).unwrap();
    members.start(0, "");
    members.put(0, "second");

    members.start(1, &both);
    let log = members.refusal(0);
    let (variable, id) =
        log.split_whitespace().find_map(|word| word.split_once("_HISTORY=")).unwrap();
    // A supervisor restarts it while the other member is down.
    members.kill(1);
    members.start(0, "");
    assert!(members.refusal(0).contains("has yielded to the cluster"), "{}", members.log(0));
    members.start(1, &both);

    members.spawn(0, members.command(0).env(format!("{variable}_HISTORY"), id));
    until_contains(|| members.log(0), "another history");
    members.assert_value(0, "", "second");
    assert!(!members.log(1).contains("permanently removed"));
}

#[test]
fn directory_of_etcd_without_a_log_is_refused_with_the_command_after_which_the_same_flags_start() {
    let source = Nodes::started(1);
    source.put(1, "a", "1");
    let (database, mut members) = (save(&source, ""), Members::new(1));
    let of_etcd = members.path("it's/member");
    ["snap", "wal"].iter().for_each(|name| fs::create_dir_all(of_etcd.join(name)).unwrap());
    fs::write(of_etcd.join("snap/db"), &database).unwrap();
    members.start(0, "--data-dir it's");
    let refusal = members.refusal(0);
    assert_eq!(fs::read_dir(members.path("it's")).unwrap().count(), 1);
    let arguments =
        refusal.lines().find_map(|line| line.strip_prefix("  raft-server ")).expect(&refusal);
    finish(&mut shell(&format!("\"$0\" {arguments}"))).success();
    members.start(0, "--data-dir it's");
    members.assert_value(0, "", "1");
    assert_eq!(fs::read(of_etcd.join("snap.kept-1/db")).unwrap(), database);
}
