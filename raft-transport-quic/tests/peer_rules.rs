//! Peers whose certificates name hosts in place of nodes, peers without certificates, and the question of a node
//! that joins.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

use quinn::{AsyncUdpSocket, Runtime, TokioRuntime};
use raft_core::ports::{PeerAddress, Transport};
use raft_core::{ClusterId, Incarnation, LogIndex, MemberInfo, Membership, NodeId};
use raft_transport_quic::tls::issuer::Template;
use raft_transport_quic::tls::{
    AddressRules, AllowedNames, PeerIdentity, PeerRules, Protocol, TlsIdentity, TlsLoader,
};
use raft_transport_quic::{
    ClusterMember, MembersError, MembersQuestion, NameLookup, QuicConfig, QuicTransport,
    SimulatedUdp, UdpNetwork,
};
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;

use crate::authority::{Authority, CLUSTER, Issued, holder};
use crate::firewall::{Firewall, Rules, with_tcp_port};
use crate::raw::{Counting, ONE, TWO, WAIT_MAX, close_reason, raw_dial, start_with, vote};
use crate::renewal::reload;

/// The sockets of this machine, with a name server of the test: `node-N.test` is 127.0.0.N.
#[derive(Debug)]
struct Named;

impl SimulatedUdp for Named {
    fn bind(&self, address: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(UdpSocket::bind(address)?)
    }

    fn reports_closed(&self, _: SocketAddr) -> bool {
        false
    }

    fn endpoint_seed(&self) -> [u8; 32] {
        std::array::from_fn(|_| fastrand::u8(..))
    }

    fn lookup(&self, address: &str) -> NameLookup {
        let found = address.replace("node-", "127.0.0.").replace(".test", "").parse();
        Box::pin(async { Ok(vec![found.map_err(io::Error::other)?]) })
    }
}

fn ip(node: NodeId) -> IpAddr {
    Ipv4Addr::new(127, 0, 0, u8::try_from(node.get()).unwrap()).into()
}

fn load(issued: &Issued, holder: PeerIdentity) -> TlsIdentity {
    let stored = issued.store();
    TlsLoader::load_as(holder, stored.files.clone(), None, None).unwrap().identity().clone()
}

fn by_address() -> PeerRules {
    PeerRules::Address(AddressRules::default())
}

fn allowing(allowed: AllowedNames) -> PeerRules {
    let mut rules = AddressRules::default();
    rules.allowed = allowed;
    PeerRules::Address(rules)
}

fn with(node: NodeId, tls: TlsIdentity, rules: PeerRules) -> QuicConfig {
    let mut config = QuicConfig::new(tls.identity().cluster(), node, (ip(node), 0).into(), tls);
    (config.peer_rules, config.network) = (rules, UdpNetwork::simulated(Named));
    config.handshake_timeout = WAIT_MAX;
    config
}

/// A node at 127.0.0.N with a certificate for these hosts, and the common name `node-N`.
fn named(ca: &Authority, node: NodeId, hosts: &[&str]) -> QuicConfig {
    with(
        node,
        load(&ca.issue_for_hosts(&format!("node-{node}"), hosts), holder(node)),
        by_address(),
    )
}

fn usual(ca: &Authority, node: NodeId) -> QuicConfig {
    named(ca, node, &[&format!("node-{node}.test"), &ip(node).to_string()])
}

fn unauthenticated(cluster: ClusterId, node: NodeId) -> QuicConfig {
    let issued = Template::new("a node that runs without certificates").self_signed().unwrap();
    let holder = PeerIdentity::Node { cluster, node };
    let tls = TlsIdentity::self_signed(holder, &issued.pem(), &issued.key_pem()).unwrap();
    with(node, tls, PeerRules::Unauthenticated)
}

fn under(rules: PeerRules, mut config: QuicConfig) -> QuicConfig {
    config.peer_rules = rules;
    config
}

/// Lets a node dial another one, which it takes for node 2 and whose only peer is node 1. Returns why that fails.
fn dial(dialling: QuicConfig, accepting: QuicConfig) -> Result<(), String> {
    let (from, host) = (dialling.node, format!("node-{}.test", accepting.node));
    let (dialling, _) = start_with(dialling);
    let (accepting, received) = start_with(accepting);
    // The dials of the accepting node get no response.
    let silent = UdpSocket::bind((ip(ONE), 0)).unwrap();
    let port = silent.local_addr().unwrap().port();
    accepting.set_peers(&[PeerAddress::new(ONE, format!("node-1.test:{port}"))], None);
    let port = accepting.local_addr().port();
    dialling.set_peers(&[PeerAddress::new(TWO, format!("{host}:{port}"))], None);
    let began = std::time::Instant::now();
    while received.messages() == 0 {
        assert!(began.elapsed() < WAIT_MAX, "neither a message nor a refusal");
        // Both sides log what they count.
        if let Some(reason) = dialling.status().remove(0).last_error
            && accepting.accept_counts().failed > 0
        {
            return Err(reason);
        }
        dialling.send(vote(from, TWO));
        received.wait_at_most(WAIT_MAX / 10_000, |seen| seen.messages > 0);
    }
    Ok(())
}

#[track_caller]
fn assert_refused(dialling: QuicConfig, accepting: QuicConfig, expected: &str) {
    let reason = dial(dialling, accepting).expect_err(expected);
    assert!(reason.contains(expected), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_may_dial_from_an_address_that_its_certificate_names_in_any_way() {
    let ca = Authority::new("ours");
    for hosts in [&["127.0.0.1"][..], &["127.0.0.9", "unknown", "node-1.test"], &["*.test"], &[]] {
        assert_eq!(dial(named(&ca, ONE, hosts), usual(&ca, TWO)), Ok(()), "{hosts:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_is_refused_from_another_address_unless_that_check_is_off() {
    let ca = Authority::new("ours");
    let mut unchecked = AddressRules::default();
    unchecked.checks_source = false;
    for host in ["127.0.0.9", "node-9.test", "*.other"] {
        let expected = format!("from 127.0.0.1 is not valid for that address: it names {host}");
        assert_refused(named(&ca, ONE, &[host]), usual(&ca, TWO), &expected);
        let accepting = under(PeerRules::Address(unchecked.clone()), usual(&ca, TWO));
        assert_eq!(dial(named(&ca, ONE, &[host]), accepting), Ok(()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dialled_node_needs_a_certificate_for_the_dialled_host() {
    let ca = Authority::new("ours");
    let expected = "is not valid for the dialled host node-2.test: it names 127.0.0.2";
    assert_refused(usual(&ca, ONE), named(&ca, TWO, &["127.0.0.2"]), expected);
    assert_refused(usual(&ca, ONE), named(&ca, TWO, &[]), "it names no host");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_require_a_trusted_authority() {
    let (ca, other) = (Authority::new("ours"), Authority::new("other"));
    let foreign = |node: NodeId| {
        let issued = other.issue_for_hosts("foreign", &["*.test"]).with_trusted(&ca);
        with(node, load(&issued, holder(node)), by_address())
    };
    let expected = "is not a trusted authority here";
    assert_refused(foreign(ONE), usual(&ca, TWO), expected);
    assert_refused(usual(&ca, ONE), foreign(TWO), expected);
    assert_refused(unauthenticated(CLUSTER, ONE), usual(&ca, TWO), "runs without certificates");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_require_an_allowed_name() {
    let ca = Authority::new("ours");
    let names =
        |names: &[&str]| AllowedNames::CommonNames(names.iter().map(ToString::to_string).collect());
    let hosts =
        |hosts: &[&str]| AllowedNames::Hosts(hosts.iter().map(ToString::to_string).collect());
    let node = |node, allowed| under(allowing(allowed), usual(&ca, node));
    let (one, two) = (node(ONE, names(&["a", "node-2"])), node(TWO, hosts(&["a", "127.0.0.1"])));
    assert_eq!(dial(one, two), Ok(()));
    for (allowed, expected) in
        [(names(&["node"]), "none of the common names"), (hosts(&["test"]), "none of the hosts")]
    {
        assert_refused(node(ONE, allowed.clone()), usual(&ca, TWO), expected);
        assert_refused(usual(&ca, ONE), node(TWO, allowed), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stated_identities_are_admitted_as_certified_ones_are() {
    let ca = Authority::new("ours");
    let certified = |cluster, node| {
        let tls = load(
            &ca.issue_for_hosts("peer", &["*.test", "127.0.0.3"]),
            PeerIdentity::Node { cluster, node },
        );
        with(node, tls, by_address())
    };
    let kinds: [&dyn Fn(ClusterId, NodeId) -> QuicConfig; 2] = [&certified, &unauthenticated];
    for node in kinds {
        assert_eq!(dial(node(CLUSTER, ONE), node(CLUSTER, TWO)), Ok(()));
        assert_refused(node(CLUSTER, ONE), node(ClusterId(7), TWO), "wrong cluster");
        assert_refused(node(CLUSTER, NodeId(3)), node(CLUSTER, TWO), "not among the peers");
        assert_refused(node(CLUSTER, ONE), node(CLUSTER, NodeId(3)), "wrong node: expected node 2");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_different_rules_refuse_each_other_with_a_reason() {
    let ca = Authority::new("ours");
    let by_uri = |node| {
        let issued = ca.issue_for_hosts("peer", &["*.test", &holder(node).to_string()]);
        with(node, issued.load().unwrap(), PeerRules::Uri)
    };
    assert_refused(usual(&ca, ONE), by_uri(TWO), "has no subject alternative name like raft://");
    assert_refused(by_uri(ONE), under(by_address(), by_uri(TWO)), "need the same rules");
    let without_uri = under(PeerRules::Uri, usual(&ca, ONE));
    assert!(QuicTransport::start(without_uri, Arc::new(Counting::default())).is_err());
}

/// Otherwise the certificate of any client would make a node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identity_in_a_certificate_counts_although_none_is_required() {
    let ca = Authority::new("ours");
    let (two, _) = start_with(usual(&ca, TWO));
    let client = ca.issue_to(&PeerIdentity::Client { cluster: CLUSTER, name: "web".to_owned() });
    let connection = raw_dial(Some(&client), Protocol::Peer, two.local_addr()).await;
    let mut stream = connection.as_ref().unwrap().open_uni().await.unwrap();
    stream
        .write_all(&[&[4][..], &CLUSTER.0.to_be_bytes(), &ONE.get().to_be_bytes()].concat())
        .await
        .unwrap();
    drop(stream);
    let reason = close_reason(connection).await;
    assert!(reason.contains("/client/web states that it is"), "{reason}");
}

/// A connection follows its latest packet, also to an address at which nobody has received anything.
#[tokio::test]
async fn source_is_the_address_of_the_handshake_although_the_connection_has_moved() {
    let ca = Authority::new("ours");
    let (two, _) = start_with(usual(&ca, TWO));
    let bind = async |host| tokio::net::UdpSocket::bind((ip(NodeId(host)), 0)).await.unwrap();
    let (outer, first, named) = (bind(1).await, bind(9).await, bind(1).await);
    let relay = async {
        let [mut up, mut down, mut moved] = [[0; 2048]; 3];
        let (mut dialling, mut has_response, mut held) = (None, false, Vec::new());
        loop {
            let response = tokio::select! {
                Ok(bytes) = first.recv(&mut down) => &down[..bytes],
                Ok(bytes) = named.recv(&mut moved) => &moved[..bytes],
                Ok((bytes, from)) = outer.recv_from(&mut up) => {
                    let is_of_handshake = up[0] & 0x80 != 0;
                    dialling = Some(from);
                    held.push((if is_of_handshake { &first } else { &named }, up[..bytes].to_vec()));
                    // The end of the handshake arrives together with the first packet from the other address.
                    if !has_response || !is_of_handshake {
                        for (socket, datagram) in held.drain(..) {
                            socket.send_to(&datagram, two.local_addr()).await.unwrap();
                        }
                    }
                    continue;
                }
            };
            has_response = true;
            outer.send_to(response, dialling.unwrap()).await.unwrap();
        }
    };
    let dial = async {
        let issued = ca.issue_for_hosts("node-1", &["127.0.0.1"]);
        let connection = raw_dial(Some(&issued), Protocol::Peer, outer.local_addr().unwrap());
        let connection = connection.await.unwrap();
        connection.open_uni().await.unwrap().write_all(&[0]).await.unwrap();
        close_reason(Ok(connection)).await
    };
    tokio::select! {
        () = relay => {}
        reason = dial => assert!(reason.contains("from 127.0.0.9 is not valid"), "{reason}"),
    }
}

#[test]
fn certificate_without_an_identity_is_renewed_and_revoked_by_a_list_in_der() {
    let ca = Authority::new("ours");
    let stored = ca.issue_for_hosts("a", &["a.test"]).store();
    let (files, list) = (stored.files.clone(), stored.lists.with_file_name("crl"));
    let revoke = |revoked: &[&Issued]| {
        let der =
            CertificateRevocationListDer::from_pem_slice(ca.revocation_list(revoked).as_bytes());
        std::fs::write(&list, der.unwrap()).unwrap();
    };
    revoke(&[]);
    let mut loader = TlsLoader::load_as(holder(ONE), files, Some(list.clone()), None).unwrap();
    let other = ca.issue_for_hosts("other", &[]);
    assert_eq!(loader.identity().refusal_of(&load(&other, holder(TWO))), None);
    ca.issue_for_hosts("b", &["b.test"]).write(&stored.files);
    revoke(&[&other]);
    reload(&mut loader).unwrap();
    assert!(loader.identity().is_valid_for_host("b.test"));
    assert!(loader.identity().refusal_of(&load(&other, holder(TWO))).unwrap().contains("revoked"));
}

/// Voter 1 has started, and learner 3 has not.
fn members() -> Vec<ClusterMember> {
    let mut membership = Membership::default();
    membership.voters.insert(ONE);
    membership.learners.insert(NodeId(3));
    for (node, incarnation) in [(ONE, Some(Incarnation(5))), (NodeId(3), None)] {
        let peer_address = format!("node-{node}.test:2380");
        membership.nodes.insert(node, MemberInfo { incarnation, peer_address, ..<_>::default() });
    }
    ClusterMember::all_of(&membership)
}

/// A node that lists these members as of this version, and its address.
fn listing(config: QuicConfig, version: u64) -> (Arc<QuicTransport>, String) {
    let node = config.node;
    let (transport, _) = start_with(config);
    transport.list_members_with(move || (LogIndex(version), members()));
    let address = format!("node-{node}.test:{}", transport.local_addr().port());
    (transport, address)
}

fn question(of: QuicConfig) -> MembersQuestion {
    let mut question = MembersQuestion::new(of.tls, of.peer_rules);
    (question.from, question.network, question.time_max) =
        (Some(of.listen.ip()), of.network, WAIT_MAX);
    question
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_node_learns_the_cluster_without_udp_if_its_certificate_names_its_source() {
    let ca = Authority::new("ours");
    let on_machine = |node, host| {
        let mut config = named(&ca, node, &[host]);
        config.network = with_tcp_port();
        config
    };
    let (one, _) = listing(on_machine(ONE, "127.0.0.1"), 9);
    for rules in [Rules::NO_UDP, Rules { bytes_from_node: 0, ..Rules::OPEN }] {
        let firewall = Firewall::before(one.local_addr(), rules);
        let at = [firewall.address.to_string()];
        // The firewall forwards from 127.0.0.1.
        let found = question(on_machine(TWO, "127.0.0.1")).ask(&at).await;
        assert_eq!(found.unwrap().version, LogIndex(9));
        let refusal = question(on_machine(TWO, "127.0.0.2")).ask(&at).await.unwrap_err();
        assert!(refusal.to_string().contains("from 127.0.0.1 is not valid"), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_node_learns_the_cluster_although_other_addresses_fail() {
    let ca = Authority::new("ours");
    let kinds: [&dyn Fn(NodeId) -> QuicConfig; 2] =
        [&|node| usual(&ca, node), &|node| unauthenticated(CLUSTER, node)];
    for node in kinds {
        let (_one, address) = listing(node(ONE), 9);
        let silent = UdpSocket::bind((ip(TWO), 0)).unwrap();
        let addresses = [silent.local_addr().unwrap().to_string(), "unknown:1".to_owned(), address];
        let found = question(node(NodeId(3))).ask(&addresses).await.unwrap();
        assert_eq!((found.cluster, found.version), (CLUSTER, LogIndex(9)));
        let facts = |it: &ClusterMember| (it.node.get(), it.is_learner, it.has_started);
        assert_eq!(
            found.members.iter().map(facts).collect::<Vec<_>>(),
            [(1, false, true), (3, true, false)]
        );
        assert_eq!(found.members[1].peer_address, "node-3.test:2380");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_listed_only_for_a_certificate_of_a_peer_and_not_under_the_strict_rules() {
    let ca = Authority::new("ours");
    let three = NodeId(3);
    let strict = with(ONE, ca.node(ONE), PeerRules::Uri);
    let client = PeerIdentity::Client { cluster: CLUSTER, name: "web".to_owned() };
    for (asking, asked, expected) in [
        (named(&ca, three, &["127.0.0.9"]), usual(&ca, ONE), "not valid for that address"),
        (unauthenticated(CLUSTER, three), usual(&ca, ONE), "not a trusted authority"),
        (usual(&ca, three), named(&ca, ONE, &["other"]), "not valid for the dialled host"),
        (
            with(three, ca.issue_to(&client).load().unwrap(), by_address()),
            usual(&ca, ONE),
            "certificate of a node",
        ),
        (
            with(three, ca.node(three), PeerRules::Uri),
            strict,
            "did not begin the connection with a hello",
        ),
    ] {
        let (_one, address) = listing(asked, 1);
        let error = question(asking).ask(&[address]).await.unwrap_err();
        assert!(matches!(error, MembersError::NoResponse(_)), "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
}
