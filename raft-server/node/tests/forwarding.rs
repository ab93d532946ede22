//! Changes of the membership and transfers at nodes that do not lead.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{Inbox, PeerAddress, Transport};
use raft_core::{LogIndex, MembershipChange, MembershipRefusal, Message, NodeId, Refusal};
use raft_server_node::ChangeMembershipError;
use raft_server_node::typed::{decode, encode};
use raft_transport_mem::MemTransport;
use tokio::sync::mpsc;

use super::cluster::{Cluster, Setup, WAIT_MAX, builder, within};

const THIRD: NodeId = NodeId(3);
const DEMOTION: MembershipChange = MembershipChange::Demote { node: THIRD };

#[tokio::test]
async fn follower_changes_the_membership_and_transfers_the_leadership() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let [first, second, third] = &cluster.members[..] else { panic!("three members") };
    let change = |change, version| third.handle.change_membership_within(change, version, WAIT_MAX);
    let version = change(DEMOTION, None).await.unwrap();
    assert!(first.handle.status().await.raft.membership.learners.contains(&THIRD));
    // The second time the target leads already.
    for _ in 0..2 {
        assert_eq!(
            third.handle.transfer_leadership_within(Some(second.id), WAIT_MAX).await,
            Ok(second.id)
        );
    }
    let (leaving, expected) = (MembershipChange::Remove { node: THIRD }, LogIndex(77));
    let differs = Refusal::Membership(MembershipRefusal::VersionDiffers { expected, version });
    assert_eq!(change(leaving.clone(), Some(expected)).await, Err(differs.into()));
    change(leaving, Some(version)).await.unwrap();
    assert!(!second.handle.status().await.raft.membership.contains(THIRD));
    third.handle.shutdown().await;
    assert_eq!(change(DEMOTION, None).await, Err(ChangeMembershipError::Stopped));
}

#[tokio::test]
async fn lost_response_is_an_unknown_outcome_once_another_node_leads() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let [first, second, third] = &cluster.members[..] else { panic!("three members") };
    within(third.known_leader(first.id)).await;
    cluster.hub.cut_one_way(first.id, third.id);
    let transfer = async {
        first.status_with(|status| status.raft.commit_index >= LogIndex(2)).await;
        first.handle.transfer_leadership_within(Some(second.id), WAIT_MAX).await.unwrap();
    };
    let change = within(third.handle.change_membership_within(DEMOTION, None, Duration::MAX));
    let (outcome, ()) = tokio::join!(change, transfer);
    assert_eq!(outcome, Err(ChangeMembershipError::Unknown { leader: Some(second.id) }));
}

/// A transport as it was written for release 0.1.0.
struct WithoutHostMessages(MemTransport);

impl Transport for WithoutHostMessages {
    fn send(&self, message: Message) {
        self.0.send(message);
    }

    fn set_peers(&self, peers: &[PeerAddress], version: Option<LogIndex>) {
        self.0.set_peers(peers, version);
    }
}

#[tokio::test]
async fn node_that_cannot_forward_names_the_leader() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let (third, hub) = (&cluster.members[2], cluster.hub.clone());
    third.handle.shutdown().await;
    let node = builder(&cluster.setup, &hub, 3, &third.machine, &third.disk)
        .connect(move |inbox| Ok(WithoutHostMessages(hub.join(THIRD, inbox))));
    let node = node.start().await.unwrap();
    let refused = within(node.change_membership_within(DEMOTION, None, Duration::MAX)).await;
    assert_eq!(refused, Err(Refusal::NotLeader { leader: cluster.leader().id }.into()));
}

struct Responses(mpsc::UnboundedSender<Bytes>);

impl Inbox for Responses {
    fn deliver(&self, _message: Message) {}

    fn peer_unreachable(&self, _peer: NodeId) {}

    fn deliver_from_host(&self, _from: NodeId, payload: Bytes) {
        let _ = self.0.send(payload);
    }
}

#[tokio::test]
async fn leader_refuses_requests_of_other_terms_other_incarnations_and_removed_nodes() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let leader = cluster.leader();
    let (sender, mut responses) = mpsc::unbounded_channel();
    let third = cluster.hub.join(THIRD, Arc::new(Responses(sender)));
    third.set_peers(&[PeerAddress::new(leader.id, "")], None);
    let mut refusal = async |term: u64, incarnation: u64| {
        let transfer = (0_u8, [7_u8; 8], term, incarnation, 0_u8, Some(NodeId(2)));
        third.send_to_host(leader.id, encode(&transfer).unwrap()).unwrap();
        let response = within(responses.recv()).await.unwrap();
        decode::<(u8, [u8; 8], u8, Refusal)>(&response).unwrap().3
    };
    let outsider = Refusal::Membership(MembershipRefusal::NotAMember(THIRD));
    assert_eq!(refusal(0, 1).await, Refusal::NoLeader);
    assert_eq!(refusal(1, 2).await, outsider);
    let removal = MembershipChange::Remove { node: THIRD };
    leader.handle.change_membership_within(removal, None, WAIT_MAX).await.unwrap();
    assert_eq!(refusal(1, 1).await, outsider);
    assert_eq!(leader.handle.leadership().leader, Some(leader.id));
}
