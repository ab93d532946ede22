//! The commands and the pages of hosts, whose operator ports are on loopback.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::Parser;
use futures_util::future::{join_all, try_join_all};
use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, GroupId, Membership, NodeId};
use raft_server_client::{Client, ClientConfig, Error, TlsIdentity};
use raft_server_groups::{GroupHost, Start};
use raft_server_node::typed::{InMemory, TypedHandle, TypedMachine};
use raft_server_node::{CapturedState, NewCluster, QuicOptions};
use raft_server_operations::{HostPorts, OpenHostPorts};
use raft_server_port::{Port, PortConfig};
use raft_server_program::HostOperations;
use raft_server_protocol::roles::Role;
use raft_storage::{MemLogStore, MemSnapshotStores, new_identity};
use raft_transport_mem::Hub;
use raft_transport_quic::tls::issuer::{Issued, Template, revocation_list};
use raft_transport_quic::tls::{PeerIdentity, TlsFiles};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, interval};

const CLUSTER: ClusterId = ClusterId(7);
const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Only a test that fails waits so long.
const PATIENCE: Duration = Duration::from_secs(60);
/// The holders of the certificates with and without the right to administer.
const ADMIN: &str = "client/admin";
const GUEST: &str = "client/guest";

#[derive(serde::Serialize, serde::Deserialize)]
struct Sum(u64);

impl TypedMachine for Sum {
    type Command = u64;
    type Output = u64;
    type Query = ();
    type Answer = u64;

    fn execute(&mut self, number: u64) -> u64 {
        self.0 += number;
        self.0
    }

    fn answer(&self, (): ()) -> u64 {
        self.0
    }
}

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    operations: HostOperations,
}

struct Site {
    directory: tempfile::TempDir,
    authority: Issued,
    hosts: Vec<GroupHost>,
    ports: Vec<OpenHostPorts>,
}

impl Site {
    /// The hosts have the ids from 1 on. Only transfers move their leaders.
    async fn new(count: u64) -> Self {
        Self::with_roles(count, |_| Vec::new()).await
    }

    async fn with_roles(count: u64, roles: impl Fn(NodeId) -> Vec<Role>) -> Self {
        let (directory, hub) = (tempfile::tempdir().unwrap(), Hub::new());
        let nodes = || (1..=count).map(NodeId);
        let authority = Template::cluster_authority("hosts").self_signed().unwrap();
        let mut settings = GroupHost::settings();
        settings.election_timeout_min = PATIENCE;
        let (mut hosts, mut ports) = (Vec::new(), Vec::new());
        for node in nodes() {
            let hub = hub.clone();
            let host = GroupHost::builder(new_identity(CLUSTER, node))
                .settings(settings.clone())
                .peers(nodes().map(|peer| PeerAddress::new(peer, "")).collect())
                .store(MemLogStore::new())
                .snapshots(MemSnapshotStores::new())
                .connect(move |inbox| Ok(hub.join(node, inbox)));
            let host = host.start().await.unwrap();
            let tls = issue(directory.path(), &authority, &format!("node/{node}"), node.get());
            let described = HostPorts::new(&tls, ANY_PORT).http(ANY_PORT);
            ports.push(described.roles(roles(node)).open(&host).await.unwrap());
            hosts.push(host);
        }
        for port in &ports {
            port.set_hosts(nodes().zip(ports.iter().map(|it| it.address().to_string())));
        }
        Self { directory, authority, hosts, ports }
    }

    /// The files of a further certificate of this holder, apart from those that its port reloads.
    fn files(&self, holder: &str) -> TlsFiles {
        let directory = self.directory.path().join("commands");
        std::fs::create_dir_all(&directory).unwrap();
        issue(&directory, &self.authority, holder, 100)
    }

    fn host(&self, node: u64) -> &GroupHost {
        &self.hosts[usize::try_from(node).unwrap() - 1]
    }

    fn sum(&self, node: u64, group: u64) -> TypedHandle<Sum> {
        TypedHandle::new(self.host(node).group(GroupId(group)).unwrap()).time_max(PATIENCE)
    }

    /// The sum of each group is its id.
    async fn create(&self, nodes: &[u64], groups: Range<u64>) {
        let start = || Start::empty(Membership::of_voters(nodes.iter().copied().map(NodeId)));
        join_all(groups.map(async |group| {
            let create = |&node| self.host(node).create(GroupId(group), start(), InMemory(Sum(0)));
            try_join_all(nodes.iter().map(create)).await.unwrap();
            self.sum(nodes[0], group).propose(&group).await.unwrap();
        }))
        .await;
    }

    async fn run(&self, holder: &str, line: &str) -> Result<(), String> {
        self.exit(holder, line).await.map(drop)
    }

    /// Runs a command with host 1 as its only endpoint.
    async fn exit(&self, holder: &str, line: &str) -> Result<ExitCode, String> {
        static ONE_COMMAND: Mutex<()> = Mutex::new(());
        let (files, endpoint) = (self.files(holder), self.ports[0].address());
        let line = format!("test {line} --timeout 60 --endpoints {endpoint}");
        let paths = [("cacert", files.ca), ("cert", files.certificate), ("key", files.key)];
        let flags = paths.map(|(flag, path)| format!("--{flag}={}", path.display()));
        let cli = Cli::try_parse_from(line.split(' ').map(str::to_owned).chain(flags)).unwrap();
        let run = move || {
            let _alone = ONE_COMMAND.lock();
            cli.operations.run().map_err(|failure| format!("{failure:?}"))
        };
        tokio::task::spawn_blocking(run).await.unwrap()
    }

    /// Repeats a command while a loaded machine delays the survey.
    async fn outcome(&self, holder: &str, line: &str) -> Result<(), String> {
        let is_late = |it: &String| it.contains("no response within") || it.contains("respond");
        until(async || self.run(holder, line).await, |it| !it.as_ref().is_err_and(is_late)).await
    }

    async fn get_as(&self, name: &str, path: &str) -> String {
        let address = self.ports[0].http_address().unwrap();
        let (mut stream, mut text) =
            (tokio::net::TcpStream::connect(address).await.unwrap(), String::new());
        let request = format!("GET {path} HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.read_to_string(&mut text).await.unwrap();
        text.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    async fn page_with(&self, path: &str, part: &str) -> String {
        until(async || self.get_as("localhost", path).await, |page| page.contains(part)).await
    }
}

/// Writes the files of `node/ID` or `client/NAME`.
fn issue(directory: &Path, authority: &Issued, holder: &str, serial: u64) -> TlsFiles {
    let identity: PeerIdentity = format!("raft://{CLUSTER}/{holder}").parse().unwrap();
    let issued = Template::holder(holder, &identity).serial(serial).signed_by(authority).unwrap();
    let path = |ending| directory.join(format!("{}.{ending}", holder.replace('/', "-")));
    let files = TlsFiles { ca: path("ca"), certificate: path("pem"), key: path("key") };
    std::fs::write(&files.ca, authority.pem()).unwrap();
    std::fs::write(&files.certificate, issued.pem()).unwrap();
    std::fs::write(&files.key, issued.key_pem()).unwrap();
    files
}

fn administering(client: &str) -> Vec<Role> {
    let mut role = Role::default();
    (role.clients, role.administer) = (vec![client.to_owned()], true);
    vec![role]
}

async fn until<T: std::fmt::Debug>(get: impl AsyncFn() -> T, holds: impl Fn(&T) -> bool) -> T {
    let (began, mut polls) = (Instant::now(), interval(Duration::from_millis(50)));
    loop {
        polls.tick().await;
        let value = get().await;
        if holds(&value) {
            return value;
        }
        assert!(began.elapsed() < PATIENCE, "{value:?}");
    }
}

#[tokio::test]
async fn commands_of_a_node_reach_the_named_group_through_a_host_that_lacks_it() {
    let site = Site::new(3).await;
    site.create(&[2, 3], 4..6).await;
    for (group, leader) in [(4, 2), (5, 2), (5, 3)] {
        site.outcome(ADMIN, &format!("transfer {leader} --group {group}")).await.unwrap();
    }
    site.sum(2, 5).read(&()).await.unwrap();
    let leaders = [4, 5].map(|group| site.sum(2, group).node().leadership().leader);
    assert_eq!(leaders, [Some(NodeId(2)), Some(NodeId(3))]);
    site.outcome(ADMIN, "members demote 2 --group 5").await.unwrap();
    assert!(!site.sum(3, 5).node().status().await.raft.membership.is_voter(NodeId(2)));
    assert!(site.outcome(ADMIN, "members").await.unwrap_err().contains("--group"));
}

#[tokio::test]
async fn backups_of_two_groups_share_a_directory_and_can_be_restored() {
    let (site, backups) = (Site::new(1).await, tempfile::tempdir().unwrap());
    site.create(&[1], 4..6).await;
    for group in 4..6 {
        let line = format!("backup --group {group} --directory {}", backups.path().display());
        site.outcome(ADMIN, &line).await.unwrap();
    }
    let mut files = backups.path().read_dir().unwrap().map(|it| it.unwrap().path());
    let file = files.find(|it| it.to_str().unwrap().contains("raft-group-5-")).unwrap();
    let new = NewCluster::from_backup(
        Membership::of_voters([NodeId(1)]),
        CapturedState::open(file).unwrap(),
    );
    site.host(1).create(GroupId(9), Start::create(new), InMemory(Sum(0))).await.unwrap();
    assert_eq!(site.sum(1, 9).read(&()).await.unwrap(), 5);
}

#[tokio::test]
async fn operator_drains_resumes_and_decommissions_a_host() {
    let site = Site::new(3).await;
    site.create(&[1, 2, 3], 0..4).await;
    site.outcome(ADMIN, "drain 2").await.unwrap();
    assert_eq!([1, 2, 3].map(|it| site.host(it).status().is_draining), [false, true, false]);
    site.page_with("/v1/overview", "node 2 accepts no leadership").await;
    site.outcome(ADMIN, "resume 2").await.unwrap();
    assert!(!site.host(2).status().is_draining);
    for (line, reason) in
        [("decommission 2", "name a replacement"), ("drain 7", "not a listed host")]
    {
        let failure = site.outcome(ADMIN, line).await.unwrap_err();
        assert!(failure.contains(reason), "{failure}");
    }
    site.outcome(ADMIN, "decommission 2 --shrink-to 2").await.unwrap();
    assert!((0..4).all(|it| !site.sum(1, it).node().committed_membership().contains(NodeId(2))));
}

#[tokio::test]
async fn silent_host_is_decommissioned_only_on_request() {
    let mut site = Site::new(2).await;
    site.ports.pop();
    let refused = async || site.run(ADMIN, "decommission 2").await.unwrap_err();
    until(refused, |failure| failure.contains("pass --down")).await;
    site.outcome(ADMIN, "decommission 2 --down").await.unwrap();
}

#[tokio::test]
async fn decommission_says_what_to_do_about_a_second_silent_host() {
    let mut site = Site::new(3).await;
    site.ports.truncate(1);
    let refused = async || site.run(ADMIN, "decommission 2 --down").await.unwrap_err();
    until(refused, |failure| failure.contains("start node 3, or unlist it")).await;
}

#[tokio::test]
async fn client_without_the_right_to_administer_only_observes() {
    let site = Site::new(1).await;
    site.create(&[1], 0..1).await;
    for line in ["status", "groups --sort lag", "explain --group 0", "members --group 0"] {
        site.outcome(GUEST, line).await.unwrap();
    }
    let backup = format!("backup --group 0 --directory {}", site.directory.path().display());
    for line in ["resume 1", "drain 1", "decommission 1", "transfer --group 0", &backup] {
        let failure = site.outcome(GUEST, line).await.unwrap_err();
        assert!(failure.contains("lacks the right `administer`"), "{line}: {failure}");
    }
    assert!(!site.host(1).status().is_draining);
}

#[tokio::test]
async fn hosts_administer_without_roles_and_roles_replace_the_default() {
    Site::new(2).await.outcome("node/2", "resume 1").await.unwrap();
    let site = Site::with_roles(2, |_| administering("guest")).await;
    site.outcome(GUEST, "resume 1").await.unwrap();
    for holder in [ADMIN, "node/2"] {
        let failure = site.outcome(holder, "resume 1").await.unwrap_err();
        assert!(failure.contains("lacks the right `administer`"), "{failure}");
    }
}

#[tokio::test]
async fn certificate_of_a_host_opens_the_port_until_it_is_in_no_group_and_unlisted() {
    let site = Site::new(2).await;
    let endpoint = site.ports[0].address().to_string();
    let tls = TlsIdentity::load(&site.files("node/2")).unwrap();
    let client = Client::new(ClientConfig::new(vec![endpoint.clone()], tls)).unwrap();
    until(async || client.overview(&endpoint).await, Result::is_ok).await.unwrap();
    site.host(1).set_peers(Vec::new());
    let is_refused = |it: &Result<String, Error>| {
        it.as_ref().is_err_and(|error| error.to_string().contains("node 2 is not a member"))
    };
    until(async || client.overview(&endpoint).await, is_refused).await.unwrap_err();
}

#[tokio::test]
async fn new_host_without_the_roles_of_its_peers_is_not_administered() {
    let site =
        Site::with_roles(
            2,
            |node| if node == NodeId(1) { Vec::new() } else { administering("guest") },
        )
        .await;
    site.page_with("/v1/overview", "the roles differ from those of node 1").await;
    site.page_with("/v1/overview", "it has joined without roles").await;
    let failure = site.outcome(ADMIN, "resume 1").await.unwrap_err();
    assert!(failure.contains("it has joined without roles"), "{failure}");
}

#[tokio::test]
async fn host_with_groups_that_opens_its_port_without_roles_is_not_administered() {
    let mut site = Site::with_roles(2, |_| administering("guest")).await;
    site.create(&[1], 0..1).await;
    let described = HostPorts::new(&site.files("node/1"), ANY_PORT).http(ANY_PORT);
    let reopened = described.open(site.host(1)).await.unwrap();
    site.ports[0] = reopened;
    site.page_with("/v1/overview", "it has joined without roles").await;
    let failure = site.outcome(ADMIN, "resume 1").await.unwrap_err();
    assert!(failure.contains("it has joined without roles"), "{failure}");
}

#[tokio::test]
async fn request_for_a_group_is_not_sent_to_a_single_node() {
    let site = Site::new(1).await;
    site.create(&[1], 0..1).await;
    let tls = TlsIdentity::load(&site.files("node/1")).unwrap();
    let config = PortConfig::new(ANY_PORT, CLUSTER, NodeId(1), tls.clone());
    let (port, _) =
        Port::typed(config, site.sum(1, 0), Vec::new(), Arc::new(|_, _| Ok(()))).unwrap();
    let endpoint = port.address().to_string();
    let mut config = ClientConfig::new(vec![endpoint.clone()], tls);
    (config.timeout, config.dial_timeout) = (PATIENCE, PATIENCE);
    Client::new(config.clone()).unwrap().status_of(&endpoint).await.unwrap();
    config.group = Some(GroupId(3));
    let refused = Client::new(config).unwrap().status_of(&endpoint).await.unwrap_err();
    assert!(refused.to_string().contains("it is a single node"), "{refused}");
}

#[tokio::test]
async fn pages_do_not_grow_with_the_groups_and_name_a_group_in_trouble() {
    let site = Site::new(1).await;
    site.create(&[1], 0..2).await;
    let few = site.page_with("/metrics", "raft_host_groups_leading 2\n").await;
    site.create(&[1], 2..40).await;
    let many = site.page_with("/metrics", "raft_host_groups_leading 40\n").await;
    assert_eq!(few.lines().count(), many.lines().count());
    assert!(many.contains("etcd_disk_wal_fsync_duration_seconds_count"));
    let manual = include_str!("../../../docs/embedding/operating-hosts.md");
    for line in many.lines().filter_map(|line| line.strip_prefix("# TYPE raft_host_")) {
        assert!(manual.contains(&format!("`{}", line.split(' ').next().unwrap())), "{line}");
    }

    site.sum(1, 33).node().shutdown().await;
    let page = site.page_with("/v1/overview", "does not run 1 of its groups").await;
    let groups = serde_json::from_str::<Value>(&page).unwrap()["groups"].take();
    assert_eq!(groups.as_array().unwrap().len(), 10);
    assert_eq!((&groups[0]["group"], &groups[0]["problem"]), (&json!(33), &json!("stopped")));
    assert_eq!(site.get_as("localhost", "/readyz").await, "ok\n");
}

#[tokio::test]
async fn pages_escape_text_of_the_program_and_refuse_other_names() {
    let site = Site::new(1).await;
    site.create(&[1], 0..1).await;
    site.sum(1, 0).node().shutdown().await;
    site.page_with("/readyz", "1 of 1 groups are stopped").await;
    let recovery =
        site.host(1).recover::<InMemory<Sum>>(|_| Err("first\n\u{1b}second".into())).await;
    assert_eq!(recovery.failed.len(), 1);
    assert!(site.page_with("/explain", "second").await.contains(r"first\n\u{1b}second"));
    assert!(site.get_as("other.example", "/metrics").await.contains("are refused"));
    assert_eq!(site.get_as("other.example", "/livez").await, "ok\n");
    site.host(1).shutdown().await;
    site.page_with("/livez", "the host has stopped").await;
}

#[tokio::test]
async fn host_may_be_stopped_only_if_none_of_its_groups_needs_it() {
    let site = Site::new(3).await;
    site.create(&[1, 2, 3], 0..3).await;
    site.create(&[1, 2], 3..4).await;
    for (line, code) in [
        ("may-stop 3", 0),
        ("may-stop 2", 3),
        ("may-stop 2 --group 0", 0),
        ("may-stop 2 --group 3", 3),
        ("may-stop 7", 4),
    ] {
        let expected = Ok(ExitCode::from(code));
        until(async || site.exit(GUEST, line).await, |it| *it == expected).await.unwrap();
    }
    site.page_with("/v1/may-stop", r#""answer":"no","reason":"in group 3"#).await;
}

#[tokio::test]
async fn revocation_list_of_the_transport_applies_at_the_port() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Template::cluster_authority("hosts").self_signed().unwrap();
    let tls = issue(directory.path(), &authority, "node/1", 1);
    let lists = directory.path().join("revoked.der");
    let revoke = |serial| {
        let list = revocation_list(serial, &[serial]).signed_by(&authority).unwrap();
        std::fs::write(&lists, list.der()).unwrap();
    };
    revoke(2);
    let options = QuicOptions::default().revocation_lists(&lists);
    let host = GroupHost::over_quic_with(&directory.path().join("data"), &tls, ANY_PORT, options);
    let host = host.unwrap().start().await.unwrap();
    let ports = HostPorts::new(&tls, ANY_PORT).open(&host).await.unwrap();
    let endpoint = ports.address().to_string();
    let [revoked, later] = [2, 3].map(|serial| {
        let files = issue(directory.path(), &authority, "client/admin", serial);
        let config = ClientConfig::new(vec![endpoint.clone()], TlsIdentity::load(&files).unwrap());
        Client::new(config).unwrap()
    });
    let is_revoked = |it: &Result<String, Error>| {
        it.as_ref().is_err_and(|error| error.to_string().contains("is revoked"))
    };
    until(async || later.overview(&endpoint).await, Result::is_ok).await.unwrap();
    until(async || revoked.overview(&endpoint).await, is_revoked).await.unwrap_err();
    revoke(3);
    until(async || later.overview(&endpoint).await, is_revoked).await.unwrap_err();
}
