//! Certificates that are renewed or revoked while they are in use.

use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::fs::symlink;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quinn::{Connection, Endpoint};
use raft_core::NodeId;
use raft_transport_quic::tls::issuer::{Template, Usage};
use raft_transport_quic::tls::{
    PeerIdentity, Protocol, SERVER_NAME, TlsError, TlsLoader, client_config, server_config,
};
use raft_transport_quic::{CloseCode, PeerStatus, QuicTransport};
use rustls::pki_types::CertificateDer;

use crate::authority::{Authority, CLUSTER, Issued, files_in, holder};
use crate::raw::{
    ONE, TWO, assert_closed, config, hello, listen, patient, send_raw, set_peer, start, start_with,
    until, until_true,
};

fn name(node: NodeId) -> String {
    holder(node).to_string()
}

/// Loads changed files. The first look leaves them alone.
#[track_caller]
pub(crate) fn reload(loader: &mut TlsLoader) -> Result<(), TlsError> {
    assert!(loader.look().is_none(), "they may still be written");
    loader.look().unwrap()
}

/// Two files cannot be replaced at once, and a program may write slowly.
#[test]
fn changed_files_are_used_once_they_are_complete_and_fit_together() {
    let ca = Authority::new("ours");
    let stored = ca.issue_for_years(&[&name(ONE)], 2020, 2490).store();
    let mut loader = stored.load();
    let tls = loader.identity().clone();
    let first = tls.not_after();
    assert!(loader.look().is_none());

    let renewed = ca.issue_for_years(&[&name(ONE)], 2020, 2500);
    std::fs::write(&stored.files.certificate, &renewed.certificate[..100]).unwrap();
    let error = reload(&mut loader).unwrap_err();
    assert!(error.to_string().contains("node.pem"), "{error}");
    assert!(loader.look().is_none(), "the reason is reported once");
    std::fs::write(&stored.files.certificate, &renewed.certificate).unwrap();
    let error = reload(&mut loader).unwrap_err();
    assert!(matches!(error, TlsError::KeyMismatch { .. }), "{error}");
    assert_eq!(tls.not_after(), first);

    std::fs::write(&stored.files.key, &renewed.key).unwrap();
    reload(&mut loader).unwrap();
    assert!(tls.not_after() > first);
    assert!(loader.look().is_none());
}

/// Kubernetes replaces a link to the directory of all files.
#[test]
fn files_behind_a_link_are_used_when_the_link_changes() {
    let ca = Authority::new("ours");
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join("data");
    let point_to = |target: &str, issued: Issued| {
        std::fs::create_dir(directory.path().join(target)).unwrap();
        issued.write(&files_in(&directory.path().join(target)));
        let next = directory.path().join("next");
        symlink(target, &next).unwrap();
        std::fs::rename(next, &link).unwrap();
    };
    point_to("1", ca.issue_for_years(&[&name(ONE)], 2020, 2490));
    let mut loader = TlsLoader::load(files_in(&link), None).unwrap();
    let first = loader.identity().not_after();
    point_to("2", ca.issue_for_years(&[&name(ONE)], 2020, 2500));
    reload(&mut loader).unwrap();
    let second = loader.identity().not_after();
    assert!(second > first);
    point_to("3", ca.issue_to(&holder(TWO)));
    let error = reload(&mut loader).unwrap_err();
    assert!(matches!(error, TlsError::OtherHolder { .. }), "{error}");
    assert_eq!(loader.identity().not_after(), second);
}

fn presented(connection: &Connection) -> CertificateDer<'static> {
    let chain = connection.peer_identity().unwrap();
    chain.downcast::<Vec<CertificateDer<'static>>>().unwrap().remove(0)
}

/// Neither the port nor the client is opened again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewed_certificates_are_presented_on_new_connections() {
    let ca = Authority::new("ours");
    let any_port = (Ipv4Addr::LOCALHOST, 0).into();
    let (one, two) = (ca.node(ONE), ca.node(TWO));
    let server = Endpoint::server(server_config(&one, Protocol::Peer).unwrap(), any_port).unwrap();
    let client = Endpoint::client(any_port).unwrap();
    let dial = client_config(&two, Protocol::Peer).unwrap();
    for _ in 0..2 {
        let renewed = [ca.issue_to(&holder(ONE)), ca.issue_to(&holder(TWO))];
        one.renew(&renewed[0].load().unwrap()).unwrap();
        two.renew(&renewed[1].load().unwrap()).unwrap();
        let address = server.local_addr().unwrap();
        let dialled = client.connect_with(dial.clone(), address, SERVER_NAME).unwrap();
        let accepted = async { server.accept().await.unwrap().await };
        let (dialled, accepted) = tokio::join!(dialled, accepted);
        let seen = [presented(&dialled.unwrap()), presented(&accepted.unwrap())];
        assert_eq!(seen, renewed.map(|issued| issued.certificate_der()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_certificate_ends_its_connection_and_opens_no_other() {
    let ca = Authority::new("ours");
    let stored = ca.issue_to(&holder(TWO)).store();
    let mut loader = stored.load_with_lists(&ca.revocation_list(&[])).unwrap();
    let revoked = ca.issue_to(&holder(ONE));
    let (one, _inbox) = start(ONE, revoked.load().unwrap());
    let (two, _inbox) = start(TWO, loader.identity().clone());
    set_peer(&one, TWO, two.local_addr());
    set_peer(&two, ONE, one.local_addr());
    until(&one, |peer| peer.connected).await;
    until(&two, |peer| peer.connected).await;

    // The newest list of an authority counts, wherever it is in the file.
    let appended = ca.revocation_list(&[]) + &ca.revocation_list(&[&revoked]);
    std::fs::write(&stored.lists, appended).unwrap();
    reload(&mut loader).unwrap();
    let refused = |by: &'static str| {
        move |peer: &PeerStatus| {
            let error = peer.last_error.as_deref().unwrap_or_default();
            !peer.connected && error.contains(by) && error.contains("/node/1 is revoked by")
        }
    };
    // Each of them dials the other one again.
    until(&one, refused("refused by the other side")).await;
    until(&two, refused("refused here")).await;
}

/// Connects two nodes, and returns when the certificate of the first one's handshake has expired.
async fn past_expiry(is_renewed: bool) -> [Arc<QuicTransport>; 2] {
    let ca = Authority::new("ours");
    // A busy machine may need longer to connect.
    for seconds in [1, 4, 16, 48] {
        let end = SystemTime::now() + Duration::from_secs(seconds);
        let validity = (SystemTime::UNIX_EPOCH.into(), end.into());
        let template = Template::holder("short", &holder(ONE)).valid(validity);
        let Ok(tls) = ca.sign(template).load() else { continue };
        let (one, _inbox) = start_with(config(ONE, tls.clone()));
        let (two, _inbox) = start_with(patient(&ca, TWO));
        set_peer(&one, TWO, two.local_addr());
        set_peer(&two, ONE, one.local_addr());
        let is_connected = |node: &QuicTransport| node.status()[0].connected;
        let are_connected = || is_connected(&one) && is_connected(&two);
        until_true(&two, || are_connected() || SystemTime::now() >= end).await;
        if is_renewed {
            tls.renew(&ca.node(ONE)).unwrap();
        }
        let handshakes = || one.accept_counts().handshakes + two.accept_counts().handshakes;
        let before = handshakes();
        if SystemTime::now() < end && two.status()[0].counts.losses == 0 {
            // An expiry is noticed within two seconds.
            let end = end + Duration::from_secs(3);
            until_true(&two, || SystemTime::now() > end && handshakes() > before).await;
            return [one, two];
        }
    }
    panic!("the nodes do not connect");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_outlasts_a_certificate_that_was_renewed_in_time() {
    let [_one, two] = past_expiry(true).await;
    let peer = two.status().remove(0);
    assert!(peer.connected && peer.counts.losses == 0, "{peer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_ends_with_a_certificate_that_was_not_renewed() {
    let [_one, two] = past_expiry(false).await;
    until(&two, |peer| !peer.connected && peer.counts.losses > 0).await;
}

/// The holder of an earlier key must not gain the peer's renewal by sending packets with the peer's address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_that_has_moved_to_the_peer_address_ends_with_its_certificate() {
    let ca = Authority::new("ours");
    // A busy machine may need longer to connect.
    for seconds in [2, 8, 32] {
        let end = SystemTime::now() + Duration::from_secs(seconds);
        let validity = (SystemTime::UNIX_EPOCH.into(), end.into());
        let template = Template::holder("short", &holder(ONE)).valid(validity);
        let Ok(short) = ca.sign(template).load() else { continue };
        let (two, _inbox) = start_with(patient(&ca, TWO));
        let of_peer = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let peer_address = of_peer.local_addr().unwrap();
        set_peer(&two, ONE, peer_address);
        // It responds to dials with a certificate that has another key.
        let endpoint = listen(&ca, ONE);
        let dial = client_config(&short, Protocol::Peer).unwrap();
        let connecting = endpoint.connect_with(dial, two.local_addr(), SERVER_NAME).unwrap();
        let Ok(connection) = connecting.await else { continue };
        let _ = send_raw(&connection, &hello()).await;
        let has_expired = || SystemTime::now() >= end;
        until_true(&two, || two.status()[0].connected || has_expired()).await;
        endpoint.rebind(of_peer).unwrap();
        until_true(&two, || two.status()[0].remote == Some(peer_address) || has_expired()).await;
        if has_expired() {
            continue;
        }
        tokio::spawn(async move {
            let mut accepted = Vec::new();
            while let Some(incoming) = endpoint.accept().await {
                accepted.push(incoming.accept());
            }
        });
        return assert_closed(&connection, CloseCode::Certificate, "expired").await;
    }
    panic!("the nodes do not connect");
}

/// Otherwise every certificate of the authority would be refused.
#[test]
fn revocation_list_of_another_authority_with_the_same_name_is_refused() {
    let (ca, other) = (Authority::new("ours"), Authority::new("ours"));
    let stored = ca.issue_to(&holder(ONE)).store();
    for content in [other.revocation_list(&[]), ca.pem(), String::new()] {
        let error = stored.load_with_lists(&content).unwrap_err().to_string();
        assert!(error.contains("revoked.pem contains no usable revocation list"), "{error}");
    }
}

/// A revocation list names its authority, and is signed by one of them only.
#[test]
fn authorities_with_the_same_name_are_refused_together_with_revocation_lists() {
    let (ca, next) = (Authority::new("ours"), Authority::new("ours"));
    let stored = ca.issue_to(&holder(ONE)).store();
    let lists = ca.revocation_list(&[]);
    std::fs::write(&stored.files.ca, ca.pem() + &ca.pem()).unwrap();
    stored.load_with_lists(&lists).unwrap();
    std::fs::write(&stored.files.ca, ca.pem() + &next.pem()).unwrap();
    stored.load();
    let error = stored.load_with_lists(&lists).unwrap_err().to_string();
    assert!(error.contains("ca.pem") && error.contains("CN=ours"), "{error}");
}

/// Otherwise the node would refuse all others, which have certificates of the same authority.
#[test]
fn renewed_authorities_must_include_that_of_the_own_certificate() {
    let (ca, next) = (Authority::new("ours"), Authority::new("next"));
    let stored = ca.issue_to(&holder(ONE)).store();
    let mut loader = stored.load();
    for wrong in [next.pem(), Authority::new("ours").pem()] {
        std::fs::write(&stored.files.ca, wrong).unwrap();
        let error = reload(&mut loader).unwrap_err().to_string();
        assert!(error.contains("ca.pem") && error.contains("CN=ours"), "{error}");
    }
    std::fs::write(&stored.files.ca, ca.pem() + &next.pem()).unwrap();
    reload(&mut loader).unwrap();
    next.issue_to(&holder(ONE)).write(&stored.files);
    reload(&mut loader).unwrap();
}

/// A client may know only the authority of the nodes.
#[test]
fn certificate_of_an_authority_that_its_holder_never_trusted_is_renewed() {
    let (ca, other) = (Authority::new("ours"), Authority::new("other"));
    let stored = ca.issue_to(&holder(ONE)).with_trusted(&other).store();
    let mut loader = stored.load();
    ca.issue_to(&holder(ONE)).with_trusted(&other).write(&stored.files);
    reload(&mut loader).unwrap();
}

#[test]
fn certificate_that_does_not_permit_its_usage_is_reported() {
    use Usage::{Any, ClientAuth, ServerAuth};
    let ca = Authority::new("ours");
    let client = PeerIdentity::Client { cluster: CLUSTER, name: "web".to_owned() }.to_string();
    let warning = |holder: &str, usages: &[Usage]| {
        let issued = ca.sign(Template::new("under test").uri(holder).usages(usages));
        issued.load().unwrap().usage_warning()
    };
    let node = name(ONE);
    for usages in [&[][..], &[Any], &[ServerAuth, ClientAuth]] {
        assert_eq!(warning(&node, usages), None, "{usages:?}");
    }
    assert!(warning(&node, &[ServerAuth]).unwrap().contains("lacks clientAuth"));
    assert!(warning(&node, &[ClientAuth]).unwrap().contains("lacks serverAuth"));
    assert_eq!(warning(&client, &[ClientAuth]), None);
    assert!(warning(&client, &[ServerAuth]).unwrap().contains("lacks clientAuth"));
}

#[test]
fn expiry_is_reported_in_the_last_quarter_of_the_validity_and_the_last_30_days() {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let ca = Authority::new("ours");
    let tls = ca.issue_for_years(&[&name(ONE)], 2020, 2500).load().unwrap();
    let warning = |left: Duration| tls.expiry_warning(tls.not_after() - left);
    assert_eq!(warning(30 * DAY), None);
    assert!(warning(29 * DAY).unwrap().contains("/node/1) expires on"));
    let expired = tls.expiry_warning(tls.not_after() + DAY).unwrap();
    assert!(expired.contains("expired on") && expired.contains("2500"), "{expired}");
    assert_eq!(tls.expiry_warning(SystemTime::now()), None);
}

/// Editors of Windows save files like this.
#[test]
fn files_with_a_byte_order_mark_and_crlf_are_loaded() {
    let saved = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let ca = Authority::new("ours");
    let (own, revoked) = (ca.issue_to(&holder(ONE)), ca.issue_to(&holder(TWO)));
    let marked = Issued {
        ca: saved(&own.ca),
        certificate: saved(&own.certificate),
        key: saved(&own.key),
        ..own
    };
    marked.load().unwrap();

    let stored = marked.store();
    let (files, lists) = (stored.files.clone(), stored.lists.clone());
    let (earlier, later) = (ca.revocation_list(&[]), ca.revocation_list(&[&revoked]));
    std::fs::write(&lists, [saved(&earlier), saved(&later)].concat()).unwrap();
    let client_ca = files.ca.clone();
    let loader = TlsLoader::load_with_client_ca(files, Some(lists), Some(client_ca)).unwrap();
    let refusal = loader.identity().refusal_of(&revoked.load().unwrap()).unwrap();
    assert!(refusal.contains("is revoked"), "{refusal}");
}
