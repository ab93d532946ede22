//! What a state machine learns of the members.

use raft_core::{GroupId, LogId, MemberInfo, Membership, MembershipChange, NodeId};
use raft_server_groups::Start;
use raft_server_node::typed::{InMemory, TypedHandle, TypedMachine};
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, builder, voters};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Members(Vec<NodeId>);

impl TypedMachine for Members {
    type Command = ();
    type Output = Vec<NodeId>;
    type Query = ();
    type Answer = ();

    fn execute(&mut self, (): ()) -> Vec<NodeId> {
        self.0.clone()
    }

    fn apply_membership(&mut self, _: LogId, membership: &Membership) {
        assert!(!membership.has_record());
        self.0 = Vec::from_iter(membership.members());
    }

    fn answer(&self, (): ()) {}
}

#[tokio::test]
async fn command_sees_the_membership_of_its_entry() {
    let host = builder(&Hub::new(), 1).start().await.unwrap();
    let node = host.create(GroupId(1), Start::empty(voters([1])), InMemory(Members::default()));
    let group = TypedHandle::<Members>::new(node.await.unwrap()).time_max(PATIENCE);
    assert_eq!(group.propose(&()).await.unwrap(), [NodeId(1)]);
    let change = MembershipChange::AddLearner { node: NodeId(2), info: MemberInfo::default() };
    group.node().change_membership_within(change, None, PATIENCE).await.unwrap();
    assert_eq!(group.propose(&()).await.unwrap(), [NodeId(1), NodeId(2)]);
}
