//! The leadership that a caller finds when it gets its outcome.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use raft_core::{FollowerProposals, NodeId, Term};
use raft_server_node::{NodeHandle, ProposeError};

use super::cluster::{Cluster, Setup, bytes, within};

/// A caller on another thread that runs as soon as it is woken, while the driver is still in its cycle.
struct QuickCaller {
    node: NodeHandle,
    found: OnceLock<Term>,
}

impl Wake for QuickCaller {
    fn wake(self: Arc<Self>) {
        self.found.get_or_init(|| self.node.leadership().term);
    }
}

/// The services tell by the term whether the leader was replaced, and the command should go to the next one.
#[tokio::test]
async fn later_term_is_published_before_the_outcomes_that_it_causes() {
    let setup = Setup { follower_proposals: FollowerProposals::Forward, ..Setup::default() };
    let cluster = Cluster::with_leader(setup).await;
    let (leader, follower) = (cluster.leader(), &cluster.members[2]);
    within(follower.known_leader(leader.id)).await;
    cluster.hub.cut_one_way(follower.id, leader.id);

    let caller = Arc::new(QuickCaller { node: follower.handle.clone(), found: OnceLock::new() });
    let waker = Waker::from(Arc::clone(&caller));
    let mut outcome = pin!(follower.handle.propose(bytes("lost")));
    assert!(outcome.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    follower.handle.status().await;
    within(leader.handle.transfer_leadership(Some(NodeId(2)))).await.unwrap();
    within(follower.known_leader(NodeId(2))).await;

    assert_eq!(caller.found.get(), Some(&Term(2)));
    assert!(matches!(within(outcome).await, Err(ProposeError::Unknown { .. })));
}
