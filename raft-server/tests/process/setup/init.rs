//! `init`, and `check` of what it has written.

use std::os::unix::fs::PermissionsExt;

use super::directory::Directory;
use crate::process::program::{Finished, finish, shell};

/// Scripts read the table of `status`, which therefore has no line and no column about certificates.
#[test]
fn nodes_of_init_make_a_cluster_whose_status_shows_the_days_left() {
    let mut directory = Directory::init("--nodes 127.0.0.1,127.0.0.2 --valid-for 252h");
    directory.succeed("cert renew node-2/node.pem --valid-for 492h");
    (1..=2).for_each(|node| directory.start(node));
    directory.succeed("put greeting hello --timeout 20");
    let Finished { stdout: table, stderr: note, .. } = directory.run("status");
    assert_eq!(table.lines().count(), 3, "{table}");
    let others: Vec<_> = note.lines().filter(|line| !line.starts_with("store of node ")).collect();
    assert_eq!(others, ["certificates expire in 10 days (node 1), 20 days (node 2)"]);
    assert_eq!(note.lines().count(), 3, "{note}");
    assert_eq!(directory.json("status")[1]["certificate_days_left"], 20);
}

#[test]
fn init_keeps_keys_private_and_overwrites_nothing() {
    let directory = Directory::init("--nodes a.example,fd00::2,10.0.0.3");
    let mode = |name| directory.path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(["authority/ca.key", "node-3/node.key", "admin/client.key"].map(mode), [0o600; 3]);
    assert_eq!(mode("node-1/install.sh") & 0o700, 0o700);
    assert_eq!(directory.json("cert show node-2/node.pem")[0]["hosts"][0], "fd00::2");
    let key = directory.read("authority/ca.key");
    directory.fail("init --nodes a --out authority", "is no empty directory");
    directory.fail("cert ca", "authority/ca.key exists already");
    assert_eq!(directory.read("authority/ca.key"), key);
    directory.fail("init", "--nodes");
}

#[test]
fn further_node_joins_with_the_command_that_init_prints() {
    let mut directory = Directory::init("--nodes 127.0.0.1 --client-authority");
    let steps = directory.succeed("init --add 2=127.0.0.2 --like node-1");
    assert!(steps.contains("sudo node-2/install.sh\n"), "{steps}");
    for file in ["ca.pem", "client-ca.pem", "revoked.pem", "install.sh", "raft-server.service"] {
        let [first, second] = [1, 2].map(|node| directory.read(&format!("node-{node}/{file}")));
        assert_eq!(first, second, "{file}");
    }
    directory.start(1);
    directory.serve(2, "");
    directory.succeed("put greeting hello --timeout 20");
    directory.until_logged(2, "started");
    let add = steps.lines().find_map(|line| line.trim().strip_prefix("raft-server ")).unwrap();
    directory.succeed(add);
    assert_eq!(directory.succeed("members list").matches("127.0.0.2:").count(), 2);
}

#[test]
fn further_node_overwrites_nothing_and_needs_the_authority_of_the_nodes() {
    let directory = Directory::init("--nodes a,b --client-authority");
    directory.succeed("init --add 3=c --like node-1/node.toml");
    let key = directory.read("node-3/node.key");
    for (flags, reason) in [
        ("--add 3=d --like node-1", "is no empty directory"),
        ("--add 2=d --like node-1", "has the member 2="),
        ("--add 4=b --like node-1", "has the member 2="),
        ("--add 4=d --like node-1 --authority client-authority", "lacks this authority"),
        ("--add 4=d --like node-1 --peer-port 1", "cannot be used with"),
        ("--add 4=d", "--like"),
        ("--add 0=d --like node-1", "write ID=HOST"),
    ] {
        directory.fail(&format!("init {flags}"), reason);
    }
    assert_eq!(directory.read("node-3/node.key"), key);
    assert!(!directory.path("node-4").exists());
}

#[test]
fn init_can_be_repeated_after_a_failed_write() {
    let directory = Directory::init("--nodes a");
    // The certificates fit into this limit, and the script does not.
    let limited = "trap '' XFSZ; ulimit -f 4; exec \"$0\" init --nodes a --out again/cluster";
    let output = finish(shell(limited).current_dir(directory.path("")));
    assert!(output.stderr.contains("cannot write"), "{output:?}");
    assert!(!directory.path("again").exists());
    directory.succeed("init --nodes a --out again/cluster");
}

#[test]
fn advice_about_a_missing_host_keeps_the_other_hosts() {
    let directory = Directory::init("--nodes a.example");
    let text = directory.run("check node-1 --etcd-url https://b.example:1").stderr;
    assert!(text.contains("--host a.example,b.example`"), "{text}");
}

#[test]
fn check_finds_what_differs_between_the_files_of_nodes() {
    let directory = Directory::init("--nodes a.example,fd00::2,10.0.0.3");
    let Finished { code, stderr: text, .. } = directory.run("check .");
    let findings = text.lines().filter(|line| !line.starts_with("note: "));
    assert_eq!((code, findings.count()), (Some(0), 1), "{text}");
    assert!(text.contains("3 nodes and 1 client"), "{text}");
    directory.succeed("init --nodes a,b --out other");
    directory.fail("check node-1 other/node-2", "cluster_id is");
    directory.fail("check node-1 other/admin", "of another cluster");
    let original = directory.read("node-2/node.toml");
    let own = "node_id = 2\n";
    for (from, to, code, finding) in [
        (own, "node_id = 3\n", 78, "both have node_id 3"),
        ("10.0.0.3:", "10.0.0.4:", 78, "members is"),
        (own, "node_id = 2\nlease = true\n", 78, "lease is false"),
        (
            own,
            "node_id = 2\nroles = [{clients = ['a'], administer = true}]\n",
            78,
            "lets a administer",
        ),
        (
            "\"ca.pem",
            "\"../other/authority/ca.pem",
            78,
            "node-1/node.toml is refused by ./node-2/node.toml",
        ),
        (
            own,
            "node_id = 2\ntls_client_ca = '../other/authority/ca.pem'\n",
            78,
            "admin/client.toml is refused",
        ),
        (own, "node_id = 2\nelection_timeout = '9s'\n", 0, "but 9s in ./node-2/node.toml"),
        ("tls_crl", "# tls_crl", 0, "different revocation lists"),
        (own, "node_id = 2\netcd_url = 'https://b.example:1'\n", 0, "does not name b.example"),
    ] {
        directory.write("node-2/node.toml", &original.replace(from, to));
        directory
            .run("check node-1 ./node-2 node-3/node.toml admin")
            .expect_error(code, &[finding]);
    }
}
