//! Changes of the membership among whole nodes.

use raft_core::Participation;
use raft_testkit::{Cluster, CutOff, PortCall, Timers};

use super::{led_by_node_1, secs};

#[test]
fn learner_whose_restore_hangs_can_be_removed_while_its_promotion_waits() {
    let mut c = led_by_node_1(Cluster::new(3).spares(1).timers(Timers::On));
    c.compact(1);
    c.apply_by_hand(4);
    c.add_learner(1, 4);
    c.run_for(secs(1));
    assert_eq!((c.held_snapshots(4).len(), c.calls(4, PortCall::Restore)), (1, 0));
    let promotion = c.promote_when_caught_up(1, 4);
    c.run_for(secs(1));
    c.expect(promotion).is_pending();
    let removal = c.remove(1, 4);
    c.deliver_all();
    c.expect(removal).is_membership_changed();
    c.expect(promotion).is_refused();
}

/// A voter gets the entry that removes it once that is committed. The next change must not close its connection.
#[test]
fn voters_that_are_removed_in_a_row_both_learn_of_it() {
    let mut c = led_by_node_1(Cluster::new(5).timers(Timers::On));
    c.cut_with(1, 4, CutOff::Hold);
    for node in [4, 5] {
        let removal = c.remove(1, node);
        c.deliver_all();
        c.expect(removal).is_membership_changed();
    }
    c.reconnect(1, 4);
    c.run_for(secs(1));
    assert_eq!([4, 5].map(|node| c.status(node).participation), [Participation::Removed; 2]);
}

/// As the transports do. A core would learn of its removal at any later time.
#[test]
fn leader_refuses_a_node_that_was_removed_long_ago() {
    let mut c = led_by_node_1(Cluster::new(3).timers(Timers::On).untraced());
    c.cut_off(3);
    c.remove(1, 3);
    c.run_for(secs(5));
    c.heal();
    let leader = c.node_handle(1);
    let handled = c.block_on(leader.status()).counters.messages_received;
    c.pause(2);
    c.campaign(3);
    assert!(c.deliver_all() > 0);
    assert_eq!(c.block_on(leader.status()).counters.messages_received, handled);
    assert_eq!(c.node_handle(3).refusals().borrow().len(), 2);
}
