//! No command loses a revocation.

use super::directory::Directory;
use crate::process::poll::until_true;

/// The certificates that all lists of a file revoke.
fn revoked(directory: &Directory, file: &str) -> usize {
    let lists = directory.json(&format!("cert show {file}"));
    lists.as_array().unwrap().iter().map(|list| list["revoked"].as_array().unwrap().len()).sum()
}

#[test]
fn every_list_in_the_directory_has_the_revocations_of_both_authorities() {
    let directory = Directory::init("--nodes a,b --client-authority");
    directory.succeed("cert revoke --client admin --authority client-authority");
    assert!(directory.succeed("cert revoke --node 2").contains("when authority/revoked.pem is"));
    for holder in ["authority", "client-authority", "node-1", "admin"] {
        assert_eq!(revoked(&directory, &format!("{holder}/revoked.pem")), 2, "{holder}");
    }
}

#[test]
fn stale_list_is_reported_and_not_copied() {
    let directory = Directory::init("--nodes a,b");
    let empty = directory.read("admin/revoked.pem");
    directory.succeed("cert revoke --node 2");
    for holder in ["node-1", "admin"] {
        directory.write(&format!("{holder}/revoked.pem"), &empty);
        directory.fail("check node-1 admin", &format!("{holder}/revoked.pem is stale"));
    }
    directory.succeed("cert client web --like admin/client.toml");
    assert_eq!(revoked(&directory, "client-web/revoked.pem"), 1);
}

#[test]
fn running_node_warns_when_a_list_goes_back_or_is_gone() {
    let mut directory = Directory::init("--nodes 127.0.0.1 --client-authority");
    let first = directory.read("node-1/revoked.pem");
    directory.succeed("cert node 2");
    directory.succeed("cert revoke --node 2");
    directory.write("node-1/revoked.pem", &directory.read("authority/revoked.pem"));
    directory.start(1);
    directory.succeed("put a 1 --timeout 20");
    let of_nodes = first.split_inclusive("-----END X509 CRL-----\n").next().unwrap();
    directory.write("node-1/revoked.pem", of_nodes);
    directory.until_logged(1, "went back from number 2 to 1");
    directory.until_logged(1, "is gone, so that revoked");
}

#[test]
fn missing_list_is_no_empty_list() {
    let directory = Directory::init("--nodes a");
    directory.succeed("cert ca --out next");
    std::fs::remove_file(directory.path("authority/revoked.pem")).unwrap();
    for line in [
        "revoke --node 1",
        "renew node-1/node.pem",
        "renew node-1/node.pem --authority next --issued-by authority",
    ] {
        directory.fail(&format!("cert {line}"), "authority/revoked.pem is missing");
    }
}

#[test]
fn key_that_the_next_authority_has_revoked_is_not_renewed_from_an_earlier_certificate() {
    let directory = Directory::init("--nodes a");
    let holder = directory.json("cert show admin/client.pem")[0]["holder"].to_string();
    directory
        .succeed(&format!("cert ca --out next --cluster-id {}", holder.split('/').nth(2).unwrap()));
    directory.write("old.pem", &directory.read("admin/client.pem"));
    directory.succeed("cert renew admin/client.pem --authority next --issued-by authority");
    let revoke = "cert revoke --client admin --authority next";
    assert!(directory.run(revoke).stderr.contains("revoke it too, with --authority authority"));
    directory.fail("cert renew old.pem --authority next --issued-by authority", "is revoked");
    directory.fail("cert renew old.pem", "is revoked");
    directory.succeed("cert revoke --client admin");
    assert_eq!(directory.run(revoke).stderr, "");
}

#[test]
fn empty_copy_does_not_hold_up_a_revocation() {
    let directory = Directory::init("--nodes a");
    directory.write("authority/issued/00.pem", "");
    directory.succeed("cert revoke --node 1");
}

/// The two files are copied one by one, and either may be forgotten.
#[test]
fn list_of_either_port_applies_at_both() {
    const OWN: &str = "--etcd-tls-certificate node-1/node.pem --etcd-tls-key node-1/node.key --etcd-tls-ca node-1/ca.pem";
    for (flags, updated) in [("", "node-1/revoked.pem"), ("--etcd-tls-crl etcd.pem", "etcd.pem")] {
        let mut directory = Directory::init("--nodes 127.0.0.1");
        let empty = directory.read("node-1/revoked.pem");
        directory.succeed("cert client web --like admin/client.toml");
        directory.succeed("cert revoke --client web");
        for list in ["node-1/revoked.pem", "etcd.pem", "client-web/revoked.pem"] {
            directory.write(list, &empty);
        }
        directory.serve(1, &format!("--bootstrap {OWN} {flags}"));
        let put = "put a 1 --client client-web/client.toml --timeout 20";
        directory.succeed(put);
        let is_served = |stem| directory.metrics_for(stem).contains("raft_tls_");
        assert!(is_served("client-web/client"));

        directory.write(updated, &directory.read("authority/revoked.pem"));
        let log = || directory.read("node-1.log");
        until_true(|| !is_served("client-web/client"), log);
        until_true(|| directory.run(put).printed().contains("is revoked"), log);
        assert!(is_served("admin/client"));
    }
}
