//! Processes of `raft-server serve`, with certificates of their own.
#![expect(clippy::missing_errors_doc, reason = "every failure ends the benchmark with its cause")]

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use raft_core::{ClusterId, NodeId};
use raft_server::certificates::{Authority, Validity};
use raft_server::kv::client::{Client, ClientConfig, Retry};
use raft_server::kv::protocol::{Role, StatusReport};
use raft_server::kv::state_machine::Put;
use raft_server::loopback_ports::LoopbackPorts;
use raft_server::loopback_proxy::{LinkConditions, LoopbackProxies};
use raft_transport_quic::tls::{PeerIdentity, TlsFiles, TlsIdentity};
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::JoinSet;

use crate::machine_faults::MachineFaults;
use crate::meter::Meter;
use crate::usage::{Usage, memory_bytes};

const CLUSTER: ClusterId = ClusterId(0x0b_e9c4);
/// The time limit of the first write.
const START_TIME_MAX: Duration = Duration::from_secs(30);
/// The time limit of an orderly shutdown.
const STOP_TIME_MAX: Duration = Duration::from_secs(60);

/// A running cluster. Dropping this kills its processes.
#[derive(Debug)]
pub struct Cluster {
    server: PathBuf,
    nodes: Vec<Node>,
    /// `None` if the nodes reach each other directly.
    proxies: Option<LoopbackProxies>,
    machine_faults: Option<MachineFaults>,
    tls: TlsIdentity,
    _reserved: LoopbackPorts,
}

/// What clusters differ in.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The program of the nodes.
    pub server: PathBuf,
    /// The directory for configurations, data and logs.
    pub dir: PathBuf,
    /// Lines that every configuration begins with, after the keys that all clusters have.
    pub keys: String,
    /// How the nodes reach each other.
    pub links: Links,
    /// How many nodes there are at first.
    pub nodes: usize,
    /// How many further nodes are prepared. They are started later and added to the members.
    pub spares: usize,
    /// The disks of the nodes; `None` if they are those of this machine.
    pub machine_faults: Option<MachineFaults>,
    /// Whether the nodes serve etcd's API.
    pub has_etcd_port: bool,
}

/// How the nodes of a cluster reach each other.
#[derive(Clone, Debug)]
pub enum Links {
    /// Directly.
    Direct,
    /// Through proxies, which can cut the traffic.
    Proxied,
    /// Through proxies, which also delay and lose datagrams.
    Disturbed(Arc<dyn LinkConditions>),
}

impl Setup {
    /// Three nodes with default settings that reach each other directly.
    #[must_use]
    pub const fn new(server: PathBuf, dir: PathBuf) -> Self {
        Self {
            server,
            dir,
            keys: String::new(),
            links: Links::Direct,
            nodes: 3,
            spares: 0,
            machine_faults: None,
            has_etcd_port: false,
        }
    }

    /// As [`Setup::new`], with the program that was built with this one.
    pub fn of_this_build(dir: PathBuf) -> anyhow::Result<Self> {
        let server = std::env::current_exe()?.with_file_name("raft-server");
        ensure!(server.exists(), "{} is missing: run `make build`", server.display());
        Ok(Self::new(server, dir))
    }
}

#[derive(Debug)]
struct Node {
    config: PathBuf,
    data: PathBuf,
    log: PathBuf,
    peer_address: String,
    client_address: String,
    etcd_address: Option<SocketAddr>,
    process: Option<Child>,
}

/// The addresses of a node.
#[derive(Clone, Copy, Debug)]
struct Ports {
    /// Where the other nodes reach it.
    peer: SocketAddr,
    /// Where it listens for them: the same, or behind its proxy.
    listen_peer: SocketAddr,
    client: SocketAddr,
    etcd: Option<SocketAddr>,
}

impl Ports {
    /// The reservation holds the ports of nodes that are started later.
    fn reserve(setup: &Setup) -> anyhow::Result<(Vec<Self>, LoopbackPorts)> {
        let (nodes, proxied) = (setup.nodes + setup.spares, !matches!(setup.links, Links::Direct));
        let reserved = LoopbackPorts::reserve(3 * nodes, nodes * usize::from(setup.has_etcd_port))?;
        let addresses: Vec<SocketAddr> = reserved.udp().collect();
        let ports = addresses.chunks_exact(3).enumerate().map(|(place, own)| Self {
            peer: own[0],
            listen_peer: if proxied { own[1] } else { own[0] },
            client: own[2],
            etcd: reserved.tcp().nth(place),
        });
        Ok((ports.collect(), reserved))
    }
}

impl Cluster {
    /// Starts the nodes and waits until a write succeeds.
    pub async fn start(setup: &Setup) -> anyhow::Result<Self> {
        let dir = setup.dir.as_path();
        fs::create_dir_all(dir)?;
        let authority = Authority::new("the load generator")?;
        fs::write(dir.join("ca.pem"), authority.certificate_pem())?;
        let issue = |holder: &PeerIdentity, name: &str| -> anyhow::Result<TlsFiles> {
            let files = TlsFiles {
                ca: dir.join("ca.pem"),
                certificate: dir.join(format!("{name}.pem")),
                key: dir.join(format!("{name}.key")),
            };
            let issued = authority.issue(holder, Validity::ten_years())?;
            issued.write(&files.certificate, &files.key)?;
            Ok(files)
        };
        let client = PeerIdentity::Client { cluster: CLUSTER, name: "load".to_owned() };
        let tls = TlsIdentity::load(&issue(&client, "client")?)?;
        let (ports, reserved) = Ports::reserve(setup)?;
        let routes: Vec<_> = ports.iter().map(|own| (own.peer, own.listen_peer)).collect();
        let proxies = match &setup.links {
            Links::Direct => None,
            Links::Proxied => Some(LoopbackProxies::start(&routes).await),
            Links::Disturbed(conditions) => {
                Some(LoopbackProxies::start_with(&routes, Arc::clone(conditions)).await)
            }
        };
        let proxies = proxies.transpose().context("the proxies do not start")?;
        let mut nodes = Vec::new();
        for (id, own) in (1..).zip(&ports) {
            let node = PeerIdentity::Node { cluster: CLUSTER, node: NodeId(id) };
            let files = issue(&node, &format!("node{id}"))?;
            let config = dir.join(format!("node{id}.toml"));
            fs::write(&config, config_text(setup, id, &ports, &files))?;
            nodes.push(Node {
                config,
                data: data_directory(setup, id),
                log: dir.join(format!("node{id}.log")),
                peer_address: own.peer.to_string(),
                client_address: own.client.to_string(),
                etcd_address: own.etcd,
                process: None,
            });
        }
        let (server, machine_faults) = (setup.server.clone(), setup.machine_faults.clone());
        let mut cluster = Self { server, nodes, proxies, machine_faults, tls, _reserved: reserved };
        for place in 0..setup.nodes {
            cluster.spawn(place, &["--bootstrap"])?;
        }
        cluster.wait_until_ready().await?;
        Ok(cluster)
    }

    /// A client with a connection of its own.
    pub fn client(&self, retry: Retry) -> anyhow::Result<Client> {
        self.client_with_timeout(retry, START_TIME_MAX)
    }

    /// As [`Cluster::client`], with the most time that a call may take.
    pub fn client_with_timeout(&self, retry: Retry, timeout: Duration) -> anyhow::Result<Client> {
        self.client_beginning_at(0, retry, timeout)
    }

    /// Clients with a connection each that is established, to the leader. Those of [`Cluster::client`] may use
    /// another node for many seconds if they are many, and then begin their handshakes.
    pub async fn clients_of_leader(
        &self,
        count: usize,
        retry: Retry,
    ) -> anyhow::Result<Vec<Client>> {
        /// Clients that connect at a time.
        const CONNECTING_MAX: usize = 32;
        let leader = self.leader(&self.client(retry)?).await?;
        let client = |_| self.client_beginning_at(leader, retry, START_TIME_MAX);
        let clients = (0..count).map(client).collect::<anyhow::Result<Vec<_>>>()?;
        for some in clients.chunks(CONNECTING_MAX) {
            let connect = |client: Client| async move { client.get("connect".into()).await };
            let connecting: JoinSet<_> = some.iter().cloned().map(connect).collect();
            for connected in connecting.join_all().await {
                connected.context("a client cannot connect")?;
            }
        }
        Ok(clients)
    }

    fn client_beginning_at(
        &self,
        place: usize,
        retry: Retry,
        timeout: Duration,
    ) -> anyhow::Result<Client> {
        let mut endpoints: Vec<_> = self.nodes.iter().map(|it| it.client_address.clone()).collect();
        endpoints.rotate_left(place);
        let mut config = ClientConfig::new(endpoints, self.tls.clone());
        config.retry = retry;
        config.timeout = timeout;
        Ok(Client::new(config)?)
    }

    /// What all running nodes have used since they were started.
    pub fn usage(&self) -> anyhow::Result<Usage> {
        self.process_ids().map(Usage::of).sum()
    }

    /// Begins to count what the running nodes use.
    pub fn meter(&self) -> anyhow::Result<Meter> {
        Meter::start(self.process_ids().collect(), self.data_directory(0))
    }

    /// The processes of the running nodes.
    pub fn process_ids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().filter_map(|node| node.process.as_ref()).map(Child::id)
    }

    /// The resident memory of the running node that uses most.
    pub fn largest_memory_bytes(&self) -> anyhow::Result<u64> {
        let running = (0..self.nodes.len()).filter(|place| self.nodes[*place].process.is_some());
        running.map(|place| self.memory_bytes(place)).try_fold(0, |most, next| Ok(next?.max(most)))
    }

    /// The most resident memory that a running node has had since its start.
    pub fn peak_memory_bytes(&self) -> anyhow::Result<u64> {
        self.process_ids().try_fold(0, |most, id| Ok(memory_bytes(id, "VmHWM:")?.max(most)))
    }

    /// The resident memory of a node.
    pub fn memory_bytes(&self, place: usize) -> anyhow::Result<u64> {
        let process = self.nodes[place].process.as_ref().context("the node does not run")?;
        memory_bytes(process.id(), "VmRSS:")
    }

    /// The client address of a node.
    pub fn client_address(&self, place: usize) -> anyhow::Result<SocketAddr> {
        Ok(self.nodes[place].client_address.parse()?)
    }

    /// The address of a node for clients of etcd, if it has one.
    #[must_use]
    pub fn etcd_address(&self, place: usize) -> Option<SocketAddr> {
        self.nodes[place].etcd_address
    }

    /// The address at which the other nodes reach a node.
    #[must_use]
    pub fn peer_address(&self, place: usize) -> &str {
        &self.nodes[place].peer_address
    }

    /// The data directory of a node.
    #[must_use]
    pub fn data_directory(&self, place: usize) -> &Path {
        &self.nodes[place].data
    }

    /// The clients' certificate.
    #[must_use]
    pub const fn tls(&self) -> &TlsIdentity {
        &self.tls
    }

    /// Cuts the traffic between a node of a proxied cluster and the others, or ends the cut.
    pub fn cut(&self, place: usize, is_cut: bool) {
        if let Some(proxies) = &self.proxies {
            proxies.cut(place, is_cut);
        }
    }

    /// The bytes that the proxies have forwarded between a node and the others, whichever of them
    /// dialled.
    #[must_use]
    pub fn forwarded_bytes(&self, place: usize) -> u64 {
        self.proxies.as_ref().map_or(0, |proxies| proxies.forwarded_bytes(place))
    }

    /// The status of a node.
    pub async fn status(&self, client: &Client, place: usize) -> anyhow::Result<StatusReport> {
        Ok(client.status_of(&self.nodes[place].client_address).await?)
    }

    /// The position of the leader.
    pub async fn leader(&self, client: &Client) -> anyhow::Result<usize> {
        for _ in 0..100 {
            for (place, node) in self.nodes.iter().enumerate() {
                let status = client.status_of(&node.client_address).await;
                if status.is_ok_and(|status| status.role == Role::Leader) {
                    return Ok(place);
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        bail!("no node is the leader; {}", self.logs())
    }

    /// Kills a node with SIGKILL and waits until its process has ended.
    pub async fn kill(&mut self, place: usize) -> anyhow::Result<()> {
        let Some(mut process) = self.nodes[place].process.take() else {
            bail!("node {} does not run", place + 1);
        };
        process.kill()?;
        // The clients share this thread: they must run while the process ends.
        tokio::task::spawn_blocking(move || process.wait()).await??;
        Ok(())
    }

    /// Stops a node in order, with SIGTERM, and waits until its process has ended.
    pub async fn stop(&mut self, place: usize) -> anyhow::Result<()> {
        self.signal(place, Signal::TERM)?;
        let deadline = Instant::now() + STOP_TIME_MAX;
        while self.ended(place)?.is_none() {
            ensure!(Instant::now() < deadline, "node {} does not stop; {}", place + 1, self.logs());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Sends a signal to a running node.
    pub fn signal(&self, place: usize, signal: Signal) -> anyhow::Result<()> {
        let process = self.nodes[place].process.as_ref().context("the node does not run")?;
        let id = i32::try_from(process.id())?;
        Ok(kill_process(Pid::from_raw(id).context("a process has an id")?, signal)?)
    }

    /// The status of a node whose process has ended by itself, once.
    pub fn ended(&mut self, place: usize) -> anyhow::Result<Option<ExitStatus>> {
        let slot = &mut self.nodes[place].process;
        let status = slot.as_mut().map(Child::try_wait).transpose()?.flatten();
        if status.is_some() {
            *slot = None;
        }
        Ok(status)
    }

    /// Whether a node was started and neither killed nor found to have ended.
    #[must_use]
    pub fn is_running(&self, place: usize) -> bool {
        self.nodes[place].process.is_some()
    }

    /// Starts a node again.
    pub fn start_again(&mut self, place: usize) -> anyhow::Result<()> {
        self.spawn(place, &[])
    }

    /// Starts a node again and waits until it has caught up with the leader.
    pub async fn restart(&mut self, place: usize, client: &Client) -> anyhow::Result<()> {
        self.start_again(place)?;
        let leader = self.leader(client).await?;
        let target = client.status_of(&self.nodes[leader].client_address).await?.commit_index;
        for _ in 0..600 {
            let status = client.status_of(&self.nodes[place].client_address).await;
            if status.is_ok_and(|status| status.applied_index >= target) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        bail!("node {} does not catch up; {}", place + 1, self.logs())
    }

    fn spawn(&mut self, place: usize, flags: &[&str]) -> anyhow::Result<()> {
        let node = &mut self.nodes[place];
        let log = File::options().create(true).append(true).open(&node.log)?;
        let mut command = Command::new(&self.server);
        command.arg("serve").arg("--config").arg(&node.config).args(flags);
        if let Some(machine_faults) = &self.machine_faults {
            machine_faults.apply_to(&mut command, place);
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let process =
            command.spawn().with_context(|| format!("cannot start {}", self.server.display()))?;
        node.process = Some(process);
        Ok(())
    }

    async fn wait_until_ready(&self) -> anyhow::Result<()> {
        let put = Put { key: "ready".into(), value: "yes".into(), prev_kv: false };
        let client = self.client(Retry::ExactlyOnce)?;
        client
            .put(put)
            .await
            .with_context(|| format!("the cluster does not start; {}", self.logs()))?;
        Ok(())
    }

    /// The name and the log of each node.
    #[must_use]
    pub fn logs_of_nodes(&self) -> Vec<(String, PathBuf)> {
        let named = |(node, number): (&Node, u64)| (format!("node {number}"), node.log.clone());
        self.nodes.iter().zip(1..).map(named).collect()
    }

    /// The last lines of the nodes' logs.
    fn logs(&self) -> String {
        let mut text = String::new();
        for node in &self.nodes {
            let log = fs::read_to_string(&node.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let end = &lines[lines.len().saturating_sub(5)..];
            text += &format!("\n{}:\n{}", node.log.display(), end.join("\n"));
        }
        text
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            // A process that has ended already needs no kill.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

fn data_directory(setup: &Setup, id: u64) -> PathBuf {
    setup.dir.join(format!("data{id}"))
}

fn config_text(setup: &Setup, id: u64, nodes: &[Ports], files: &TlsFiles) -> String {
    let mut text = format!(
        "cluster_id = \"{CLUSTER}\"\nnode_id = {id}\ndata_dir = {:?}\ntls_ca = {:?}\n\
         tls_certificate = {:?}\ntls_key = {:?}\nlog_level = \"info\"\nlog_format = \"json\"\n{}\n",
        data_directory(setup, id),
        files.ca,
        files.certificate,
        files.key,
        setup.keys,
    );
    if let Some(own) = usize::try_from(id - 1).ok().and_then(|place| nodes.get(place)) {
        text += &format!("listen_peer = \"{}\"\n", own.listen_peer);
        text.extend(own.etcd.map(|etcd| format!("listen_etcd = \"{etcd}\"\n")));
    }
    for ((member, Ports { peer, client, .. }), place) in (1..).zip(nodes).zip(0..) {
        // A node that is added later names itself and the first members.
        if place < setup.nodes || member == id {
            text += &format!(
                "\n[[members]]\nid = {member}\npeer = \"{peer}\"\nclient = \"{client}\"\n"
            );
        }
    }
    text
}
