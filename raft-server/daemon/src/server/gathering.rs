//! The peer port of a member that has no node yet. Such members exchange statements, under the rules for peers: each
//! one asks the others for their members, and the response has the statement in place of an introduction.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::Inbox;
use raft_core::{LogIndex, Message, NodeId};
use raft_server_operations::config::Config;
use raft_server_operations::data::node_record::first_membership;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{joining, load_certificate, tcp_fallback};
use raft_transport_quic::{
    ClusterMember, ClusterMembers, MembersError, MembersQuestion, QuicConfig, QuicTransport,
    TransportError, UdpNetwork,
};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The pause between two questions at one address.
const PAUSE: Duration = Duration::from_millis(200);
/// The time limit for the tasks to end. A name may still be being resolved.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(2);

/// An address, and the response of a member or of a node there.
pub type Heard = (String, Result<ClusterMembers, MembersError>);

/// The open port, which responds on a thread of its own. Dropping this frees the port. Use it outside a runtime.
#[derive(Debug)]
pub struct Gathering {
    runtime: Option<Runtime>,
    transport: Arc<QuicTransport>,
    statement: Arc<Statement>,
    heard: mpsc::Receiver<Heard>,
    tasks: JoinSet<()>,
}

/// An inbox that drops the messages of nodes.
#[derive(Debug)]
struct Statement(Mutex<Bytes>);

impl Gathering {
    /// Opens the peer port of the configuration, and begins to ask at these addresses.
    ///
    /// # Errors
    /// When the certificate or the port cannot be used.
    pub fn open(config: &Config, addresses: &[String], first: Bytes) -> Result<Self, Failure> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot start the asynchronous runtime: {error}"))
        })?;
        let (entered, mut tasks) = (runtime.enter(), JoinSet::new());
        let tls = load_certificate(config, &mut tasks)?;
        let mut quic = QuicConfig::new(config.cluster, config.node, config.listen.peer, tls);
        quic.peer_rules = config.peer_rules.clone();
        quic.network = tcp_fallback::network_at(quic.listen, &UdpNetwork::MACHINE, config);
        quic.further_addresses =
            config.members.iter().map(|it| (NodeId(it.id), it.peer.clone())).collect();
        let question = joining::question_of(&quic);

        let statement = Arc::new(Statement(Mutex::new(first)));
        let inbox = Arc::clone(&statement) as Arc<dyn Inbox>;
        let transport = QuicTransport::start(quic, inbox).map_err(|error| {
            let is_taken = matches!(error, TransportError::Bind { .. });
            Failure::new(if is_taken { Exit::Port } else { Exit::Config }, error)
        })?;
        // A node that is to join must not find itself in the list, and begin with it.
        let mut own = ClusterMember::all_of(&first_membership(&config.members));
        own.retain(|member| member.node == config.node);
        transport.list_members_with(move || (LogIndex(0), own.clone()));

        let (sender, heard) = mpsc::channel(1);
        for address in addresses {
            tasks.spawn(keep_asking(question.clone(), address.clone(), sender.clone()));
        }
        drop(entered);
        Ok(Self { runtime: Some(runtime), transport, statement, heard, tasks })
    }

    /// Replaces what the others hear.
    pub fn state(&self, statement: Bytes) {
        *self.statement.0.lock().unwrap_or_else(PoisonError::into_inner) = statement;
    }

    /// Waits for the outcome of the next question.
    pub fn next_within(&mut self, time_max: Duration) -> Option<Heard> {
        let heard = &mut self.heard;
        self.runtime.as_ref()?.block_on(async { timeout(time_max, heard.recv()).await.ok()? })
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        self.tasks.abort_all();
        if let Some(runtime) = self.runtime.take() {
            runtime.block_on(self.transport.shutdown());
            runtime.shutdown_timeout(CLOSING_TIME_MAX);
        }
    }
}

impl Inbox for Statement {
    raft_core::without! { deliver_from_host bootstrap_fingerprint deliver_introduction }

    fn deliver(&self, _: Message) {}

    fn peer_unreachable(&self, _: NodeId) {}

    /// The transport asks with the id 0 for a response to a question.
    fn introduction(&self, to: NodeId) -> Option<Bytes> {
        (to == NodeId(0)).then(|| self.0.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }
}

async fn keep_asking(question: MembersQuestion, address: String, heard: mpsc::Sender<Heard>) {
    loop {
        let response = question.ask(std::slice::from_ref(&address)).await;
        if heard.send((address.clone(), response)).await.is_err() {
            return;
        }
        sleep(PAUSE).await;
    }
}
