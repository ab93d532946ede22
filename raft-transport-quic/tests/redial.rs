//! The pauses between dials.

use std::time::{Duration, Instant};

use raft_transport_quic::CloseCode;

use crate::authority::Authority;
use crate::raw::{
    ONE, TWO, WAIT_MAX, config, hello, listen, send_raw, set_peer, start_dialling, start_with,
    until_true,
};

/// The pauses grow although each connection comes into use. The bound is the least possible sum of
/// the pauses; a slow machine only adds to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pauses_between_dials_grow_while_the_peer_closes_every_connection() {
    const FIRST_PAUSE: Duration = Duration::from_millis(100);
    let ca = Authority::new("ours");
    let mut config = config(ONE, ca.node(ONE));
    (config.redial_min, config.redial_max) = (FIRST_PAUSE, 100 * FIRST_PAUSE);
    let (one, _, two) = start_dialling(&ca, config, TWO);
    let mut first = None;
    for count in 1..=6 {
        let connection = two.accept().await.unwrap().await.unwrap();
        first.get_or_insert_with(Instant::now);
        let mut stream = connection.accept_uni().await.unwrap();
        stream.read_exact(&mut [0; 5]).await.unwrap();
        send_raw(&connection, &hello()).await.unwrap();
        until_true(&one, || one.status()[0].counts.connections >= count).await;
        connection.close(CloseCode::Shutdown.into(), b"closed at once");
    }
    let full_pauses = (1 + 2 + 4 + 8 + 16) * FIRST_PAUSE;
    let elapsed = first.unwrap().elapsed();
    assert!(elapsed >= full_pauses / 2, "five more dials took {elapsed:?}");
}

/// As after a move of all members: the address in the peer set leads nowhere, and a configuration file has the new one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_is_dialled_at_its_further_address_in_turn() {
    let ca = Authority::new("ours");
    let two = listen(&ca, TWO);
    let silent = std::net::UdpSocket::bind((std::net::Ipv4Addr::LOCALHOST, 0)).unwrap();
    let mut config = config(ONE, ca.node(ONE));
    config.handshake_timeout = Duration::from_millis(100);
    config.further_addresses = [(TWO, two.local_addr().unwrap().to_string())].into();
    let (one, _) = start_with(config);
    set_peer(&one, TWO, silent.local_addr().unwrap());
    let dialled = tokio::time::timeout(WAIT_MAX, two.accept()).await;
    assert!(dialled.unwrap().is_some());
    silent.set_read_timeout(Some(WAIT_MAX)).unwrap();
    silent.recv(&mut [0; 2048]).expect("the address in the peer set is dialled as well");
}
