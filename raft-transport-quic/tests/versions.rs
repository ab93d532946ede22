//! Peers of other releases.

use std::net::Ipv4Addr;
use std::sync::Arc;

use quinn::{ConnectionError, TransportConfig};
use raft_core::ports::{HOST_MESSAGE_BYTES_MAX, NotSent, Transport};
use raft_transport_quic::tls::{Protocol, client_config};
use raft_transport_quic::{CloseCode, PeerStatus, QuicTransport};

use crate::authority::Authority;
use crate::raw::{
    ONE, TWO, WAIT_MAX, assert_closed, config, configure, connect, dial_with, frame,
    frame_of_unknown_kind, hello_of, patient, send_raw, start_dialling, start_with,
    start_with_peer, until, vote, with_vote,
};

/// The offset of the flags of a hello in the control stream.
const FLAGS_AT: usize = 1 + 4 + 24;

fn only_status(transport: &QuicTransport) -> PeerStatus {
    let statuses = transport.status();
    assert_eq!(statuses.len(), 1);
    statuses.into_iter().next().unwrap()
}

/// Messages and streams that only newer versions support are skipped. Later messages are delivered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_messages_and_streams_of_a_newer_peer_are_skipped_and_counted() {
    let ca = Authority::new("ours");
    let (two, inbox) = start_with_peer(&ca, TWO, ONE);
    let known = frame(&vote(ONE, TWO));
    let bytes = [hello_of(1, 3), known.clone(), frame_of_unknown_kind(), known].concat();
    let connection = dial_with(&ca, ONE, &two, &bytes).await;
    inbox.wait("the messages of known kinds", |seen| seen.messages == 2);
    let status = only_status(&two);
    assert_eq!((status.counts.skipped_messages, status.counts.violations), (1, 0));
    assert_eq!((status.connected, status.version), (true, Some(2)));

    let mut stream = connection.open_uni().await.unwrap();
    stream.write_all(&[9, 1, 2, 3]).await.unwrap();
    let stopped = tokio::time::timeout(WAIT_MAX, stream.stopped()).await.unwrap();
    assert_eq!(stopped.unwrap(), Some(CloseCode::Protocol.into()));
    assert_eq!(only_status(&two).counts.skipped_streams, 1);
    send_raw(&connection, &[&[1][..], &frame(&vote(ONE, TWO))].concat()).await.unwrap();
    inbox.wait("a message on another stream", |seen| seen.messages == 3);
    assert_eq!(connection.close_reason(), None);
}

/// A hello of a later version may contain more fields.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hello_with_further_fields_is_accepted() {
    let ca = Authority::new("ours");
    let (two, inbox) = start_with_peer(&ca, TWO, ONE);
    let mut hello = hello_of(1, 3);
    hello.extend([7; 40]);
    hello[4] += 40;
    let _connection = dial_with(&ca, ONE, &two, &with_vote(&hello, ONE, TWO)).await;
    inbox.wait("the message behind the hello", |seen| seen.messages == 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepted_connection_without_a_common_version_is_closed_with_both_ranges() {
    let ca = Authority::new("ours");
    let (two, inbox) = start_with_peer(&ca, TWO, ONE);
    let connection = dial_with(&ca, ONE, &two, &with_vote(&hello_of(3, 4), ONE, TWO)).await;
    assert_closed(&connection, CloseCode::Version, "here 1 to 2, by the other side 3 to 4").await;
    assert_eq!(inbox.messages(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dial_without_a_common_version_reports_both_ranges() {
    let ca = Authority::new("ours");
    let (one, inbox, newer) = start_dialling(&ca, config(ONE, ca.node(ONE)), TWO);
    let connection = newer.accept().await.unwrap().await.unwrap();
    send_raw(&connection, &hello_of(3, 4)).await.unwrap();
    let inbox = Arc::clone(&inbox);
    tokio::task::spawn_blocking(move || {
        inbox.wait("the failure of the dial", |seen| seen.unreachable > 0);
    })
    .await
    .unwrap();
    let error = only_status(&one).last_error.unwrap();
    assert!(error.contains("here 1 to 2, by the other side 3 to 4"), "{error}");
    let end = tokio::time::timeout(WAIT_MAX, connection.closed()).await.unwrap();
    assert!(matches!(end, ConnectionError::ApplicationClosed(close)
        if close.error_code == CloseCode::Version.into()));
}

/// A node of release 0.1.0 would close the connection because of the unknown stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_messages_need_the_flag_in_the_hello_and_have_a_limit() {
    for (flags, sent) in [(0, Err(NotSent::Unsupported)), (0x80, Ok(()))] {
        let ca = Authority::new("ours");
        let (two, inbox) = start_with_peer(&ca, TWO, ONE);
        assert_eq!(two.send_to_host(ONE, "early".into()), Err(NotSent::Unreachable));
        let mut hello = hello_of(1, 2);
        hello[FLAGS_AT] = flags;
        let connection = dial_with(&ca, ONE, &two, &with_vote(&hello, ONE, TWO)).await;
        inbox.wait("the message behind the hello", |seen| seen.messages == 1);
        assert_eq!(two.send_to_host(ONE, "request".into()), sent);

        // The connection may be closed before everything is written.
        let _ = send_raw(&connection, &vec![3; 1 + HOST_MESSAGE_BYTES_MAX + 1]).await;
        let end = tokio::time::timeout(WAIT_MAX, connection.closed()).await.unwrap();
        assert!(end.to_string().contains("a host message of more than"), "{end}");
    }
}

/// The peer would close a connection whose first stream has no hello.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_messages_are_refused_until_the_control_stream_is_open() {
    let ca = Authority::new("ours");
    let (two, inbox) = start_with(patient(&ca, TWO));
    configure(&two, ONE);

    // Node 2 brings the connection into use, and cannot open a stream for its hello.
    let mut without_streams = TransportConfig::default();
    without_streams.max_concurrent_uni_streams(0_u32.into());
    let mut client = client_config(&ca.node(ONE), Protocol::Peer).unwrap();
    client.transport_config(Arc::new(without_streams));
    let connection = connect(Ipv4Addr::LOCALHOST, client, two.local_addr()).await.unwrap();
    let mut hello = hello_of(1, 2);
    hello[FLAGS_AT] = 0x80;
    send_raw(&connection, &with_vote(&hello, ONE, TWO)).await.unwrap();
    until(&two, |peer| peer.connected).await;
    assert_eq!(two.send_to_host(ONE, "early".into()), Err(NotSent::Unreachable));

    connection.set_max_concurrent_uni_streams(4_u32.into());
    inbox.wait("the message behind the hello", |seen| seen.messages == 1);
    assert_eq!(two.send_to_host(ONE, "request".into()), Ok(()));
}
