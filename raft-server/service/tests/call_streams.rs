//! The streams of watches and leases: with a node of an earlier release, and with clients that break the rules.

use std::time::Duration;

use quinn::ConnectionError;
use raft_server_client::{Error, Retry};
use raft_server_fixtures::raw_client::{HELLO, RawClient, frame};
use raft_server_fixtures::setup::{Setup, within};
use raft_server_protocol::wire::{CALL_MARK, Call, Extensions, Reply, ServerHello};
use raft_transport_quic::CloseCode;

use super::single::SingleNode;

/// Such a node would close the connection, and with it the requests of all other callers.
#[tokio::test]
async fn node_of_an_earlier_release_gets_no_call() {
    let Setup { node, client } =
        Setup::with(Retry::WhenSafe, |config| config.timeout = Duration::from_secs(5));
    let listing = tokio::spawn(async move { client.leases().await });
    let _connection = node.accept().await;
    let ended = within(listing).await.unwrap();
    let Err(Error::Unavailable { reason }) = ended else { panic!("{ended:?}") };
    assert!(reason.contains("a release without watches and leases"), "{reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_that_is_too_long_or_malformed_closes_its_connection() {
    let node = SingleNode::start().await;
    within(node.client().leases()).await.unwrap();
    let cases = [(vec![0xff; 4], CloseCode::FrameTooLarge), (frame(&99_u8), CloseCode::Malformed)];
    for (bytes, code) in cases {
        let mut client = RawClient::connect(node.api.address(), &node.issuer.client()).await;
        client.send(&(HELLO, Extensions::SUPPORTED)).await;
        assert!(client.read::<(ServerHello, Extensions)>().await.1.calls);

        let mut valid = RawClient::on(client.connection.clone()).await;
        valid.send_bytes(&[&CALL_MARK[..], &frame(&Call::Leases)].concat()).await;
        assert_eq!(valid.read::<Reply>().await, Reply::Leases(Vec::new()));

        let mut invalid = RawClient::on(client.connection.clone()).await;
        invalid.send_bytes(&[&CALL_MARK[..], &bytes].concat()).await;
        let closed = within(client.connection.closed()).await;
        let ConnectionError::ApplicationClosed(close) = closed else { panic!("{closed:?}") };
        assert_eq!(close.error_code, code.into());
    }
}
