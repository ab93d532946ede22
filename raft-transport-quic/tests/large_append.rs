//! The time of a large append on a connection that has been idle.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_core::ports::{Inbox, Transport};
use raft_core::{Message, NodeId};
use raft_transport_quic::QuicTransport;

use crate::authority::Authority;
use crate::raw::{ONE, TWO, WAIT_MAX, append, config, set_peer};

/// The append of a leader to a follower that lags, with default limits.
const APPEND_BYTES: u64 = 1 << 20;

/// Sends received messages to the test.
struct Arrivals(Mutex<Sender<Message>>);

impl Inbox for Arrivals {
    raft_core::without! {
        deliver_from_host bootstrap_fingerprint introduction deliver_introduction
    }

    fn deliver(&self, message: Message) {
        // Fails after the test has ended.
        let _ = self.0.lock().unwrap().send(message);
    }

    fn peer_unreachable(&self, _peer: NodeId) {}
}

fn start(authority: &Authority, node: NodeId) -> (Arc<QuicTransport>, Receiver<Message>) {
    let config = config(node, authority.node(node));
    let (sender, receiver) = channel();
    (QuicTransport::start(config, Arc::new(Arrivals(Mutex::new(sender)))).unwrap(), receiver)
}

/// After the loss of a leader the new one may have to send a megabyte to the other follower, on a
/// connection that has been idle. The response to it is what the new leader waits for. A regression took 300 to 500 ms.
#[test]
fn large_append_on_a_new_connection_takes_a_fraction_of_an_election_timeout() {
    const ATTEMPTS_MAX: usize = 200;
    const TIME_MAX: Duration = Duration::from_millis(100);
    let runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = { runtime }.worker_threads(2).enable_all().build().unwrap();
    let authority = Authority::new("test authority");
    // Load on the machine may delay most attempts, but a slow connection delays all of them.
    let mut times = (0..ATTEMPTS_MAX).map(|_| {
        let inside = runtime.enter();
        let (one, _) = start(&authority, ONE);
        let (two, arrivals) = start(&authority, TWO);
        drop(inside);
        set_peer(&two, ONE, one.local_addr());
        set_peer(&one, TWO, two.local_addr());
        let small = loop {
            one.send(append(256));
            if let Ok(small) = arrivals.recv_timeout(Duration::from_millis(1)) {
                break small;
            }
        };
        assert_eq!(small, append(256));
        let large = append(APPEND_BYTES);
        let sent = Instant::now();
        one.send(large.clone());
        // More than one small append may have been sent.
        while arrivals.recv_timeout(WAIT_MAX).expect("the append arrives") != large {}
        let took = sent.elapsed();
        println!("{took:?}");
        runtime.block_on(async { tokio::join!(one.shutdown(), two.shutdown()) });
        took
    });
    assert!(times.any(|took| took < TIME_MAX), "{APPEND_BYTES} bytes always took too long");
}
