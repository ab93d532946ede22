//! What a transport leaves when its node stops.

use raft_core::ports::Transport;

use crate::authority::Authority;
use crate::raw::{ONE, TWO, config, set_peer, start, start_with, until_true};

/// The node starts again in the same process, while a page with its status still has the former transport.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn port_is_free_although_the_transport_and_its_peer_still_exist() {
    let ca = Authority::new("ours");
    let (two, _) = start(TWO, ca.node(TWO));
    let (mut one, _) = start(ONE, ca.node(ONE));
    set_peer(&two, ONE, one.local_addr());
    for _ in 0..3 {
        set_peer(&one, TWO, two.local_addr());
        until_true(&one, || one.status()[0].counts.connections > 0).await;
        one.free_resources().await;
        let mut again = config(ONE, ca.node(ONE));
        again.listen = one.local_addr();
        one = start_with(again).0;
    }
}
