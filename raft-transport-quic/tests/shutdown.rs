//! What a transport leaves when its node stops.

use std::sync::Arc;

use raft_core::ports::{PeerAddress, Transport};
use raft_transport_quic::QuicTransport;

use crate::authority::Authority;
use crate::raw::{Counting, ONE, TWO, WAIT_MAX, config};

/// The node starts again in the same process, while a page with its status still has the former transport.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn port_is_free_although_the_transport_and_its_peer_still_exist() {
    let ca = Authority::new("ours");
    let start = |config| QuicTransport::start(config, Arc::new(Counting::default()));
    let two = start(config(TWO, ca.node(TWO))).unwrap();
    let mut one = start(config(ONE, ca.node(ONE))).unwrap();
    two.set_peers(&[PeerAddress::new(ONE, one.local_addr().to_string())], None);
    for _ in 0..3 {
        one.set_peers(&[PeerAddress::new(TWO, two.local_addr().to_string())], None);
        let in_use = async {
            while one.status()[0].counts.connections == 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(WAIT_MAX, in_use).await.unwrap();
        one.free_resources().await;
        let mut again = config(ONE, ca.node(ONE));
        again.listen = one.local_addr();
        one = start(again).unwrap();
    }
}
