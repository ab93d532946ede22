//! `raft-server import --follow`, with another cluster of this program as the source.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::migration::save;
use super::nodes::{Nodes, PLAIN, bytes};
use crate::process::keys::put_of;
use crate::process::poll::{until_blocking, until_true};
use crate::process::program::{Running, copy_directory};

struct Move {
    source: Nodes,
    target: Nodes,
}

impl Move {
    /// Starts a node that follows, from a snapshot of the source.
    fn of(source: Nodes) -> Self {
        Self::with_settings(source, "")
    }

    fn with_settings(source: Nodes, settings: &str) -> Self {
        let mut target = Nodes::new(1, &format!("{PLAIN}{settings}"));
        let file = source.cluster.path("etcd.db");
        std::fs::write(&file, save(&source, "")).unwrap();
        let config = target.cluster.config(1);
        let arguments = format!("import {} --follow --config {}", file.display(), config.display());
        target.cluster.run_beside(&arguments).finish().success();
        target.start(1);
        Self { source, target }
    }

    fn start(&self, flags: &str) -> Running {
        let (from, to) = (self.source.address(1), self.target.address(1));
        let arguments = format!("import --from http://{from} --to http://{to} {flags}");
        let mut command = self.target.cluster.command(&[]);
        command.env("XDG_STATE_HOME", self.target.cluster.path("state"));
        Running::start(command.args(arguments.split(' ')))
    }

    #[track_caller]
    fn run(&self, flags: &str, code: i32, text: &str) {
        self.start(flags).finish().expect(code, &[text]);
    }

    fn until_target(&self, path: &str, body: &Value, holds: impl Fn(&Value) -> bool) {
        let response = || self.target.post(1, path, body).1;
        until_true(|| holds(&response()), || format!("{path}: {}", response()));
    }
}

fn put(nodes: &Nodes, key: &str, value: &str) -> Value {
    nodes.put(1, key, value)["header"]["revision"].clone()
}

/// Gives a timer of the nodes the time to fire, where it must not.
fn until_after(time: Duration) {
    let began = Instant::now();
    until_true(|| began.elapsed() > time, String::new);
}

fn all_keys() -> Value {
    json!({ "key": bytes("\0"), "range_end": bytes("\0") })
}

fn lease_ids(list: &Value) -> Vec<&str> {
    let leases = list["leases"].as_array().into_iter().flatten();
    let mut ids: Vec<_> = leases.map(|lease| lease["ID"].as_str().unwrap()).collect();
    ids.sort_unstable();
    ids
}

#[test]
fn new_cluster_has_the_revisions_leases_and_compactions_of_its_source_and_then_takes_writes() {
    let source = Nodes::started(1);
    source.grant(1, 1);
    source.ok(1, "kv/put", &json!({ "key": bytes("ends"), "lease": 1 }));
    let moving = Move::of(source);
    let Move { source, target } = &moving;
    let refusal = target.post(1, "kv/put", &json!({ "key": bytes("a") })).1.to_string();
    assert!(refusal.contains("follows another one"), "{refusal}");
    let refusal = target.cluster.call(async |client| client.put(put_of("a", "v")).await);
    assert!(refusal.unwrap_err().to_string().contains("follows another one"));

    let follower = moving.start("--follow");
    // Lease 3 has no keys, and the value needs several parts.
    for id in [2, 3] {
        source.grant(1, id);
    }
    source.ok(1, "kv/put", &json!({ "key": bytes("stays"), "lease": 2 }));
    put(source, "large", &"v".repeat(1 << 20));
    let op = |key: u32| json!({ "request_put": { "key": bytes(&format!("k{key}")) } });
    source.ok(1, "kv/txn", &json!({ "success": (0..100).map(op).collect::<Vec<_>>() }));
    source.ok(1, "kv/deleterange", &json!({ "key": bytes("k1"), "range_end": bytes("k3") }));
    source.ok(1, "lease/revoke", &json!({ "ID": 1 }));
    follower.until_printed("revision 7 of 7: 0 revisions and 0 s behind");
    source.ok(1, "kv/compaction", &json!({ "revision": 4 }));
    let at = |revision: u64| json!({ "key": bytes("a"), "revision": revision });
    moving.until_target("kv/range", &at(3), |it| it.to_string().contains("compacted"));
    moving.until_target("lease/leases", &json!({}), |it| lease_ids(it) == ["2", "3"]);
    target.ok(1, "kv/range", &at(4));

    put(source, "last", "1");
    moving.run("--finish", 0, "at revision 8 with 81 keys, 2 leases");
    follower.finish().success();
    assert_eq!(
        source.post(1, "kv/put", &json!({ "key": bytes("a") })).1["error"],
        "etcdserver: corrupt cluster"
    );
    let mut watch = target.watch(1, &json!({ "key": bytes("last"), "start_revision": 8 }));
    assert_eq!(watch.next()["result"]["events"][0]["kv"]["mod_revision"], "8");
    assert_eq!(put(target, "last", "2"), "9");
    assert_eq!(watch.next()["result"]["events"][0]["kv"]["version"], "2");
    target.ok(1, "lease/revoke", &json!({ "ID": 2 }));
    assert_eq!(target.ok(1, "kv/range", &all_keys())["count"], "80");
    moving.run("--follow", 1, "follows no other one");
}

#[test]
fn status_names_the_side_that_refuses_writes() {
    let moving = Move::of(Nodes::started(1));
    let Move { source, target } = &moving;
    let until_problem = |nodes: &Nodes, holds: fn(&str) -> bool| {
        let problem = || nodes.cluster.run(&["status", "-o", "json"]).stdout;
        until_true(|| holds(&problem()), problem);
    };
    until_problem(target, |it| it.contains("follows another one"));
    moving.run("--finish", 0, "at revision");
    until_problem(source, |it| it.contains("CORRUPT refuses writes"));
    until_problem(target, |it| it.contains("leader") && !it.contains("follows another one"));
}

#[test]
fn cut_over_keeps_every_write_of_a_client_that_goes_on_and_leases_expire_only_after_it() {
    let moving = Move::of(Nodes::started(1));
    let Move { source, target } = &moving;
    source.ok(1, "lease/grant", &json!({ "ID": 1, "TTL": 3 }));
    let renew = || source.call(1, "", "lease/keepalive", &json!({ "ID": 1 })).whole();
    let while_running = |work: &(dyn Fn() + Sync), command: &dyn Fn()| {
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                until_blocking(
                    || {
                        work();
                        has_ended.load(Ordering::Relaxed).then_some(())
                    },
                    String::new,
                )
            });
            command();
            has_ended.store(true, Ordering::Relaxed);
        });
    };
    let compare = || {
        moving.run("--compare", 0, "1 leases");
        until_after(Duration::from_secs(1));
    };
    while_running(&|| drop(renew()), &compare);
    assert_eq!(target.ok(1, "lease/timetolive", &json!({ "ID": 1 }))["TTL"], "3");
    assert_eq!(target.post(1, "kv/put", &json!({ "key": bytes("a") })).0, 400);
    let write = || source.post(1, "kv/put", &json!({ "key": bytes("a") }));
    assert_eq!(write().0, 200);
    let finish = || moving.run("--finish", 0, "1 keys, 1 leases");
    while_running(&|| drop((renew(), write())), &finish);
    assert_eq!(write().1["error"], "etcdserver: corrupt cluster");
    assert_eq!(
        target.ok(1, "kv/range", &all_keys())["kvs"],
        source.ok(1, "kv/range", &all_keys())["kvs"]
    );
    moving.until_target("lease/leases", &json!({}), |it| lease_ids(it).is_empty());
}

#[test]
fn automatic_compaction_begins_with_the_cut_over() {
    let source = Nodes::started(1);
    let first = put(&source, "a", "1");
    put(&source, "a", "2");
    let moving = Move::with_settings(source, "auto_compaction_retention = '100ms'\n");
    until_after(Duration::from_secs(1));
    moving.run("--finish", 0, "at revision 3");
    let read = json!({ "key": bytes("a"), "revision": first });
    moving.until_target("kv/range", &read, |it| it.to_string().contains("compacted"));
    let log = moving.target.cluster.log(1);
    assert!(!log.contains("follows another one"), "{log}");
}

/// A command that fails clears its alarm. With the same one, both sides would take writes after another has finished.
#[test]
fn each_command_has_a_fence_of_its_own() {
    let first = Move::of(Nodes::started(1));
    first.run("--finish", 0, "the cut-over is finished");
    let second = Move::of(first.source);
    second.run("--finish --fence", 0, "the cut-over is finished");
    let listed = second.source.ok(1, "maintenance/alarm", &json!({}));
    assert_eq!(listed["alarms"].as_array().map(Vec::len), Some(2), "{listed}");
}

#[test]
fn password_that_has_changed_since_the_snapshot_is_carried() {
    let source = Nodes::started(1);
    source.ok(1, "auth/user/add", &json!({ "name": "root", "password": "old" }));
    source.ok(1, "auth/user/grant", &json!({ "user": "root", "role": "root" }));
    let moving = Move::of(source);
    let Move { source, target } = &moving;
    source.ok(1, "auth/enable", &json!({}));
    moving.run("--compare", 1, "with --from-user and --from-password-file");
    let log_in = |nodes: &Nodes, password| {
        nodes.post(1, "auth/authenticate", &json!({ "name": "root", "password": password }))
    };
    let flags = |password: &str| {
        let file = source.cluster.path("password");
        std::fs::write(&file, format!("{password}\n")).unwrap();
        let old = source.cluster.path("old");
        std::fs::write(&old, "old").unwrap();
        let (file, old) = (file.display(), old.display());
        format!(
            "--from-user root --from-password-file {file} --to-user root --to-password-file {old}"
        )
    };
    let token = log_in(source, "old").1["token"].as_str().unwrap().to_owned();
    let as_root = |path, body| source.ok_as(1, &token, path, &body);
    as_root("auth/user/add", json!({ "name": "web", "password": "old" }));
    moving.run(&format!("--compare {}", flags("wrong")), 1, "authentication failed");
    moving.run(&format!("--compare {}", flags("old")), 0, "2 users");
    as_root("auth/user/changepw", json!({ "name": "web", "password": "new" }));
    moving.run(&format!("--finish {}", flags("old")), 0, "2 users");
    let web = |password| {
        target.post(1, "auth/authenticate", &json!({ "name": "web", "password": password })).0
    };
    assert_eq!([web("old"), web("new")], [400, 200]);
}

/// The open watch of the command goes on delivering, with or without a login.
#[test]
fn new_cluster_is_closed_before_it_gets_a_write_that_the_source_protects() {
    for password in [Some("root"), Some("wrong"), None] {
        let moving = Move::of(Nodes::started(1));
        let Move { source, target } = &moving;
        let path = source.cluster.path("password");
        std::fs::write(&path, password.unwrap_or_default()).unwrap();
        let file = path.display();
        let login = format!(
            "--from-user root --from-password-file {file} --to-user root --to-password-file {file}"
        );
        let flags =
            if password.is_some() { format!("--follow {login}") } else { "--follow".to_owned() };
        let follower = moving.start(&flags);
        put(source, "public", "1");
        follower.until_printed("compared up to 2");
        let secret = json!({ "key": bytes("secret") });
        let mut watch = target.watch(1, &secret);

        let root = json!({ "name": "root", "password": "root" });
        source.enable_with_root(&root);
        source.ok_as(1, &source.log_in("root"), "kv/put", &secret);
        if password == Some("root") {
            moving.until_target("auth/authenticate", &root, |it| it["token"].is_string());
            follower.until_printed("revision 3 of 3");
        } else {
            let remedy = password.map_or("name a user with the role root", |_| "password in");
            let kept = target.cluster.path("state").join("raft-server");
            follower.finish().expect(1, &[remedy, &format!("is in {}", kept.display())]);
            std::fs::write(&path, "root").unwrap();
        }
        let refusal = target.post(1, "kv/range", &all_keys()).1.to_string();
        assert!(refusal.contains("user name is empty"), "{refusal}");

        moving.run(&format!("--finish {login}"), 0, "at revision 3 with 2 keys, 0 leases, 1 users");
        assert_eq!(watch.next()["result"]["canceled"], true);
        assert_eq!(target.ok_as(1, &target.log_in("root"), "kv/range", &secret)["count"], "1");
    }
}

/// Follows a source to revision 4. It returns to revision 2, and has so many other writes before it is reached again.
fn follow_restored_source(writes: usize, reason: &str) {
    let mut source = Nodes::started(1);
    let data = source.cluster.data_dir(1);
    let [backup, restored] = ["backup", "restored"].map(|it| source.cluster.path(it));
    put(&source, "a", "1");
    source.cluster.terminate(1);
    copy_directory(&data, &backup);
    source.start(1);
    for _ in 0..writes {
        put(&source, "z", "other");
    }
    source.cluster.terminate(1);
    std::fs::rename(&data, &restored).unwrap();
    std::fs::rename(&backup, &data).unwrap();
    source.start(1);

    let mut moving = Move::of(source);
    let follower = moving.start("--follow");
    for value in ["1", "2"] {
        put(&moving.source, "z", value);
    }
    follower.until_printed("compared up to 4");
    moving.source.cluster.terminate(1);
    std::fs::rename(&data, &backup).unwrap();
    std::fs::rename(&restored, &data).unwrap();
    moving.source.start(1);
    follower.finish().expect(1, &["differ at revision 4", reason]);
}

#[test]
fn source_that_is_restored_to_a_lower_revision_ends_the_command() {
    follow_restored_source(0, "the source is at revision 2");
}

/// Its next event continues the history of the key, as far as the numbers show.
#[test]
fn restored_source_that_has_used_the_revisions_again_ends_the_command() {
    follow_restored_source(3, "first at the key \"z\"");
}

#[test]
fn alarm_other_cluster_and_history_that_is_gone_are_refused_with_the_remedy() {
    let fill = |last: &str| {
        let nodes = Nodes::started(1);
        let op = |key: u32| json!({ "request_put": { "key": bytes(&format!("k{key}")) } });
        nodes.ok(1, "kv/txn", &json!({ "success": (0..100).map(op).collect::<Vec<_>>() }));
        put(&nodes, "z", last);
        nodes
    };
    let mut moving = Move::of(fill("1"));
    moving.run("--compare", 0, "the same 101 keys at revision 3");
    let alarm = |action: &str| json!({ "action": action, "memberID": 1, "alarm": "NOSPACE" });
    moving.target.ok(1, "maintenance/alarm", &alarm("ACTIVATE"));
    moving.run("--finish", 1, "has the alarm NOSPACE of member 1");
    assert!(moving.source.ok(1, "maintenance/alarm", &json!({}))["alarms"].is_null());
    moving.target.ok(1, "maintenance/alarm", &alarm("DEACTIVATE"));
    // It differs only beyond the first page.
    let source = std::mem::replace(&mut moving.source, fill("2"));
    for flags in ["--compare", "--finish"] {
        moving.run(flags, 1, "differ at revision 3, first at the key \"z\"");
    }
    let to = moving.target.address(1);
    let arguments = format!("import --finish --from http://{to} --to http://{to}");
    let itself = source.cluster.run_beside(&arguments).finish();
    itself.expect(1, &["--from names a cluster that follows"]);
    moving.source = source;
    let newest = put(&moving.source, "z", "3");
    moving.source.ok(1, "kv/compaction", &json!({ "revision": newest }));
    moving.run(
        "--follow",
        1,
        "up to revision 4, and the new cluster is at revision 3: begin again",
    );
}
