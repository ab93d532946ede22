//! Clients with an authority of their own.

use raft_transport_quic::tls::issuer::{Issuer, KeyPair, Template};

use super::directory::Directory;
use crate::process::poll::until_contains;
use crate::process::tls_files::write_certificate;

const UNTRUSTED: &str = "not a trusted authority";

fn status_as(stem: &str) -> String {
    format!("status --cert {stem}.pem --key {stem}.key")
}

/// Replaces the certificate and the key of a node.
fn reissue(directory: &Directory, node: u64, flags: &str) {
    for file in ["node.pem", "node.key"] {
        std::fs::remove_file(directory.path(&format!("node-{node}/{file}"))).unwrap();
    }
    directory.succeed(&format!("cert node {node} --host 127.0.0.{node} {flags}"));
}

#[test]
fn authority_of_clients_makes_no_node_at_any_port() {
    let mut directory = Directory::init("--nodes 127.0.0.1,127.0.0.2 --client-authority");
    reissue(&directory, 2, "--authority client-authority");
    directory.join("node-2/ca.pem", &["authority/ca.pem", "client-authority/ca.pem"]);
    assert!(directory.run("cert client web").stderr.contains("--authority client-authority"));
    (1..=2).for_each(|node| directory.start(node));
    // Each node dials the other: one has refused the certificate, and the other was told so.
    directory.until_logged(1, UNTRUSTED);
    directory.until_logged(2, UNTRUSTED);
    let endpoint = directory.read("admin/client.toml").split('"').nth(1).unwrap().to_owned();
    let at_first = |stem| format!("{} --endpoints {endpoint}", status_as(stem));
    for refused in ["node-2/node", "client-web/client"] {
        directory.fail(&at_first(refused), UNTRUSTED);
        assert_eq!(directory.metrics_for(refused), "", "{refused}");
    }
    for accepted in ["node-1/node", "admin/client"] {
        directory.fail(&at_first(accepted), "no node leads");
        assert!(directory.metrics_for(accepted).contains("raft_tls_"), "{accepted}");
    }
}

#[test]
fn running_node_loads_a_renewal_a_revocation_and_a_further_authority_of_clients() {
    let mut directory = Directory::init("--nodes 127.0.0.1 --client-authority");
    directory.start(1);
    directory.succeed("put a 1 --timeout 20");
    let cluster = directory.json("status")[0]["cluster"].as_str().unwrap().to_owned();
    directory.succeed(&format!("cert ca --out next --cluster-id {cluster} --valid-for 84h"));
    directory.succeed("cert client web --authority next --like admin/client.toml");
    directory.fail("get a --client client-web/client.toml", UNTRUSTED);
    directory.succeed("cert revoke --client admin --authority client-authority");
    directory.succeed("cert renew node-1/node.pem --valid-for 36h");
    directory.join("node-1/client-ca.pem", &["client-authority/ca.pem", "next/ca.pem"]);
    until_contains(|| directory.run("get a").stderr, "is revoked");
    directory.succeed("get a --client client-web/client.toml");
    let metrics = directory.metrics_for("client-web/client");
    for line in ["raft_tls_certificate_days_left 1\n", "raft_tls_authority_days_left 3\n"] {
        assert!(metrics.contains(line), "no {line} in {metrics}");
    }
}

/// Its chain leads to the authority of the nodes.
#[test]
fn authority_of_clients_makes_no_node_although_that_of_nodes_has_certified_it() {
    let directory = Directory::init("--nodes a,b --client-authority");
    let root = Template::authority("root").self_signed().unwrap();
    let below = Template::authority("clients").signed_by(&root).unwrap();
    directory.write("root.pem", &root.pem());
    write_certificate(&directory.path("ca"), &below);
    directory
        .succeed("cert renew node-1/node.pem node-2/node.pem --authority . --issued-by authority");
    directory.succeed("check node-1 node-2 --tls-ca root.pem");
    directory.fail("check node-1 node-2 --tls-ca root.pem --tls-client-ca ca.pem", UNTRUSTED);
}

/// Clients do not know the authority of clients, and so cannot refuse a chain that has it.
#[test]
fn authority_of_clients_that_is_no_root_is_warned_about() {
    let mut directory = Directory::init("--nodes 127.0.0.1 --client-authority");
    let key = KeyPair::from_pem(&directory.read("authority/ca.key")).unwrap();
    let root = Issuer::from_ca_cert_pem(&directory.read("authority/ca.pem"), key).unwrap();
    let below = Template::authority("below").signed_by(&root).unwrap();
    let warning = "no independent root";
    assert!(!directory.run("check node-1").stderr.contains(warning));
    directory.write("node-1/client-ca.pem", &below.pem());
    for check in ["check node-1", "check --config node-1/node.toml"] {
        assert!(directory.run(check).stderr.contains(warning), "{check}");
    }
    directory.start(1);
    directory.until_logged(1, warning);
}

#[test]
fn renewal_keeps_nodes_and_clients_with_their_authorities() {
    let directory = Directory::init("--nodes a --client-authority");
    directory.succeed("cert renew node-1/node.pem admin/client.pem");
    directory.fail("cert renew admin/client.pem --issued-by client-authority", "names a client");
    directory.succeed("cert node 2 --authority client-authority");
    for line in [
        "node-2/node.pem",
        "node-2/node.pem --issued-by client-authority",
        "node-1/node.pem --authority client-authority --issued-by authority",
    ] {
        directory.fail(&format!("cert renew {line}"), "makes no nodes");
    }
    directory.succeed("check .");
}
