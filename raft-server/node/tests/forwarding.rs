//! Changes of the membership and transfers at nodes that do not lead.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, MembershipVersions, PeerAddress, Transport};
use raft_core::{LogIndex, MembershipChange, MembershipRefusal, Message, NodeId, Refusal};
use raft_server_node::ChangeMembershipError;
use raft_server_node::typed::{decode, encode};
use raft_transport_mem::{Hub, MemTransport};
use tokio::sync::mpsc;

use super::cluster::{WAIT_MAX, begin, led, nodes, shut_down};
use super::threaded::{INCARNATION, three, within};

const FIRST: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
const DEMOTION: MembershipChange = MembershipChange::Demote { node: THIRD };

#[test]
fn follower_changes_the_membership_and_transfers_the_leadership() {
    let (mut c, _) = led(nodes(3));
    let third = c.node_handle(3);
    let change = |change, version| third.change_membership_within(change, version, WAIT_MAX);
    let version = c.block_on(change(DEMOTION, None)).unwrap();
    assert!(c.status(1).membership.learners.contains(&THIRD));
    // The second time the target leads already.
    for _ in 0..2 {
        let transfer = third.transfer_leadership_within(Some(SECOND), WAIT_MAX);
        assert_eq!(c.block_on(transfer), Ok(SECOND));
    }
    let (leaving, expected) = (MembershipChange::Remove { node: THIRD }, LogIndex(77));
    let differs = Refusal::Membership(MembershipRefusal::VersionDiffers { expected, version });
    assert_eq!(c.block_on(change(leaving.clone(), Some(expected))), Err(differs.into()));
    c.block_on(change(leaving, Some(version))).unwrap();
    assert!(!c.status(2).membership.contains(THIRD));
    shut_down(&mut c, 3);
    assert_eq!(c.block_on(change(DEMOTION, None)), Err(ChangeMembershipError::Stopped));
}

#[test]
fn lost_response_is_an_unknown_outcome_once_another_node_leads() {
    let (mut c, first) = led(nodes(3));
    let third = c.node_handle(3);
    c.cut(1, 3);
    let outcome = begin(&mut c, third.change_membership_within(DEMOTION, None, Duration::MAX));
    c.deliver_all();
    c.expect_commit(1, 2);
    c.block_on(first.transfer_leadership_within(Some(SECOND), WAIT_MAX)).unwrap();
    assert_eq!(c.block_on(outcome), Err(ChangeMembershipError::Unknown { leader: Some(SECOND) }));
}

/// A transport as it was written for release 0.1.0.
struct WithoutHostMessages(MemTransport);

impl Transport for WithoutHostMessages {
    raft_core::without! { send_to_host certificate_expiry message_bytes_max redial_time }

    fn send(&self, message: Message) {
        self.0.send(message);
    }

    fn set_peers(&self, peers: &[PeerAddress], version: Option<LogIndex>) {
        self.0.set_peers(peers, version);
    }

    fn set_peers_of(&self, peers: &[PeerAddress], versions: MembershipVersions) {
        self.set_peers(peers, versions.stated());
    }
}

#[tokio::test]
async fn node_that_cannot_forward_names_the_leader() {
    let hub = Hub::new();
    let [_first, _second, (third, ports)] = three(&hub, |_| {}).await;
    third.shutdown().await;
    let node = ports
        .builder(&hub, 3, 3)
        .connect(move |inbox| Ok(WithoutHostMessages(hub.join(THIRD, inbox))));
    let node = node.start().await.unwrap();
    let refused = within(node.change_membership_within(DEMOTION, None, Duration::MAX)).await;
    assert_eq!(refused, Err(Refusal::NotLeader { leader: FIRST }.into()));
}

struct Responses(mpsc::UnboundedSender<Bytes>);

impl Inbox for Responses {
    raft_core::without! { bootstrap_fingerprint introduction deliver_introduction }

    fn deliver(&self, _message: Message) {}

    fn peer_unreachable(&self, _peer: NodeId) {}

    fn deliver_from_host(&self, _from: NodeId, payload: Bytes) {
        let _ = self.0.send(payload);
    }
}

#[tokio::test]
async fn leader_refuses_requests_of_other_terms_other_incarnations_and_removed_nodes() {
    let hub = Hub::new();
    let [(leader, _), _second, _third] = three(&hub, |_| {}).await;
    within(leader.leading()).await.unwrap();
    let (sender, mut responses) = mpsc::unbounded_channel();
    let third = hub.join(THIRD, Arc::new(Responses(sender)));
    third.set_peers(&[PeerAddress::new(FIRST, "")], None);
    let mut refusal = async |term: u64, incarnation: u64| {
        let transfer = (0_u8, [7_u8; 8], term, incarnation, 0_u8, Some(SECOND));
        third.send_to_host(FIRST, encode(&transfer).unwrap()).unwrap();
        let response = within(responses.recv()).await.unwrap();
        decode::<(u8, [u8; 8], u8, Refusal)>(&response).unwrap().3
    };
    let outsider = Refusal::Membership(MembershipRefusal::NotAMember(THIRD));
    let own = INCARNATION.get();
    assert_eq!(refusal(0, own).await, Refusal::NoLeader);
    assert_eq!(refusal(1, own + 1).await, outsider);
    let removal = MembershipChange::Remove { node: THIRD };
    leader.change_membership_within(removal, None, WAIT_MAX).await.unwrap();
    assert_eq!(refusal(1, own).await, outsider);
    assert_eq!(leader.leadership().leader, Some(FIRST));
}
