//! The rights of the certificates that `init` and `cert` issue.

use super::directory::Directory;
use crate::process::poll::until_contains;

#[test]
fn without_roles_an_application_reads_and_writes_and_does_not_administer() {
    let mut directory = Directory::init("--nodes 127.0.0.1");
    for files in ["--config node-1/node.toml", "."] {
        let checked = directory.run(&format!("check {files}"));
        checked.expect_error(0, &["only `admin` and the current members may administer"]);
    }
    directory.start(1);
    for name in ["web", "dev"] {
        directory.succeed(&format!("cert client {name} --like admin/client.toml"));
        let client = format!("--client client-{name}/client.toml --timeout 20");
        for line in ["put a 1", "get a", "del a", "status"] {
            directory.succeed(&format!("{line} {client}"));
        }
        for line in [
            "snapshot save a.snapshot",
            "members update 1 --priority 7",
            "compact 1",
            "log-level debug",
        ] {
            directory.fail(&format!("{line} {client}"), "only `admin` and the members have it");
        }
    }
    directory.succeed("snapshot save admin.snapshot");
    directory.succeed("snapshot save node.snapshot --cert node-1/node.pem --key node-1/node.key");

    let post =
        |stem, path: &str, body| directory.at_etcd_port(stem, &format!("POST /v3/{path}"), body);
    until_contains(|| post("client-web/client", "kv/put", r#"{"key":"YQ=="}"#), " 200 ");
    for (path, body) in [
        ("auth/role/add", r#"{"name":"root"}"#),
        ("kv/compaction", r#"{"revision":2}"#),
        ("maintenance/defragment", "{}"),
    ] {
        let refused = post("client-web/client", path, body);
        assert!(refused.contains("permission denied"), "{refused}");
        let served = post("admin/client", path, body);
        assert!(served.contains(" 200 "), "{served}");
    }
    let refused = post("client-web/client", "maintenance/snapshot", "{}");
    assert!(refused.contains("permission denied"), "{refused}");
}

#[test]
fn certificate_of_a_node_that_is_no_member_does_not_open_the_etcd_port() {
    for flags in ["", "--client-identity common-name"] {
        let mut directory = Directory::init("--nodes 127.0.0.1");
        directory.succeed("cert node 2");
        directory.serve(1, &format!("--bootstrap {flags}"));
        directory.succeed("put a 1 --timeout 20");
        assert!(directory.metrics_for("node-1/node").contains("raft_tls_"));
        assert_eq!(directory.metrics_for("node-2/node"), "");
        directory.until_logged(1, "node 2 is not a member");
    }
}
