//! `NodeHandle::status` in every state of the driver.

use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::ports::{MembershipVersions, PeerAddress, Transport};
use raft_core::{LogIndex, Message, RoleKind};
use raft_server_node::StopReason;
use raft_transport_mem::Hub;
use tokio::sync::watch;

use super::cluster::{Nodes, WAIT_MAX, led, nodes, shut_down, status, write_all};
use super::threaded::{Ports, leader, propose, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_status_covers_every_response_before_it() {
    let node = leader(Ports::default().single()).await;
    for count in 1..=100 {
        propose(&node, "add").await.expect("acknowledged");
        let status = node.status().await;
        // The leader began its term with an empty entry, and with the identity.
        assert_eq!(status.raft.commit_index, LogIndex(count + 2));
        assert_eq!(status.raft.applied_index, LogIndex(count + 2));
        assert_eq!(status.counters.proposals, count);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_returns_when_the_leadership_that_it_causes_is_published() {
    let node = leader(Ports::default().single()).await;
    for _ in 0..500 {
        node.step_down().await;
        assert_eq!(node.leadership().role, RoleKind::Follower);
        node.campaign().await;
        node.wait_for_leader(WAIT_MAX).await.expect("it leads");
    }
}

#[test]
fn a_status_counts_messages_elections_and_pending_requests() {
    let (mut c, _) = led(nodes(3));
    let elected = status(&mut c, 1);
    assert_eq!(elected.counters.leader_changes, 1);
    // To each of the two others: a pre-vote, a vote, and an append at least.
    assert!(elected.counters.messages_sent >= 6, "{}", elected.counters.messages_sent);
    assert_eq!(elected.queues.pending, 0);
    let write = c.propose(1, "a");
    assert_eq!(status(&mut c, 1).queues.pending, 1);
    c.deliver_all();
    c.expect(write).is_applied();
}

/// As etcd counts: a node that has lost its leader has seen no other one.
#[test]
fn a_status_counts_leaders_and_losses_of_leaders() {
    let (mut c, _) = led(nodes(1));
    let seen = |c: &mut Nodes| {
        let counters = status(c, 1).counters;
        (counters.leader_changes, counters.leaders_seen)
    };
    assert_eq!(seen(&mut c), (1, 1));
    c.step_down(1);
    assert_eq!(seen(&mut c), (2, 1));
    c.elect(1);
    assert_eq!(seen(&mut c), (3, 2));
}

#[test]
fn a_stopped_node_reports_its_last_state() {
    let (mut c, _) = led(nodes(1));
    write_all(&mut c, ["add"]);
    shut_down(&mut c, 1);
    let status = status(&mut c, 1);
    assert_eq!(status.raft.applied_index, LogIndex(2));
    assert!(matches!(status.stopped, Some(StopReason::Shutdown)));
}

#[tokio::test]
async fn a_status_is_available_while_a_shutdown_waits_for_the_disk() {
    let ports = Ports::default();
    let node = ports.single().start().await.expect("it starts");
    let hang = ports.disk.hang.lock().await;
    // The vote that the candidate must persist.
    node.campaign().await;
    let ((), ()) = tokio::join!(within(node.shutdown()), async {
        let status = within(node.status()).await;
        assert_eq!(status.raft.role, RoleKind::Candidate);
        assert!(status.stopped.is_none());
        drop(hang);
    });
}

/// A transport that violates its contract: it blocks the driver.
struct BlockingTransport {
    blocks: watch::Sender<bool>,
    /// Sending blocks until the other end is dropped.
    release: Mutex<Receiver<()>>,
}

impl Transport for BlockingTransport {
    raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

    fn send(&self, _message: Message) {
        self.blocks.send_replace(true);
        let _ = self.release.lock().expect("no panic under this lock").recv();
    }

    fn set_peers(&self, _peers: &[PeerAddress], _version: Option<LogIndex>) {}

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_status_is_available_while_the_driver_is_blocked() {
    let (release, released) = channel();
    let blocks = watch::Sender::new(false);
    let mut is_blocked = blocks.subscribe();
    let transport = BlockingTransport { blocks, release: Mutex::new(released) };
    let handle = Ports::default()
        .builder(&Hub::new(), 1, 3)
        .transport(|_inbox| Ok(Arc::new(transport)))
        .start()
        .await
        .expect("it starts");
    let campaign = tokio::spawn({
        let handle = handle.clone();
        async move { handle.campaign().await }
    });
    within(is_blocked.wait_for(|&blocked| blocked)).await.expect("the transport exists");
    let status = within(handle.status()).await;
    assert_eq!(status.raft.role, RoleKind::Follower, "the state before the driver was blocked");
    assert!(status.raft_age >= Duration::from_secs(1), "{:?}", status.raft_age);

    drop(release);
    within(campaign).await.expect("the command is taken");
    let status = within(handle.status()).await;
    assert_eq!(status.raft.role, RoleKind::PreCandidate);
}
