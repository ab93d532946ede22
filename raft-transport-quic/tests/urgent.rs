//! Urgent messages do not wait behind entries.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::ports::{Inbox, Transport};
use raft_core::{Body, Message, Rpc, Term};
use raft_transport_quic::QuicTransport;

use crate::authority::Authority;
use crate::raw::{ONE, TWO, WAIT_MAX, append, config, set_peer};

/// An inbox that takes no entries until the test permits it: as if they were on a slow connection.
struct SlowForEntries {
    arrivals: Mutex<Sender<Message>>,
    permitted: Mutex<Receiver<()>>,
}

impl Inbox for SlowForEntries {
    raft_core::without! {
        deliver_from_host bootstrap_fingerprint introduction deliver_introduction
    }

    fn deliver(&self, message: Message) {
        if entries_of(&message) > 0 {
            // Fails after the test has ended.
            let _ = self.permitted.lock().unwrap().recv();
        }
        let _ = self.arrivals.lock().unwrap().send(message);
    }

    fn peer_unreachable(&self, _peer: raft_core::NodeId) {}
}

/// The number of entries of a message.
fn entries_of(message: &Message) -> usize {
    if let Body::AppendEntries(append) = message.body() { append.entries().len() } else { 0 }
}

#[test]
fn urgent_heartbeat_arrives_before_the_entries_that_were_sent_first() {
    let runtime = tokio::runtime::Builder::new_multi_thread();
    // The inbox blocks one of them.
    let runtime = { runtime }.worker_threads(4).enable_all().build().unwrap();
    let authority = Authority::new("test authority");
    let start =
        |node, inbox| QuicTransport::start(config(node, authority.node(node)), inbox).unwrap();
    let inbox = || {
        let ((arrivals, received), (permit, permitted)) = (channel(), channel());
        let (arrivals, permitted) = (Mutex::new(arrivals), Mutex::new(permitted));
        (Arc::new(SlowForEntries { arrivals, permitted }), received, permit)
    };
    let inside = runtime.enter();
    let (inbox_of_one, _received, _permit) = inbox();
    let one = start(ONE, inbox_of_one);
    let (inbox_of_two, received, permit) = inbox();
    let two = start(TWO, inbox_of_two);
    drop(inside);
    set_peer(&two, ONE, one.local_addr());
    set_peer(&one, TWO, two.local_addr());
    let greeting = append(0);
    let heartbeat =
        Message { rpc: Rpc::new(Term(2), greeting.body().clone()).unwrap(), ..append(0) };
    // Messages are dropped until the nodes are connected.
    while received.recv_timeout(Duration::from_millis(1)).is_err() {
        one.send(greeting.clone());
    }
    one.send(append(256));
    for _ in 0..20 {
        one.send(append(1 << 20));
    }
    while received.recv_timeout(Duration::from_millis(50)).is_ok() {}
    // On a busy machine, further greetings may still be on their way.
    let mut arrivals =
        std::iter::from_fn(|| received.recv_timeout(WAIT_MAX).ok()).filter(|it| *it != greeting);
    one.send_urgent(heartbeat.clone());
    assert_eq!(arrivals.next(), Some(heartbeat));
    drop(permit);
    let first = arrivals.next().expect("the entries arrive");
    assert_eq!(entries_of(&first), 1);
    runtime.block_on(async { tokio::join!(one.shutdown(), two.shutdown()) });
}
