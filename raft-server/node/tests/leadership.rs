//! The leadership that a caller finds when it gets its outcome.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use raft_core::{FollowerProposals, NodeId, Term};
use raft_server_node::{NodeHandle, ProposeError};

use super::cluster::{bytes, led, nodes};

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
#[test]
fn later_term_is_published_before_the_outcomes_that_it_causes() {
    let (mut c, leader) = led(nodes(3).follower_proposals(FollowerProposals::Forward));
    let follower = c.node_handle(3);
    c.cut(3, 1);

    let caller = Arc::new(QuickCaller { node: follower.clone(), found: OnceLock::new() });
    let waker = Waker::from(Arc::clone(&caller));
    let mut outcome = pin!(follower.propose(bytes("lost")));
    assert!(outcome.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    c.block_on(leader.transfer_leadership(Some(NodeId(2)))).unwrap();
    c.deliver_all();

    assert_eq!(caller.found.get(), Some(&Term(2)));
    assert!(matches!(c.block_on(outcome), Err(ProposeError::Unknown { .. })));
}
