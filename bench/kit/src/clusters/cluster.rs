//! A cluster of processes on the loopback interface, with its configurations and certificates.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::ensure;
use raft_core::{ClusterId, NodeId};
use raft_server_client::loopback_ports::LoopbackPorts;
use raft_server_client::{Client, ClientConfig, Retry};
use raft_server_protocol::certificates::{Authority, Validity};
use raft_server_protocol::roles::ADMINISTRATOR;
use raft_transport_quic::tls::issuer::Template;
use raft_transport_quic::tls::{PeerIdentity, TlsFiles, TlsIdentity};
use rustix::process::Signal;
use tempfile::TempDir;

use super::process::Process;

/// The deadline of everything that a healthy cluster does at once.
pub const PATIENCE: Duration = Duration::from_secs(20);

/// The flags of a benchmark that starts a cluster.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Location {
    /// Program of the nodes [default: raft-server beside this program]
    #[arg(long)]
    pub server: Option<PathBuf>,
    /// Directory for the nodes' data [default: a temporary directory]
    #[arg(long)]
    pub dir: Option<PathBuf>,
}

/// What clusters differ in.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The program of the nodes.
    pub server: PathBuf,
    /// For configurations, data and logs; `None` for a temporary directory.
    pub directory: Option<PathBuf>,
    /// The id of the cluster.
    pub id: ClusterId,
    /// The first members. Their ids begin with 1.
    pub nodes: u64,
    /// Further nodes, which can be added to the members.
    pub spares: u64,
    /// Lines that every configuration begins with.
    pub settings: String,
    /// Whether the nodes serve HTTP.
    pub has_http_port: bool,
    /// Whether the nodes serve etcd's API.
    pub has_etcd_port: bool,
    /// Whether the nodes listen behind proxies, which the caller starts for [`Cluster::routes`].
    pub is_proxied: bool,
}

/// The addresses of a node. They are reserved against other processes, also while the node does not run.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// Where the other nodes reach it.
    pub peer: SocketAddr,
    /// For the native protocol.
    pub client: SocketAddr,
    /// For probes and metrics.
    pub http: SocketAddr,
    /// For etcd's API.
    pub etcd: SocketAddr,
    behind_proxy: SocketAddr,
}

/// Nodes that run as processes. Dropping this kills them.
///
/// Methods panic if a file cannot be written or a process cannot be started: no test or benchmark can go on then.
#[derive(Debug)]
pub struct Cluster {
    /// They are dropped before their directory and their ports.
    nodes: Vec<(Ports, Option<Process>)>,
    setup: Setup,
    directory: PathBuf,
    authority: Authority,
    _temporary: TempDir,
    _reserved: LoopbackPorts,
}

impl Location {
    /// Three nodes with default settings.
    pub fn setup(&self) -> anyhow::Result<Setup> {
        let beside = std::env::current_exe()?.with_file_name("raft-server");
        let server = std::path::absolute(self.server.as_ref().unwrap_or(&beside))?;
        let path = server.display();
        ensure!(server.is_file(), "{path} is missing: run `make build`, or use --server");
        Ok(Setup { directory: self.dir.clone(), ..Setup::new(server) })
    }
}

impl Setup {
    /// Three nodes with default settings, in a temporary directory.
    pub const fn new(server: PathBuf) -> Self {
        Self {
            server,
            directory: None,
            id: ClusterId(0x0b_e9c4),
            nodes: 3,
            spares: 0,
            settings: String::new(),
            has_http_port: false,
            has_etcd_port: false,
            is_proxied: false,
        }
    }
}

/// Files and addresses.
impl Cluster {
    /// Creates configurations and certificates, and `client.toml` for the command line. Starts no node.
    pub fn new(setup: Setup) -> anyhow::Result<Self> {
        let temporary = tempfile::tempdir()?;
        let directory = setup.directory.as_deref().unwrap_or_else(|| temporary.path());
        let directory = std::path::absolute(directory)?;
        fs::create_dir_all(&directory)?;
        let count = usize::try_from(setup.nodes + setup.spares)?;
        let reserved = LoopbackPorts::reserve(3 * count, 2 * count)?;
        let (udp, tcp): (Vec<_>, Vec<_>) = (reserved.udp().collect(), reserved.tcp().collect());
        let nodes = udp.chunks(3).zip(tcp.chunks(2)).map(|(udp, tcp)| {
            let (http, etcd) = (tcp[0], tcp[1]);
            (Ports { peer: udp[0], client: udp[1], behind_proxy: udp[2], http, etcd }, None)
        });
        let (nodes, id, authority) = (nodes.collect(), setup.id, Authority::new("test cluster")?);
        let cluster =
            Self { nodes, setup, directory, authority, _temporary: temporary, _reserved: reserved };
        fs::write(cluster.path("ca.pem"), cluster.authority.certificate_pem())?;
        let client = PeerIdentity::Client { cluster: id, name: ADMINISTRATOR.to_owned() };
        cluster.certify("client", &client, Validity::ten_years());
        for node in cluster.ids() {
            let holder = PeerIdentity::Node { cluster: id, node: NodeId(node) };
            cluster.certify(&format!("node-{node}"), &holder, Validity::ten_years());
            fs::write(cluster.config(node), cluster.config_text(node))?;
        }
        let files = "ca = \"ca.pem\"\ncertificate = \"client.pem\"\nkey = \"client.key\"\n";
        let endpoints = cluster.endpoints();
        fs::write(cluster.path("client.toml"), format!("endpoints = {endpoints:?}\n{files}"))?;
        Ok(cluster)
    }

    /// What the cluster was created with.
    pub const fn setup(&self) -> &Setup {
        &self.setup
    }

    /// The id of the cluster.
    pub const fn id(&self) -> ClusterId {
        self.setup.id
    }

    /// The ids of all nodes, with the spares.
    pub fn ids(&self) -> impl Iterator<Item = u64> + use<> {
        1..=self.nodes.len() as u64
    }

    /// A file or directory of the cluster.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// The configuration file of a node.
    pub fn config(&self, node: u64) -> PathBuf {
        self.path(&format!("node-{node}.toml"))
    }

    /// The data directory of a node.
    pub fn data_dir(&self, node: u64) -> PathBuf {
        self.path(&format!("node-{node}"))
    }

    /// The log lines of a node.
    pub fn log(&self, node: u64) -> String {
        fs::read_to_string(self.path(&format!("node-{node}.log"))).unwrap_or_default()
    }

    /// The addresses of a node.
    pub fn ports(&self, node: u64) -> Ports {
        self.nodes[place(node)].0
    }

    /// For the proxy of each node: where it listens, and where its node does.
    pub fn routes(&self) -> Vec<(SocketAddr, SocketAddr)> {
        self.nodes.iter().map(|(ports, _)| (ports.peer, ports.behind_proxy)).collect()
    }

    /// Writes NAME.pem and NAME.key for a holder.
    pub fn certify(&self, name: &str, holder: &PeerIdentity, validity: Validity) {
        let issued = self.authority.issue(holder, validity).expect("the holder has a valid name");
        let TlsFiles { certificate, key, .. } = self.tls_files(name);
        issued.write(&certificate, &key).expect("the directory is writable");
    }

    /// Writes a certificate for the loopback address, as etcd's nodes and clients need it, with an authority of its own.
    pub fn certify_loopback(&self) -> anyhow::Result<TlsFiles> {
        let files = TlsFiles { ca: self.path("loopback-ca.pem"), ..self.tls_files("loopback") };
        let authority = Template::cluster_authority("loopback authority").self_signed()?;
        fs::write(&files.ca, authority.pem())?;
        let issued =
            Template::new("loopback").names(&["127.0.0.1"]).signed_by(&authority.into_issuer())?;
        fs::write(&files.certificate, issued.pem())?;
        fs::write(&files.key, issued.key_pem())?;
        Ok(files)
    }

    /// The files of [`Cluster::certify`].
    pub fn tls_files(&self, name: &str) -> TlsFiles {
        let file = |ending| self.path(&format!("{name}.{ending}"));
        TlsFiles { ca: self.path("ca.pem"), certificate: file("pem"), key: file("key") }
    }

    /// The text of a node's configuration, which lists the first members and the node itself. Further keys may be
    /// written before it.
    pub fn config_text(&self, node: u64) -> String {
        let members = self.ids().filter(|&member| member <= self.setup.nodes || member == node);
        self.config_text_listing(node, &members.collect::<Vec<_>>())
    }

    /// Writes the configuration of a node with these members.
    pub fn list_members(&self, node: u64, members: &[u64]) {
        let text = self.config_text_listing(node, members);
        fs::write(self.config(node), text).expect("the directory is writable");
    }

    fn config_text_listing(&self, node: u64, members: &[u64]) -> String {
        let (setup, ports) = (&self.setup, self.ports(node));
        let mut text = format!(
            "{}cluster_id = \"{}\"\nnode_id = {node}\ndata_dir = \"node-{node}\"\n",
            setup.settings, setup.id
        );
        for (is_set, key, address) in [
            (setup.has_http_port, "listen_http", ports.http),
            (setup.has_etcd_port, "listen_etcd", ports.etcd),
            (setup.is_proxied, "listen_peer", ports.behind_proxy),
        ] {
            text.extend(is_set.then(|| format!("{key} = \"{address}\"\n")));
        }
        text += &format!(
            "tls_ca = \"ca.pem\"\ntls_certificate = \"node-{node}.pem\"\ntls_key = \"node-{node}.key\"\n"
        );
        for &member in members {
            let Ports { peer, client, .. } = self.ports(member);
            text +=
                &format!("[[members]]\nid = {member}\npeer = \"{peer}\"\nclient = \"{client}\"\n");
        }
        text
    }
}

/// Processes.
impl Cluster {
    /// Starts a node. Only its first start may initialise the data directory.
    pub fn start(&mut self, node: u64) {
        self.start_with(node, !self.data_dir(node).exists());
    }

    /// Starts a node with or without `--bootstrap`.
    pub fn start_with(&mut self, node: u64, bootstrap: bool) {
        self.spawn(node, self.serve(node).args(bootstrap.then_some("--bootstrap")));
    }

    /// The command that runs a node.
    pub fn serve(&self, node: u64) -> Command {
        let mut command = Command::new(&self.setup.server);
        command.arg("serve").arg("--config").arg(self.config(node)).stdin(Stdio::null());
        command
    }

    /// Runs a command as a node. Its standard error is appended to the node's log.
    pub fn spawn(&mut self, node: u64, command: &mut Command) {
        let log = self.path(&format!("node-{node}.log"));
        let log = File::options().create(true).append(true).open(log);
        command.stdout(Stdio::null()).stderr(log.expect("the directory is writable"));
        self.nodes[place(node)].1 = Some(Process::start(command).expect("the program can be run"));
    }

    /// The nodes that were started, and neither killed nor awaited.
    pub fn running(&self) -> impl Iterator<Item = u64> {
        self.ids().filter(|&node| self.nodes[place(node)].1.is_some())
    }

    /// The process id of a running node.
    pub fn pid(&self, node: u64) -> u32 {
        self.process(node).id()
    }

    /// Sends a signal to a running node.
    pub fn signal(&self, node: u64, signal: Signal) {
        self.process(node).signal(signal);
    }

    /// Kills a node with SIGKILL and waits until its process has ended.
    pub fn kill(&mut self, node: u64) {
        self.nodes[place(node)].1.take().expect("the node runs").kill();
    }

    /// Whether the process of a started node runs.
    pub fn is_running(&mut self, node: u64) -> bool {
        self.nodes[place(node)].1.as_mut().expect("the node was started").status().is_none()
    }

    /// Waits up to `time` until a started node has ended by itself. Then it no longer counts as running.
    pub fn wait(&mut self, node: u64, time: Duration) -> Option<ExitStatus> {
        let slot = &mut self.nodes[place(node)].1;
        let status = slot.as_mut()?.wait(time)?;
        *slot = None;
        Some(status)
    }

    /// Waits until a node's process has ended by itself, and returns its status.
    pub fn ended(&mut self, node: u64) -> ExitStatus {
        let status = self.wait(node, PATIENCE);
        status.unwrap_or_else(|| panic!("node {node} does not end: {}", self.log(node)))
    }

    /// Sends SIGTERM to every running node and waits until all have shut down in order.
    pub fn stop(&mut self) {
        let running: Vec<_> = self.running().collect();
        running.iter().for_each(|&node| self.signal(node, Signal::TERM));
        for node in running {
            assert!(self.ended(node).success(), "node {node}: {}", self.log(node));
        }
    }

    fn process(&self, node: u64) -> &Process {
        self.nodes[place(node)].1.as_ref().expect("the node runs")
    }
}

/// Clients of the native protocol.
impl Cluster {
    /// The client addresses of all nodes.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|(ports, _)| ports.client.to_string()).collect()
    }

    /// The certificate of the clients.
    pub fn client_tls(&self) -> TlsIdentity {
        TlsIdentity::load(&self.tls_files("client")).expect("the files were written")
    }

    /// A client with a connection of its own.
    pub fn client_with(&self, endpoints: Vec<String>, retry: Retry, timeout: Duration) -> Client {
        let mut config = ClientConfig::new(endpoints, self.client_tls());
        (config.retry, config.timeout) = (retry, timeout);
        Client::new(config).expect("the configuration is valid")
    }
}

fn place(node: u64) -> usize {
    usize::try_from(node - 1).expect("a cluster has few nodes")
}
