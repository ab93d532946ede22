//! Members whose volume arrives after their start.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use raft_transport_quic::tls::issuer::Template;

use super::flags::Members;
use crate::process::changed_directory::{assert_names_change, content, exchange};
use crate::process::poll::until_contains;
use crate::process::tls_files::write_certificate;

/// Gives the volume to the running member, which must exit without a change to it.
fn expect_exit_after_exchange(members: &mut Members) {
    let (data_dir, volume) = (members.path("m0.etcd"), members.path("volume"));
    let files = |root: &Path| Vec::from_iter(content(root).into_values());
    let before = files(&volume);
    exchange(&data_dir, &volume);
    assert_eq!(members.ended(0), Some(74), "{}", members.log(0));
    assert!(files(&data_dir) == before, "the volume is changed");
    assert_names_change(&members.log(0), Path::new("m0.etcd"), "replaced by another one");
}

#[test]
fn member_leaves_a_volume_alone_that_arrives_while_it_serves() {
    let mut members = Members::new(1);
    let cluster = format!("--initial-cluster={}", members.list(&[0]));
    members.start(0, &cluster);
    members.put(0, "on the volume");
    members.terminate(0);
    fs::rename(members.path("m0.etcd"), members.path("volume")).unwrap();
    members.start(0, &cluster);
    members.put(0, "below the volume");
    expect_exit_after_exchange(&mut members);
    members.start(0, &cluster);
    members.assert_value(0, "", "on the volume");
}

/// It has decided that it has no data, which need not be true of the volume. Its directory is missing at the start.
#[test]
fn member_that_waits_for_its_cluster_exits_when_a_volume_arrives() {
    let mut members = Members::new(2);
    fs::create_dir(members.path("volume")).unwrap();
    members.peer_scheme = "https";
    let authority = Template::authority("ca").self_signed().unwrap();
    write_certificate(&members.path("ca"), &authority);
    let address: SocketAddr = members.peer_url(0).trim_start_matches("https://").parse().unwrap();
    let host = address.ip().to_string();
    let peer = Template::new("peer").names(&[&host]);
    write_certificate(&members.path("peer"), &peer.signed_by(&authority).unwrap());
    let mut command = members.command(0);
    command.args(["--peer-client-cert-auth", "--peer-trusted-ca-file=ca.pem"]);
    command.args(["--peer-cert-file=peer.pem", "--peer-key-file=peer.key"]);
    command.arg(format!("--initial-cluster={}", members.list(&[0, 1])));
    members.spawn(0, command.env("RAFT_SERVER_SELF_REPAIR", "true"));
    until_contains(|| members.log(0), "log bootstrap --data-dir m0.etcd`");
    // As a mount unit does.
    fs::create_dir_all(members.path("m0.etcd")).unwrap();
    expect_exit_after_exchange(&mut members);
}
