//! How a client ends.

use quinn::ConnectionError;
use raft_server_client::{Error, Retry};
use raft_server_fixtures::setup::{Setup, put, within};

/// A short program ends right after that, and with it everything that could still be sent.
#[tokio::test]
async fn nodes_are_informed_before_the_close_of_a_client_returns() {
    let Setup { node, client } = Setup::new(Retry::WhenSafe);
    let program = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            client.put(put("a")).await.unwrap();
            client.close().await;
        });
        runtime.shutdown_background();
        client
    });
    let mut connection = within(node.accept()).await;
    within(connection.apply_next_put(1)).await;
    let closed = within(connection.closed()).await;
    assert!(matches!(closed, ConnectionError::ApplicationClosed(_)), "{closed}");
    let refused = program.join().unwrap().put(put("a")).await;
    let Err(Error::Unavailable { reason }) = refused else { panic!("{refused:?}") };
    assert_eq!(reason, "the client is closed");
}
