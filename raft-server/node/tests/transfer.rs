//! Transfers of the leadership through the handle of a node.

use raft_core::{NodeId, Refusal, RoleKind};
use raft_server_node::TransferError;

use super::cluster::{led, nodes, shut_down, write, write_all};

#[test]
fn another_node_leads_after_a_transfer() {
    let (mut c, old) = led(nodes(3));
    write_all(&mut c, ["a"]);
    assert_eq!(c.block_on(old.transfer_leadership(Some(NodeId(2)))), Ok(NodeId(2)));
    assert_eq!(c.node_handle(2).leadership().role, RoleKind::Leader);
    assert_eq!(old.leadership().leader, Some(NodeId(2)));
    write(&mut c, 2, "b").expect("the new leader accepts commands");
    assert_eq!(c.machine(2).commands(), ["a", "b"]);
}

#[test]
fn a_transfer_without_a_target_goes_to_another_voter() {
    let (mut c, old) = led(nodes(3));
    assert_ne!(c.block_on(old.transfer_leadership(None)).expect("it ends"), NodeId(1));
}

#[test]
fn transfers_that_cannot_begin_are_refused() {
    let (mut c, leader) = led(nodes(3));
    for node in [NodeId(1), NodeId(9)] {
        let refused = c.block_on(leader.transfer_leadership(Some(node)));
        assert_eq!(refused, Err(TransferError::Refused(Refusal::InvalidTarget { node })));
    }
    let follower = c.node_handle(2);
    let refused = c.block_on(follower.transfer_leadership(None));
    assert_eq!(refused, Err(TransferError::Refused(Refusal::NotLeader { leader: NodeId(1) })));
    shut_down(&mut c, 1);
    assert_eq!(c.block_on(leader.transfer_leadership(None)), Err(TransferError::Stopped));
}
