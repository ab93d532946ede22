//! A typed state machine as a service, through its client port and its routes.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{select_all, try_join_all};
use raft_core::{ClusterId, MembershipChange, NodeId, Priority};
use raft_server::certificates::{Authority, Validity};
use raft_server::loopback_ports::LoopbackPorts;
use raft_server::service::config::{self, Config, ConfigError, ProgramKind};
use raft_server::service::{
    Action, Client, ClientConfig, Consistency, Error, Running, Service, Surroundings, TlsFiles,
    TlsIdentity, TypedClient,
};
use raft_server::typed::{InMemory, RequestTypes, TypedMachine};
use raft_server::{NodeHandle, ProblemKind};
use raft_transport_quic::tls::PeerIdentity;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Notify, mpsc};

pub(super) const CLUSTER: ClusterId = ClusterId(7);

#[derive(Serialize, Deserialize)]
pub(super) struct Sum(usize);

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    Add(usize),
    Nested(Box<Self>),
    /// Adds another number at each member.
    Diverge,
}

impl TypedMachine for Sum {
    type Command = Command;
    type Output = usize;
    type Query = usize;
    type Answer = String;

    fn execute(&mut self, command: Command) -> usize {
        static EXECUTIONS: AtomicUsize = AtomicUsize::new(0);
        self.0 += match command {
            Command::Add(number) => number,
            Command::Nested(_) => 0,
            Command::Diverge => EXECUTIONS.fetch_add(1, Ordering::Relaxed),
        };
        self.0
    }

    fn answer(&self, divisor: usize) -> String {
        "x".repeat(self.0 / divisor)
    }
}

/// A client that sends any bytes as a command.
pub(super) struct Raw(pub(super) Vec<u8>);

impl Serialize for Raw {
    fn serialize<S: serde::Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeTuple;
        let mut tuple = out.serialize_tuple(0)?;
        self.0.iter().try_for_each(|byte| tuple.serialize_element(byte))?;
        tuple.end()
    }
}

impl<'a> Deserialize<'a> for Raw {
    fn deserialize<D: serde::Deserializer<'a>>(input: D) -> Result<Self, D::Error> {
        Vec::deserialize(input).map(Self)
    }
}

impl RequestTypes for Raw {
    type Command = Self;
    type Output = usize;
    type Query = ();
    type Answer = ();
}

pub(super) fn service() -> Service<InMemory<Sum>> {
    Service::new(|_| Ok(InMemory(Sum(0))))
}

/// The files and ports of a cluster of one node.
pub(super) struct Site {
    pub(super) directory: tempfile::TempDir,
    authority: Authority,
    pub(super) ports: LoopbackPorts,
}

impl Site {
    pub(super) fn new() -> Self {
        let (directory, authority) =
            (tempfile::tempdir().unwrap(), Authority::new("test").unwrap());
        std::fs::write(directory.path().join("ca.pem"), authority.certificate_pem()).unwrap();
        let site = Self { directory, authority, ports: LoopbackPorts::reserve(2, 1).unwrap() };
        site.issue("node", &PeerIdentity::Node { cluster: CLUSTER, node: NodeId(1) });
        site
    }

    pub(super) fn issue(&self, name: &str, holder: &PeerIdentity) -> TlsFiles {
        let [ca, certificate, key] = ["ca.pem", &format!("{name}.pem"), &format!("{name}.key")]
            .map(|it| self.directory.path().join(it));
        self.authority
            .issue(holder, Validity::ten_years())
            .unwrap()
            .write(&certificate, &key)
            .unwrap();
        TlsFiles { ca, certificate, key }
    }

    fn config(&self, kind: ProgramKind, further: &str) -> Result<Config, ConfigError> {
        let (udp, path) =
            (Vec::from_iter(self.ports.udp()), self.directory.path().join("node.toml"));
        let text = format!(
            "cluster_id = '{CLUSTER}'\nnode_id = 1\ndata_dir = 'data'\nbootstrap = true\nlisten_http = 'off'\n\
             tls_ca = 'ca.pem'\ntls_certificate = 'node.pem'\ntls_key = 'node.key'\nshutdown_grace = '60s'\n\
             members = [{{ id = 1, peer = '{}', client = '{}' }}]\n{further}",
            udp[0], udp[1]
        );
        std::fs::write(&path, text).unwrap();
        Ok(config::load_for(kind, Default::default(), Some(&path))?.0)
    }

    /// Those of two founders. The second one has these ports.
    pub(super) fn pair(
        &self,
        kind: ProgramKind,
        further: &str,
        ports: &LoopbackPorts,
    ) -> [Config; 2] {
        let mut first = self.config(kind, further).unwrap();
        let [peer, client] = Vec::from_iter(ports.udp())[..] else { panic!("two ports") };
        first.members.push(format!("2={peer}/{client}").parse().unwrap());
        let mut second = first.clone();
        (second.node, second.data_dir) = (NodeId(2), self.directory.path().join("second"));
        (second.listen.peer, second.listen.client) = (peer, Some(client));
        second.tls =
            Some(self.issue("second", &PeerIdentity::Node { cluster: CLUSTER, node: second.node }));
        [first, second]
    }

    pub(super) async fn start(&self, service: Service<InMemory<Sum>>, further: &str) -> Running {
        service
            .start(self.config(ProgramKind::Typed, further).unwrap(), Surroundings::default())
            .await
            .unwrap()
    }

    fn address(&self) -> String {
        self.ports.udp().nth(1).unwrap().to_string()
    }

    pub(super) fn client<M: RequestTypes>(&self, name: &str) -> TypedClient<M> {
        self.client_at(name, self.address())
    }

    pub(super) fn client_at<M: RequestTypes>(&self, name: &str, address: String) -> TypedClient<M> {
        let files = self.issue(name, &PeerIdentity::Client { cluster: CLUSTER, name: name.into() });
        let mut config = ClientConfig::new(vec![address], TlsIdentity::load(&files).unwrap());
        config.timeout = Duration::from_secs(60);
        TypedClient::new(Client::new(config).unwrap())
    }
}

#[track_caller]
pub(super) fn refused<T: std::fmt::Debug>(result: Result<T, Error>, text: &str) {
    assert!(
        matches!(&result, Err(Error::Invalid { reason }) if reason.contains(text)),
        "{result:?}"
    );
}

#[tokio::test]
async fn bad_requests_fail_alone_and_never_reach_the_log() {
    let site = Site::new();
    let running = site.start(service(), "").await;
    let (sum, raw) = (site.client::<Sum>("web"), site.client::<Raw>("web"));
    assert_eq!(raw.propose(&Raw(vec![1, 1, 0, 5])).await.unwrap(), 0);
    let proposals = running.node.status().await.counters.proposals;
    refused(raw.propose(&Raw(vec![9])).await, "cannot decode");
    refused(raw.propose(&Raw(vec![0, 1, 1])).await, "further bytes");
    refused(raw.propose(&Raw(vec![1; 500_000])).await, "nested too deeply");
    refused(sum.read(&0).await, "divide by zero");
    refused(sum.client().get("key".into()).await, "no key-value server");
    assert_eq!(running.node.status().await.counters.proposals, proposals);
    assert_eq!(sum.propose(&Command::Add(9 << 20)).await.unwrap(), 9 << 20);
    refused(sum.read(&1).await, "too large");
}

#[tokio::test]
async fn request_needs_its_role_and_the_consent_of_the_program() {
    let (site, roles) = (Site::new(), ["query", "command", "administer"]);
    let service = service().authorize(|caller, action| match action {
        Action::Command(Command::Add(13))
        | Action::Query(13)
        | Action::Administer("compact the log") => Err(format!("not for {caller}").into()),
        Action::Command(_) | Action::Query(_) | Action::Administer(_) => Ok(()),
    });
    let tables = roles.map(|it| format!("[[roles]]\nclients = ['{it}']\n{it} = true\n"));
    let (_running, address) = (site.start(service, &tables.concat()).await, site.address());
    for name in roles {
        let sum = site.client::<Sum>(name);
        let now = raft_server::kv::protocol::RecordedMoment::Now;
        let outcomes = [
            ("query", sum.read(&1).await.map(drop)),
            ("command", sum.propose(&Command::Add(1)).await.map(drop)),
            ("administer", sum.upgrade().await.map(drop)),
            ("administer", sum.client().transfer(Some(NodeId(1))).await.map(drop)),
            ("administer", sum.client().save_snapshot(&address).await.map(drop)),
            ("administer", sum.client().recording(&address, now).await.map(drop)),
        ];
        for (right, outcome) in outcomes {
            if right == name {
                outcome.unwrap()
            } else {
                refused(outcome, &format!("lacks the right `{right}`"))
            }
        }
    }
    let [query, command, admin] = roles.map(|name| site.client::<Sum>(name));
    refused(query.read(&13).await, "not for query");
    refused(command.propose(&Command::Add(13)).await, "not for command");
    refused(admin.client().compact_log(&address).await, "not for administer");
}

#[tokio::test]
async fn without_roles_only_the_administrator_administers() {
    let site = Site::new();
    let (_running, address) = (site.start(service(), "").await, site.address());
    let [web, admin] = ["web", "admin"].map(|name| site.client::<Sum>(name));
    web.propose(&Command::Add(1)).await.unwrap();
    web.read(&1).await.unwrap();
    refused(web.upgrade().await, "lacks the right `administer`");
    refused(web.client().save_snapshot(&address).await.map(drop), "only `admin` and the members");
    admin.client().save_snapshot(&address).await.map(drop).unwrap();
}

#[tokio::test]
async fn authorize_for_the_settings_adds_to_that_of_the_service() {
    let refusing = |number| {
        move |_: &str, action: Action<'_, Sum>| match action {
            Action::Command(&Command::Add(it)) if it == number => {
                Err(format!("not {number}").into())
            }
            Action::Command(_) | Action::Query(_) | Action::Administer(_) => Ok(()),
        }
    };
    let inner = move |service: Service<_>, _: toml::Table| service.authorize(refusing(1));
    let site = Site::new();
    let _running = site.start(service().settings("", inner).authorize(refusing(2)), "").await;
    for number in [1, 2] {
        refused(
            site.client::<Sum>("web").propose(&Command::Add(number)).await,
            &format!("not {number}"),
        );
    }
}

#[tokio::test]
async fn routes_in_another_server_have_the_metric_of_every_alert() {
    let (site, (sender, mut routes)) = (Site::new(), mpsc::unbounded_channel());
    let service =
        service().task(move |it| std::future::ready(sender.send(it.routes).map_err(Into::into)));
    let running = site.start(service, "limit_connection_response_bytes = '256KiB'").await;
    let server = axum::Router::new().nest("/raft", routes.recv().await.unwrap());

    let sum = site.client::<Sum>("web");
    sum.propose(&Command::Add(200 << 10)).await.unwrap();
    try_join_all((0..20).map(|_| sum.read(&1))).await.unwrap();
    let page = get(server, "/raft/metrics").await;
    assert!(page.contains("\nraft_client_response_bytes_peak 204803\n"), "{page}");
    let alerts = include_str!("../monitoring/alerts.yml").split([' ', '(', '\n']);
    // Prometheus adds the first, and only a cluster with a witness has the second.
    let is_expected = |name: &&str| !["up", "raft_full_copies"].contains(name);
    let names: Vec<_> =
        alerts.filter_map(|it| Some(it.split_once("{job")?.0)).filter(is_expected).collect();
    assert!(
        names.len() > 20 && names.iter().all(|it| page.contains(&format!("\n{it}"))),
        "{names:?}\n{page}"
    );

    let status = running.node.status().await;
    assert!(raft_server::metrics::text(&status).contains("\nraft_tls_certificate_expiry"));
    assert_eq!(serde_json::to_value(&status).unwrap()["counters"]["voters_connected"], 1);
    let error = running.node.transfer_leadership(Some(NodeId(9))).await.unwrap_err();
    assert_eq!(error, serde_json::from_value(serde_json::json!(error)).unwrap());
}

#[tokio::test]
async fn service_and_key_value_server_refuse_what_belongs_to_the_other() {
    let (typed, keys) = (Site::new(), Site::new());
    for (kind, line, text) in [
        (ProgramKind::Typed, "quota_bytes = 1", "quota_bytes"),
        (ProgramKind::Typed, "roles = [{ clients = ['a'], read = [''] }]", "only `query`"),
        (ProgramKind::KeyValue, "roles = [{ clients = ['a'], query = true }]", "only `read`"),
    ] {
        assert!(typed.config(kind, line).unwrap_err().to_string().contains(text));
    }
    let start = |site: &Site| {
        raft_server_daemon::start(
            site.config(ProgramKind::KeyValue, "").unwrap(),
            Default::default(),
        )
    };
    let server = start(&keys).await.unwrap();
    refused(keys.client::<Sum>("web").read(&1).await, "is a key-value server");
    server.shut_down().await.unwrap();
    typed.start(service(), "").await.shut_down().await.unwrap();
    let config = keys.config(ProgramKind::Typed, "").unwrap();
    for failure in [
        start(&typed).await.unwrap_err(),
        service().start(config, Surroundings::default()).await.unwrap_err(),
    ] {
        assert!(failure.to_string().contains("another program"), "{failure}");
    }
}

/// A program that kept it would begin an empty cluster at a start without its volume.
#[tokio::test]
async fn service_refuses_bootstrap_once_it_has_had_a_leader() {
    let site = Site::new();
    let running = site.start(service(), "").await;
    assert_eq!(site.client::<Sum>("web").propose(&Command::Add(2)).await.unwrap(), 2);
    running.shut_down().await.unwrap();

    let mut config = site.config(ProgramKind::Typed, "").unwrap();
    let started = service().start(config.clone(), Surroundings::default()).await;
    let failure = started.unwrap_err().to_string();
    assert!(failure.contains("remove the flag --bootstrap"), "{failure}");
    config.bootstrap = false;
    let _running = service().start(config, Surroundings::default()).await.unwrap();
    assert_eq!(site.client::<Sum>("web").propose(&Command::Add(1)).await.unwrap(), 3);
}

/// Sessions need an agreement of the members, which a witness must not hold up.
#[tokio::test]
async fn witness_opens_no_state_machine_and_its_clients_reach_the_full_member() {
    let (site, ports) = (Site::new(), LoopbackPorts::reserve(2, 0).unwrap());
    let roles =
        "roles = [{ clients = ['web'], command = true }, { clients = ['ops'], administer = true }]";
    let [mut witness, mut full] = site.pair(ProgramKind::Typed, roles, &ports);
    (witness.witnesses, full.witnesses) = (vec![1], vec![1]);
    let unopened = Service::<InMemory<Sum>>::new(|_| Err("it is opened".into()));
    let _witness = unopened.start(witness, Surroundings::default()).await.unwrap();
    let _full = service().start(full, Surroundings::default()).await.unwrap();

    let [web, ops] = ["web", "ops"].map(|name| site.client::<Sum>(name));
    assert_eq!(web.propose(&Command::Add(2)).await.unwrap(), 2);
    let now = raft_server::kv::protocol::RecordedMoment::Now;
    refused(web.client().recording(&site.address(), now).await, "lacks the right");
    ops.client().recording(&site.address(), now).await.unwrap();
}

#[tokio::test]
async fn task_that_fails_or_panics_is_a_problem_of_a_node_that_keeps_serving() {
    let (site, (sender, mut servings)) = (Site::new(), mpsc::unbounded_channel());
    let service = service()
        .task(move |it| std::future::ready(sender.send(it).map_err(Into::into)))
        .task(async |_| Err("cannot reach db://app:secret@db".into()))
        .task(async |_| panic!("a secret value"));
    let running = site.start(service, "").await;
    let sum = site.client::<Sum>("web");
    assert_eq!(sum.propose(&Command::Add(1)).await.unwrap(), 1);
    let problem = sum.client().status_of(&site.address()).await.unwrap().problem.unwrap();
    assert!(problem.starts_with("task "), "{problem}");
    let routes = servings.recv().await.unwrap().routes;
    let explanation = get(routes.clone(), "/explain").await;
    for part in ["task 2 of the program has failed", "task 3 of the program has panicked"] {
        assert!(explanation.contains(part), "{explanation}");
    }
    for path in ["/explain", "/v1/explain", "/v1/overview", "/v1/status", "/readyz?verbose"] {
        let page = get(routes.clone(), path).await;
        assert!(!page.contains("secret"), "{path}: {page}");
    }
    let problems = running.node.problems().await;
    assert!(problems.len() == 2 && problems.iter().all(|it| !it.kind.fails_readiness()));
}

/// `shutdown_grace` is a minute, so that a wait for the last task would take 30 seconds.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_drain_and_see_their_leadership_end_and_one_that_ignores_the_signal_delays_nothing() {
    let (site, (sender, mut said)) = (Site::new(), mpsc::unbounded_channel());
    let of_leader = sender.clone();
    let service = service()
        .task(move |serving| {
            let (say, shutdown) = (sender.clone(), serving.shutdown.wait());
            async move {
                shutdown.await;
                for _ in 0..50 {
                    serving.machine.propose(&Command::Add(1)).await?;
                }
                Ok(say.send("drained")?)
            }
        })
        .task(move |serving| {
            let say = of_leader.clone();
            async move {
                let leading = serving.machine.node().leading().await?;
                say.send("leads")?;
                leading.ended().await;
                Ok(say.send("has led")?)
            }
        })
        .task(async |_| std::future::pending().await);
    let running = site.start(service, "").await;
    assert_eq!(said.recv().await, Some("leads"));
    tokio::time::timeout(Duration::from_secs(29), running.shut_down()).await.unwrap().unwrap();
    assert_eq!([said.try_recv(), said.try_recv()], [Ok("drained"), Ok("has led")]);
}

#[tokio::test]
async fn task_that_does_not_finish_draining_is_dropped_before_the_grace_ends() {
    let (site, is_draining) = (Site::new(), Arc::new(Notify::new()));
    let held = Arc::clone(&is_draining);
    let service = service().task(move |serving| {
        let (shutdown, held) = (serving.shutdown.wait(), Arc::clone(&held));
        async move {
            shutdown.await;
            held.notify_one();
            std::future::pending().await
        }
    });
    let mut config = site.config(ProgramKind::Typed, "").unwrap();
    config.shutdown_grace = Duration::from_secs(10);
    let running = service.start(config, Surroundings::default()).await.unwrap();
    running.node.leading().await.unwrap();
    running.shut_down().await.unwrap();
    assert!(is_draining.notified().now_or_never().is_some());
    assert_eq!(Arc::strong_count(&is_draining), 1, "the task is dropped");
}

#[tokio::test]
async fn leader_whose_essential_task_is_down_is_not_ready_and_hands_over() {
    let (site, ports) = (Site::new(), LoopbackPorts::reserve(2, 0).unwrap());
    let (broken, broken_node) = tokio::sync::watch::channel(None);
    let service = service().essential_task(move |serving| {
        let (mut broken, own) = (broken_node.clone(), serving.machine.node().identity().node);
        async move {
            broken.wait_for(|it| *it == Some(own)).await?;
            Err("the port is in use".into())
        }
    });
    let configs = site.pair(ProgramKind::Typed, "", &ports);
    let starts = configs.map(|it| service.clone().start(it, Surroundings::default()));
    let members = try_join_all(starts).await.unwrap();
    let leads = |at: usize| members[at].node.leading().map(move |_| at).boxed();
    let (first, ..) = select_all([leads(0), leads(1)]).await;
    let node = &members[first].node;
    broken.send(Some(node.identity().node)).unwrap();
    tokio::time::timeout(Duration::from_secs(60), leads(1 - first)).await.unwrap();
    let problems = node.problems().await;
    let down = problems.iter().find(|it| it.kind == ProblemKind::EssentialTaskDown).unwrap();
    assert!(down.kind.fails_readiness() && !down.text.contains("in use"), "{down}");
}

/// The body of the response to a GET at these routes.
async fn get(routes: axum::Router, path: &str) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    tokio::spawn(async { axum::serve(listener, routes).await });
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}

#[tokio::test]
async fn pages_have_the_metrics_the_version_and_the_reads_of_the_program() {
    let (site, (sender, mut servings)) = (Site::new(), mpsc::unbounded_channel());
    let service = service()
        .version("1.7.0")
        .metrics(&1, |page, text| page.gauge("sum", "The sum", text.len() as u64))
        .metrics(&0, |page, _| page.gauge("quotient", "Its query panics", 0))
        .task(move |it| std::future::ready(sender.send(it).map_err(Into::into)));
    let running = site.start(service, "").await;
    let serving = servings.recv().await.unwrap();
    serving.machine.propose(&Command::Add(3)).await.unwrap();
    serving.machine.read(&1).await.unwrap();
    site.client::<Sum>("web").read(&1).await.unwrap();
    assert_eq!(running.node.queries_answered(), Some(2));

    let page = get(serving.routes.clone(), "/metrics").await;
    assert!(page.contains("\nsum 3\n") && !page.contains("quotient"), "{page}");
    assert!(page.ends_with("\nraft_program_metrics_missing 1\n# EOF\n"), "{page}");
    assert_eq!(page.matches("# EOF").count(), 1);
    let overview = get(serving.routes, "/v1/overview").await;
    assert!(overview.contains("+v1 (program 1.7.0)"), "{overview}");
}

const LEASES: &str = "lease = true";

/// Reads at both members, and asserts that their leader has a lease.
async fn assert_lease(nodes: [&NodeHandle; 2]) {
    let mut has_lease = false;
    for node in nodes {
        node.wait_for_leader(Duration::from_secs(60)).await.unwrap();
        node.read_barrier(raft_core::ReadConsistency::Leased).await.unwrap();
        has_lease |= node.status().await.raft.lease_end.is_some();
    }
    assert!(has_lease);
}

#[tokio::test]
async fn members_of_a_service_have_leases_and_compare_digests() {
    let (site, ports) = (Site::new(), LoopbackPorts::reserve(2, 0).unwrap());
    let configs = site.pair(ProgramKind::Typed, LEASES, &ports);
    let members =
        try_join_all(configs.map(|it| service().start(it, Surroundings::default()))).await.unwrap();
    let (sum, node) = (site.client::<Sum>("web"), &members[0].node);
    sum.propose(&Command::Add(2)).await.unwrap();
    assert_eq!(sum.read_with(&1, Consistency::Leased).await.unwrap(), "xx");
    assert_lease([node, &members[1].node]).await;
    sum.propose(&Command::Diverge).await.unwrap();
    let (change, time_max) = (
        MembershipChange::SetPriority { node: NodeId(1), priority: Priority(200) },
        Duration::from_secs(60),
    );
    node.change_membership_within(change, None, time_max).await.unwrap();
    let mut divergences = node.divergences();
    tokio::time::timeout(time_max, divergences.wait_for(|it| !it.is_empty()))
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test]
async fn leader_of_key_value_servers_has_a_lease() {
    let (site, ports) = (Site::new(), LoopbackPorts::reserve(2, 0).unwrap());
    let configs = site.pair(ProgramKind::KeyValue, LEASES, &ports);
    let servers = try_join_all(configs.map(|it| raft_server_daemon::start(it, Default::default())))
        .await
        .unwrap();
    site.client::<Sum>("web").client().get("key".into()).await.unwrap();
    assert_lease([&servers[0].node, &servers[1].node]).await;
}
