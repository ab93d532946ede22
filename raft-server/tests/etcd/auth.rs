//! Users and tokens.

use serde_json::{Value, json};

use super::nodes::{Nodes, bytes};
use crate::process::keys::put_of;
use crate::process::poll::until_true;

/// `root`, and `test`, which may use the keys `app/`. The client certificate gets that name.
pub(super) fn enable(nodes: &Nodes) -> [String; 2] {
    nodes.cluster.certify_client("client", "test");
    enable_with(|path, body| drop(nodes.ok(1, path, body)));
    ["root", "test"].map(|user| nodes.log_in(user))
}

/// The same without the logins, with a function that makes a call.
pub(super) fn enable_with(call: impl Fn(&str, &Value)) {
    let perm = json!({ "permType": "READWRITE", "key": bytes("app/"), "range_end": bytes("app0") });
    call("auth/role/add", &json!({ "name": "app" }));
    call("auth/role/grant", &json!({ "name": "app", "perm": perm }));
    for (user, role) in [("root", "root"), ("test", "app")] {
        call("auth/user/add", &json!({ "name": user, "password": user }));
        call("auth/user/grant", &json!({ "user": user, "role": role }));
    }
    call("auth/enable", &json!({}));
}

#[test]
fn token_works_at_every_member_until_its_user_loses_the_right_or_the_password() {
    let nodes = Nodes::started(3);
    let [root, test] = enable(&nodes);
    let read =
        |token, key| nodes.call(2, token, "kv/range", &json!({ "key": bytes(key) })).whole().0;
    assert_eq!(
        [read(&test, "app/a"), read(&test, "b"), read(&root, "b"), read("", "b"), read("x", "b")],
        [200, 403, 200, 400, 401]
    );
    let status = |token| nodes.call(2, token, "auth/status", &json!({})).whole();
    assert_eq!((&status("").1["enabled"], status("x").0), (&json!(true), 401));
    assert_eq!(
        nodes.post(2, "auth/authenticate", &json!({ "name": "test", "password": "root" })).0,
        400
    );
    let range = json!({ "success": [{ "request_range": { "key": bytes("b") } }] });
    assert_eq!(nodes.call(2, &test, "kv/txn", &range).whole().0, 403);
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    let other = json!({ "create_request": { "key": bytes("b") } });
    assert_eq!(nodes.call(3, &test, "watch", &other).whole().1["result"]["cancel_reason"], reason);
    let mut watch =
        nodes.call(3, &test, "watch", &json!({ "create_request": { "key": bytes("app/a") } }));
    assert_eq!((watch.status(), watch.next()["result"]["canceled"].is_null()), (200, true));
    let as_root = |path, body| nodes.ok_as(1, &root, path, &body);
    as_root("auth/user/revoke", json!({ "name": "test", "role": "app" }));
    as_root("kv/put", json!({ "key": bytes("app/a") }));
    assert_eq!(watch.next()["result"]["cancel_reason"], reason);
    assert_eq!(read(&test, "app/a"), 403);
    as_root("auth/user/changepw", json!({ "name": "test", "password": "new" }));
    assert_eq!(read(&test, "app/a"), 401);
}

/// Another issuer of tokens can read the revision only before.
#[test]
fn enabling_keeps_the_auth_revision_and_cancels_the_watches_without_a_user() {
    let nodes = Nodes::started(1);
    let revision = || nodes.ok(1, "auth/status", &json!({}))["authRevision"].clone();
    let keeps_revision = |path: &str, body: Value| {
        let before = revision();
        nodes.ok(1, path, &body);
        revision() == before
    };
    // The members have agreed on the rules once this counts as no change.
    until_true(|| keeps_revision("auth/disable", json!({})), || nodes.cluster.log(1));
    for name in ["root", "guest"] {
        assert!(!keeps_revision("auth/user/add", json!({ "name": name, "password": name })));
    }
    nodes.ok(1, "auth/user/grant", &json!({ "user": "root", "role": "root" }));
    let mut watch = nodes.watch(1, &json!({ "key": bytes("a") }));
    nodes.put(1, "a", "");
    assert!(watch.next()["result"]["events"].is_array());
    assert!(keeps_revision("auth/enable", json!({})));
    nodes.ok_as(1, &nodes.log_in("root"), "kv/put", &json!({ "key": bytes("a") }));
    assert_eq!(watch.next()["result"]["canceled"], true);

    let guest = nodes.log_in("guest");
    nodes.ok_as(1, &guest, "lease/grant", &json!({ "ID": 7, "TTL": 600 }));
    let renewed = nodes.ok_as(1, &guest, "lease/keepalive", &json!({ "ID": 7 }));
    assert_eq!(renewed["result"]["TTL"], "600");
}

#[test]
fn emptied_password_locks_the_account_and_user_without_a_password_never_gets_one() {
    let nodes = Nodes::started(2);
    let [root, test] = enable(&nodes);
    let as_root = |node, path, body| nodes.ok_as(node, &root, path, &body);
    let set = |name, password| {
        as_root(2, "auth/user/changepw", json!({ "name": name, "password": password }));
    };
    let refusal = |name, password| {
        let login = json!({ "name": name, "password": password });
        nodes.post(1, "auth/authenticate", &login).1["message"].as_str().map(str::to_owned)
    };
    let failed = Some("etcdserver: authentication failed, invalid user ID or password".to_owned());
    set("test", "");
    for password in ["", "test", "!"] {
        assert_eq!(refusal("test", password), failed, "{password:?}");
    }
    assert_eq!(nodes.call(2, &test, "kv/range", &json!({ "key": bytes("app/a") })).whole().0, 401);
    set("test", "again");
    assert_eq!(refusal("test", "again"), None);

    as_root(1, "auth/user/add", json!({ "name": "web", "options": { "no_password": true } }));
    for password in ["word", "", "word"] {
        set("web", password);
        assert!(refusal("web", password).unwrap().contains("no password user"), "{password:?}");
    }
}

#[test]
fn password_that_release_0_1_2_has_emptied_admits_nobody_unlike_one_that_was_added_empty() {
    // In base64, the hash of the empty password as that release stores it.
    const EMPTIED: &str =
        "JDJhJDA0JGFiY2RlZmdoaWprbG1ub3BxcnN0dXVieUNHM3pZMUdJWE15eGZpdm0uQ2xEaUluSHp4amlx";
    let nodes = Nodes::started(1);
    nodes.ok(1, "auth/user/add", &json!({ "name": "emptied", "hashedPassword": EMPTIED }));
    nodes.ok(1, "auth/user/add", &json!({ "name": "open", "password": "" }));
    enable(&nodes);
    let login = |(name, password)| {
        nodes.post(1, "auth/authenticate", &json!({ "name": name, "password": password })).0
    };
    assert_eq!([("emptied", ""), ("emptied", "\0\0"), ("open", "")].map(login), [400, 400, 200]);
}

#[test]
fn signed_token_outlasts_a_restart_but_not_the_password() {
    let mut nodes =
        Nodes::started_with(2, "auth_token = 'jwt,sign-method=ES256,priv-key=node-1.key'\n");
    let [root, test] = enable(&nodes);
    nodes.cluster.kill(2);
    nodes.start_until_open(2);
    let read =
        |token, key| nodes.call(2, token, "kv/range", &json!({ "key": bytes(key) })).whole().0;
    until_true(|| read(&root, "b") != 503, || nodes.cluster.log(2));
    assert_eq!(
        [read(&test, "app/a"), read(&test, "b"), read(&test[1..], "app/a")],
        [200, 403, 401]
    );
    let change = json!({ "name": "test", "password": "new" });
    nodes.ok_as(1, &root, "auth/user/changepw", &change);
    assert_eq!([read(&test, "app/a"), read(&root, "app/a")], [401, 200]);
}

/// Otherwise the other port would be a way around them.
#[test]
fn certificate_on_the_client_port_has_the_rights_of_its_user() {
    let nodes = Nodes::started(1);
    let [root, _] = enable(&nodes);
    nodes.cluster.call(async |client| {
        let put = |key: &'static str| client.put(put_of(key, "v"));
        put("app/a").await.unwrap();
        assert!(put("b").await.unwrap_err().to_string().contains("permission denied"));
        assert!(client.get("b".into()).await.is_err());
        nodes.ok_as(1, &root, "auth/user/delete", &json!({ "name": "test" }));
        assert!(client.get("app/a".into()).await.is_err());
    });
}

#[test]
fn every_member_logs_changes_of_access_without_secrets() {
    let nodes = Nodes::started(3);
    let [root, test] = enable(&nodes);
    let password = json!({ "name": "test", "password": "new-secret" });
    assert_eq!(nodes.call(1, &test, "auth/disable", &json!({})).whole().0, 403);
    nodes.ok_as(1, &root, "auth/user/changepw", &password);
    nodes.ok_as(1, &root, "auth/disable", &json!({}));
    for node in nodes.cluster.ids() {
        for change in [
            r#"add user "test""#,
            r#"grant READWRITE on a range of keys to role "app""#,
            r#"change the password of user "test" by="root""#,
            r#"disable authentication by="root""#,
        ] {
            nodes.cluster.until_logged(node, &format!("access changed: {change}"));
        }
        let log = nodes.cluster.log(node);
        assert!(
            !["new-secret", "$2a$", "app0", root.as_str()].iter().any(|it| log.contains(it)),
            "{log}"
        );
    }
    for end in ["failed: etcdserver: permission denied", "succeeded from=127."] {
        nodes.cluster.until_logged(1, &format!("request to disable authentication has {end}"));
    }
}

#[test]
fn failed_logins_are_logged_at_both_ports_within_a_limit() {
    let nodes = Nodes::started(1);
    nodes.enable_with_root(&json!({ "name": "root", "password": "root" }));
    let read = json!({ "key": bytes("a") });
    assert!(nodes.cluster.call(async |client| client.get("a".into()).await.is_err()));
    nodes.cluster.until_logged(1, "failed login: no user has the name in the certificate");
    for _ in 0..100 {
        assert_eq!(nodes.call(1, "wrong-token", "kv/range", &read).whole().0, 401);
    }
    nodes.post(1, "auth/authenticate", &json!({ "name": "root", "password": "wrong-secret" }));
    nodes.cluster.until_logged(1, r#"failed login of user "root""#);
    let log = nodes.cluster.log(1);
    assert!((1..50).contains(&log.matches("failed login: etcdserver").count()), "{log}");
    assert!(!log.contains("wrong-token") && !log.contains("wrong-secret"), "{log}");
    assert!(nodes.get(1, "/metrics").text().contains("\nraft_failed_logins_total 1\n"));
}
