//! Waits, positions and JSON at the ports of a service.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, try_join_all};
use raft_core::{ClusterId, NodeId};
use raft_server::HistoryId;
use raft_server::kv::protocol::MemberChange;
use raft_server::loopback_ports::LoopbackPorts;
use raft_server::service::config::ProgramKind;
use raft_server::service::{Action, Error, Role, Running, Service, Surroundings};
use raft_server::typed::InMemory;
use raft_transport_quic::tls::PeerIdentity;
use raft_transport_quic::tls::issuer::Template;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::service::{CLUSTER, Command, Raw, Site, Sum, refused, service};

const JSON: &str = "Content-Type: application/json\r\n";

/// A client of the JSON port that makes a connection for each request.
#[derive(Clone)]
struct Https(tokio_rustls::TlsConnector, SocketAddr);

impl Site {
    fn json_setting(&self) -> String {
        format!("listen_json = '{}'\n", self.ports.tcp().next().unwrap())
    }

    fn https(&self, cluster: ClusterId, name: &str) -> Https {
        self.https_as(name, &PeerIdentity::Client { cluster, name: name.into() })
    }

    fn https_as(&self, stem: &str, holder: &PeerIdentity) -> Https {
        let files = self.issue(stem, holder);
        let mut roots = rustls::RootCertStore::empty();
        roots
            .add_parsable_certificates(CertificateDer::pem_file_iter(&files.ca).unwrap().flatten());
        let chain = vec![CertificateDer::from_pem_file(&files.certificate).unwrap()];
        let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();
        let config = rustls::ClientConfig::builder().with_root_certificates(roots);
        let config = config.with_client_auth_cert(chain, key).unwrap();
        Https(Arc::new(config).into(), self.ports.tcp().next().unwrap())
    }

    /// A client over TCP checks the host name of the node.
    fn certify_localhost(&self) {
        let authority = Template::cluster_authority("nodes").self_signed().unwrap();
        let path = |name| self.directory.path().join(name);
        std::fs::write(
            path("ca.pem"),
            std::fs::read_to_string(path("ca.pem")).unwrap() + &authority.pem(),
        )
        .unwrap();
        let node =
            Template::holder("node", &PeerIdentity::Node { cluster: CLUSTER, node: NodeId(1) });
        let node = node.host_name("localhost").signed_by(&authority.into_issuer()).unwrap();
        std::fs::write(path("node.pem"), node.pem()).unwrap();
        std::fs::write(path("node.key"), node.key_pem()).unwrap();
    }

    async fn serve_json(&self, service: Service<InMemory<Sum>>, further: &str) -> Running {
        self.certify_localhost();
        let running = self.start(service, &(self.json_setting() + further)).await;
        while running.node.open_session("test").await.is_err() {
            running.node.leading().await.unwrap();
        }
        running
    }
}

impl Https {
    /// The status and the body.
    async fn send(&self, head: &str, body: &[u8]) -> std::io::Result<(u16, Value)> {
        let stream = tokio::net::TcpStream::connect(self.1).await?;
        let mut stream = self.0.connect("localhost".try_into().unwrap(), stream).await?;
        stream
            .write_all(format!("{head}Host: localhost\r\nConnection: close\r\n\r\n").as_bytes())
            .await?;
        stream.write_all(body).await?;
        stream.flush().await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        let (_, body) = response.split_once("\r\n\r\n").ok_or(std::io::ErrorKind::UnexpectedEof)?;
        Ok((response[9..12].parse().unwrap(), serde_json::from_str(body)?))
    }

    async fn post_with(&self, route: &str, headers: &str, body: &str) -> (u16, Value) {
        let head =
            format!("POST /v1/{route} HTTP/1.1\r\n{headers}Content-Length: {}\r\n", body.len());
        self.send(&head, body.as_bytes()).await.unwrap()
    }

    async fn post(&self, route: &str, body: Value) -> (u16, Value) {
        self.post_with(route, JSON, &body.to_string()).await
    }

    async fn ok(&self, route: &str, body: Value) -> Value {
        let (status, response) = self.post(route, body).await;
        assert_eq!(status, 200, "{response}");
        response
    }
}

/// The status, the code and the effect of an error, and a part of its message.
#[track_caller]
fn fails((status, body): (u16, Value), expected: &str, text: &str) {
    let word = |field: &str| body[field].as_str().unwrap_or_default();
    assert_eq!(format!("{status} {} {}", word("error"), word("effect")), expected, "{body}");
    assert!(word("message").contains(text), "{body}");
}

#[tokio::test]
async fn json_command_is_executed_once_and_each_error_says_whether_it_had_an_effect() {
    let site = Site::new();
    let _running = site.serve_json(service(), "").await;
    let web = site.https(CLUSTER, "web");
    let session = web.ok("sessions", json!({})).await["session"].clone();
    let add = |serial, number| json!({ "session": session, "serial": serial, "command": { "Add": number } });
    for _ in 0..2 {
        assert_eq!(web.ok("commands", add(1, 2)).await["output"], 2);
    }
    fails(web.post("commands", add(1, 5)).await, "409 id_reused none", "next serial");
    let position = web.ok("commands", add(2, 1)).await["position"].clone();
    fails(web.post("commands", add(1, 2)).await, "410 session_ended unknown", "earlier one");
    fails(
        site.https(CLUSTER, "other").post("commands", add(3, 1)).await,
        "410 session_ended unknown",
        "",
    );
    assert_eq!(
        web.ok("queries", json!({ "query": 1, "at_least": position })).await["answer"],
        "xxx"
    );
    let future = json!({ "query": 1, "at_least": format!("{}000", position.as_str().unwrap()) });
    fails(web.post("queries", future).await, "503 unavailable none", "too old");
    let foreign = json!({ "query": 1, "at_least": "0000000000000007-1" });
    fails(web.post("queries", foreign).await, "409 other_history none", "restored");
}

#[tokio::test]
async fn certificate_of_a_node_opens_the_json_port_only_for_a_member() {
    let site = Site::new();
    let _running = site.serve_json(service(), "").await;
    let [member, other] = [1, 2].map(|node| {
        site.https_as("holder", &PeerIdentity::Node { cluster: CLUSTER, node: NodeId(node) })
    });
    member.ok("sessions", json!({})).await;
    other.send(&format!("POST /v1/sessions HTTP/1.1\r\n{JSON}"), &[]).await.unwrap_err();
}

#[tokio::test]
async fn service_that_joins_without_roles_serves_neither_port() {
    let (site, ports) = (Site::new(), LoopbackPorts::reserve(2, 0).unwrap());
    site.certify_localhost();
    let [mut joining, _] = site.pair(ProgramKind::Typed, &site.json_setting(), &ports);
    let [_, mut founder] = site.pair(ProgramKind::Typed, "", &ports);
    let mut role = Role::default();
    (role.clients, role.administer) = (vec!["admin".to_owned()], true);
    (joining.bootstrap, founder.roles) = (false, vec![role]);
    let added = founder.members.remove(0);
    let address = founder.members[0].client.clone();
    let _founder = service().start(founder, Surroundings::default()).await.unwrap();
    let joined = service().start(joining, Surroundings::default()).await.unwrap();
    let add = MemberChange::Add {
        node: NodeId(1),
        peer_address: added.peer,
        client_address: added.client,
        incarnation: None,
    };
    let admin = site.client_at::<Sum>("admin", address);
    admin.client().change_membership(add, None).await.unwrap();
    joined.node.wait_for_leader(Duration::from_secs(60)).await.unwrap();

    let response = site.https(CLUSTER, "web").post("queries", json!({ "query": 1 })).await;
    fails(response, "503 unavailable none", "it has joined without roles");
    refused(site.client::<Sum>("web").read(&1).await, "lacks the right `query`");
}

#[tokio::test]
async fn bad_json_gets_the_field_and_the_reason_and_never_reaches_the_log() {
    let site = Site::new();
    let running = site.serve_json(service(), "").await;
    let (web, proposals) =
        (site.https(CLUSTER, "web"), running.node.status().await.counters.proposals);
    let nested = format!(r#"{{"command":{}"#, r#"{"Nested":"#.repeat(10_000));
    for (body, text) in [
        (r#"{"command":{"Add":"one"}}"#, "command.Add: invalid type: string"),
        (r#"{"command":"Sub"}"#, "unknown variant `Sub`"),
        (r#"{"comand":"Diverge"}"#, "unknown field `comand`"),
        (r#"{"session":7,"serial":1,"command":"Diverge"}"#, "session: invalid type: integer"),
        (r#"{"session":"7","serial":0,"command":"Diverge"}"#, "serial: invalid value"),
        (r#"{"session":"7","command":"Diverge"}"#, "both"),
        (r#"{"command":"Diverge"} {}"#, "trailing"),
        ("", "EOF"),
        (&nested, "command.Nested"),
    ] {
        fails(web.post_with("commands", JSON, body).await, "400 invalid none", text);
    }
    fails(web.post("queries", json!({ "query": 0 })).await, "400 invalid none", "divide by zero");
    fails(
        web.post("waits", json!({ "query": 1, "after": "x" })).await,
        "400 invalid none",
        "after",
    );
    let large = " ".repeat(3 << 20);
    fails(web.post_with("commands", JSON, &large).await, "413 too_large none", "limit of 2097152");
    let head = format!("POST /v1/commands HTTP/1.1\r\n{JSON}Transfer-Encoding: chunked\r\n");
    let chunked = format!("{:x}\r\n{large}\r\n0\r\n\r\n", large.len());
    fails(web.send(&head, chunked.as_bytes()).await.unwrap(), "413 too_large none", "limit");
    assert_eq!(running.node.status().await.counters.proposals, proposals);
    let native = site.client::<Sum>("web");
    refused(
        site.client::<Raw>("web").propose(&Raw(vec![9; 3 << 20])).await,
        "larger than the limit",
    );
    assert_eq!(native.read(&1).await.unwrap(), "");
}

#[tokio::test]
async fn json_needs_a_certificate_of_the_cluster_its_role_the_consent_of_the_program_and_no_web_page()
 {
    let site = Site::new();
    let service = service().authorize(|caller, action| match action {
        Action::Command(Command::Add(13)) | Action::Query(13) => {
            Err(format!("not for {caller}").into())
        }
        Action::Command(_) | Action::Query(_) | Action::Administer(_) => Ok(()),
    });
    let roles = "[[roles]]\nclients = ['web']\ncommand = true\n[[roles]]\nclients = ['reader']\nquery = true\n";
    let _running = site.serve_json(service, roles).await;
    let [web, reader] = ["web", "reader"].map(|name| site.https(CLUSTER, name));
    let add = |number| json!({ "command": { "Add": number } });
    fails(web.post("commands", add(13)).await, "403 denied none", "not for web");
    fails(web.post("waits", json!({ "query": 1 })).await, "403 denied none", "right `query`");
    fails(reader.post("waits", json!({ "query": 13 })).await, "403 denied none", "not for reader");
    fails(reader.post("sessions", json!({})).await, "403 denied none", "right `command`");
    let (of_page, one) = (format!("{JSON}Origin: https://example.org\r\n"), add(1).to_string());
    fails(web.post_with("commands", &of_page, &one).await, "403 denied none", "Origin");
    fails(
        web.post_with("commands", "Content-Type: text/plain\r\n", &one).await,
        "415 invalid none",
        "Content-Type",
    );
    let head = format!("POST /v1/commands HTTP/1.1\r\n{JSON}Content-Length: {}\r\n", one.len());
    site.https(ClusterId(8), "web").send(&head, one.as_bytes()).await.unwrap_err();
    assert_eq!(reader.ok("queries", json!({ "query": 1 })).await["answer"], "");
}

/// A service that tells of each query that it permits, and permits none once the flag is set.
fn watched() -> (Service<InMemory<Sum>>, mpsc::UnboundedReceiver<()>, Arc<AtomicBool>) {
    let ((sender, queries), is_withdrawn) =
        (mpsc::unbounded_channel(), Arc::new(AtomicBool::new(false)));
    let flag = Arc::clone(&is_withdrawn);
    let service = service().authorize(move |_, action| match action {
        Action::Query(_) if flag.load(Ordering::SeqCst) => Err("withdrawn".into()),
        Action::Query(_) => Ok(sender.send(())?),
        Action::Command(_) | Action::Administer(_) => Ok(()),
    });
    (service, queries, is_withdrawn)
}

#[tokio::test]
async fn json_wait_ends_with_a_change_with_its_time_and_with_a_shutdown() {
    let (site, (service, mut queries, _)) = (Site::new(), watched());
    let running = site.serve_json(service, "").await;
    let web = site.https(CLUSTER, "web");
    let wait =
        |last: &Value, millis| json!({ "query": 1, "after": last["token"], "timeout_ms": millis });
    let first = web.ok("waits", json!({ "query": 1 })).await;
    assert_eq!(web.ok("waits", wait(&first, 1)).await["changed"], false);
    while queries.try_recv().is_ok() {}
    let change = async {
        queries.recv().await;
        web.ok("commands", json!({ "command": { "Add": 1 } })).await
    };
    let (second, _) = tokio::join!(web.ok("waits", wait(&first, 60_000)), change);
    assert_eq!((&second["answer"], &second["changed"]), (&json!("x"), &json!(true)));
    while queries.try_recv().is_ok() {}
    let stop = async {
        queries.recv().await;
        tokio::time::timeout(Duration::from_secs(25), running.shut_down()).await.unwrap().unwrap();
    };
    fails(
        tokio::join!(web.post("waits", wait(&second, 60_000)), stop).0,
        "503 unavailable none",
        "",
    );
}

#[tokio::test]
async fn withdrawn_access_ends_a_wait_without_a_further_answer() {
    let (site, (service, mut queries, is_withdrawn)) = (Site::new(), watched());
    let _running = site.start(service, "").await;
    let sum = site.client::<Sum>("web");
    for changes in [true, false] {
        is_withdrawn.store(false, Ordering::SeqCst);
        let mut follower = sum.follow(&1);
        follower.next().await.unwrap();
        while queries.try_recv().is_ok() {}
        let withdraw = async {
            queries.recv().await;
            is_withdrawn.store(true, Ordering::SeqCst);
            sum.propose(&Command::Add(changes.into())).await.unwrap();
        };
        refused(tokio::join!(follower.next(), withdraw).0, "withdrawn");
    }
}

#[tokio::test]
async fn call_that_is_dropped_leaves_its_wait_to_the_next_call() {
    let (site, (service, mut queries, _)) = (Site::new(), watched());
    let _running = site.start(service, "").await;
    let sum = site.client::<Sum>("web");
    let mut follower = sum.follow(&1);
    follower.next().await.unwrap();
    for _ in 0..200 {
        assert!(follower.next().now_or_never().is_none());
    }
    sum.propose(&Command::Add(1)).await.unwrap();
    assert_eq!(follower.next().await.unwrap(), "x");
    assert!(std::iter::from_fn(|| queries.try_recv().ok()).count() < 100);
}

/// A connection has at most 1,024 other requests in flight.
#[tokio::test]
async fn many_waits_on_one_connection_block_no_command_and_all_get_the_change() {
    let (site, (service, mut queries, _)) = (Site::new(), watched());
    let _running = site.start(service, "").await;
    let sum = site.client::<Sum>("web");
    let mut followers = Vec::from_iter((0..1_500).map(|_| sum.follow(&1)));
    try_join_all(followers.iter_mut().map(|it| it.next())).await.unwrap();
    while queries.try_recv().is_ok() {}
    let change = async {
        for _ in 0..1_500 {
            queries.recv().await;
        }
        sum.propose_with_position(&Command::Add(2)).await.unwrap()
    };
    let (answers, (output, mut position)) =
        tokio::join!(try_join_all(followers.iter_mut().map(|it| it.next())), change);
    assert!(output == 2 && answers.unwrap().iter().all(|it| it == "xx"));
    assert_eq!(sum.read_at_least(&1, position).await.unwrap().0, "xx");
    position.history = Some(HistoryId(7));
    assert!(matches!(sum.read_at_least(&1, position).await, Err(Error::Invalid { .. })));
}

#[tokio::test]
async fn waits_beyond_the_budget_of_their_client_are_refused() {
    let site = Site::new();
    let limits =
        "limit_connection_response_bytes = '64KiB'\nlimit_identity_response_bytes = '64KiB'\n";
    let _running = site.serve_json(service(), limits).await;
    let (web, ended) = (site.https(CLUSTER, "web"), AtomicUsize::new(0));
    let token = web.ok("waits", json!({ "query": 1 })).await["token"].clone();
    let responses = join_all((0..30).map(|_| async {
        let response = web.post("waits", json!({ "query": 1, "after": token })).await;
        if ended.fetch_add(1, Ordering::SeqCst) == 0 {
            fails(response.clone(), "503 unavailable none", "limit_identity_response_bytes");
            web.ok("commands", json!({ "command": { "Add": 1 } })).await;
        }
        response.0
    }));
    assert!(responses.await.iter().filter(|&&status| status == 200).count() >= 20);
}
