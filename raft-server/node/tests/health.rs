//! A node whose state machine hangs, or whose disk is nearly full, leaves the leadership to healthier voters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::{
    ClusterId, MemberInfo, Membership, MembershipChange, NodeId, Priority, Refusal, Settings,
};
use raft_server_node::typed::{InMemory, TypedMachine, encode};
use raft_server_node::{Health, HostFinding, Node, TransferError};
use raft_storage::{MemLogStore, new_identity};
use raft_transport_mem::Hub;

use super::cluster::{Nodes, WAIT_MAX, led, nodes, write};

const RESERVE_BYTES: u64 = 800 << 20;
const NO_TARGET: Result<NodeId, TransferError> = Err(TransferError::Refused(Refusal::NoTarget));

/// The free bytes of each node.
#[derive(Clone)]
struct Disks(Arc<[AtomicU64; 3]>);

impl Disks {
    fn set(&self, nodes: &[usize], free_bytes: u64) {
        nodes.iter().for_each(|node| self.0[node - 1].store(free_bytes, Ordering::Relaxed));
    }
}

/// Three nodes with the settings of embedders. Node 1 leads.
fn cluster() -> (Nodes, Disks) {
    let disks = Disks(Arc::new([u64::MAX; 3].map(AtomicU64::new)));
    let measured = disks.clone();
    let c = nodes(3).config(|settings| *settings = Node::settings());
    let c = c.snapshot_options(move |node, options| {
        let (disks, at) = (measured.clone(), usize::try_from(node - 1).expect("a small id"));
        options.disk(RESERVE_BYTES, move || Ok(disks.0[at].load(Ordering::Relaxed)))
    });
    (led(c).0, disks)
}

fn run(c: &mut Nodes, seconds: u64) {
    c.run_for(Duration::from_secs(seconds));
}

fn leader_and_term(c: &mut Nodes) -> (Option<u64>, u64) {
    (c.leading_node(), c.node_handle(1).leadership().term.get())
}

fn transfer(c: &mut Nodes, to: Option<u64>) -> Result<NodeId, TransferError> {
    let leader = c.node_handle(c.leading_node().expect("a node leads"));
    c.block_on(leader.transfer_leadership(to.map(NodeId)))
}

fn change(c: &mut Nodes, change: MembershipChange) {
    let node = c.node_handle(1);
    c.block_on(node.change_membership_within(change, None, WAIT_MAX)).expect("it is changed");
}

#[test]
fn leader_whose_state_machine_hangs_gives_way_to_the_healthy_voter() {
    let (mut c, _) = cluster();
    [1, 2].into_iter().for_each(|node| c.apply_by_hand(node));
    write(&mut c, 3, "a").unwrap();
    run(&mut c, 4);
    assert_eq!(leader_and_term(&mut c), (Some(1), 1), "the command may take so long");
    run(&mut c, 20);
    assert_eq!(leader_and_term(&mut c), (Some(3), 2));
    let old = c.node_handle(1);
    assert!(c.block_on(old.explain()).host.contains(&HostFinding::Unhealthy(Health::Stalled)));
}

#[test]
fn leader_whose_query_hangs_gives_way() {
    let (mut c, _) = cluster();
    c.apply_by_hand(1);
    assert!(super::cluster::count(&mut c, 1, super::cluster::LOCAL).is_err());
    run(&mut c, 5);
    assert_eq!(leader_and_term(&mut c), (Some(2), 2));
}

#[test]
fn follower_whose_state_machine_hangs_is_no_target_until_it_recovers() {
    let (mut c, _) = cluster();
    change(&mut c, MembershipChange::SetPriority { node: NodeId(2), priority: Priority(200) });
    c.apply_by_hand(2);
    write(&mut c, 1, "a").unwrap();
    run(&mut c, 20);
    assert_eq!(leader_and_term(&mut c), (Some(1), 1), "its priority does not count");
    assert_eq!(transfer(&mut c, Some(2)), NO_TARGET);
    assert_eq!(transfer(&mut c, None), Ok(NodeId(3)));
    c.apply_at_once(2);
    run(&mut c, 10);
    assert_eq!(leader_and_term(&mut c), (Some(2), 3));
}

/// The leader has not heard of the stall yet.
#[test]
fn transfer_without_a_target_goes_on_to_the_next_voter() {
    let (mut c, _) = cluster();
    c.run_for(Duration::from_millis(90));
    let leaving = c.node_handle(2);
    c.block_on(leaving.hand_over()).unwrap();
    assert_eq!(transfer(&mut c, None), Ok(NodeId(3)));
}

/// Node 2 is preferred, so it first checks whether it reaches a quorum. It does not campaign then.
#[test]
fn transfer_without_a_target_goes_on_after_a_voter_that_cannot_win() {
    let (mut c, leader) = led(nodes(5).config(|settings| *settings = Node::settings()));
    for (from, to) in [3, 4, 5].into_iter().flat_map(|it| [(2, it), (it, 2)]) {
        c.cut(from, to);
    }
    change(&mut c, MembershipChange::SetPriority { node: NodeId(2), priority: Priority(200) });
    c.block_on(leader.hand_over()).unwrap();
    assert_eq!(leader.leadership().leader, Some(NodeId(3)));
}

#[test]
fn slow_state_machine_causes_no_election() {
    let (mut c, _) = cluster();
    c.apply_takes(1, Duration::from_secs(2));
    for _ in 0..20 {
        write(&mut c, 2, "a").unwrap();
        run(&mut c, 1);
    }
    assert_eq!(leader_and_term(&mut c), (Some(1), 1));
}

#[test]
fn command_that_is_long_at_every_node_causes_no_election() {
    let (mut c, _) = cluster();
    for (node, seconds) in [(1, 21), (2, 20), (3, 20)] {
        c.apply_takes(node, Duration::from_secs(seconds));
    }
    assert!(write(&mut c, 1, "a").is_err());
    run(&mut c, 30);
    assert_eq!(leader_and_term(&mut c), (Some(1), 1));
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Slow;

impl TypedMachine for Slow {
    type Command = ();
    type Output = ();
    type Query = ();
    type Answer = ();

    fn execute(&mut self, (): ()) {
        std::thread::sleep(Duration::from_millis(10));
    }

    fn answer(&self, (): ()) {}
}

/// Virtual time does not pass within a batch. This one takes twice the stall timeout.
#[tokio::test]
async fn each_command_of_a_long_batch_counts_as_progress() {
    let identity = new_identity(ClusterId(1), NodeId(1));
    let mut settings: Settings = Node::settings();
    settings.storage_stall_timeout = Some(Duration::from_secs(1));
    let node = Node::builder()
        .identity(identity, settings)
        .bootstrap(Membership::of_voters([NodeId(1)]))
        .state_machine(InMemory(Slow))
        .store(MemLogStore::new())
        .response_time_max(WAIT_MAX)
        .connect(move |inbox| Ok(Hub::new().join(identity, inbox)));
    let node = node.start().await.unwrap();
    node.wait_for_leader(WAIT_MAX).await.unwrap();
    let watch = async {
        while node.health() == Health::Healthy {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        outcomes = node.propose_all(vec![encode(&()).unwrap(); 200]) => assert!(outcomes.iter().all(Result::is_ok)),
        () = watch => panic!("{}", node.health()),
    }
    node.shutdown().await;
}

#[test]
fn leader_with_little_space_gives_way_until_it_has_more_than_the_reserve() {
    let (mut c, disks) = cluster();
    disks.set(&[1, 2], RESERVE_BYTES - 1);
    run(&mut c, 10);
    assert_eq!(leader_and_term(&mut c), (Some(3), 2));
    disks.set(&[1], RESERVE_BYTES);
    run(&mut c, 2);
    assert_eq!(transfer(&mut c, None), NO_TARGET);
    disks.set(&[1], RESERVE_BYTES / 8 * 9);
    run(&mut c, 2);
    assert_eq!(transfer(&mut c, Some(1)), Ok(NodeId(1)));
}

#[test]
fn voters_that_all_have_little_space_keep_their_leader_and_accept_transfers() {
    let (mut c, disks) = cluster();
    disks.set(&[1, 2, 3], 1);
    run(&mut c, 30);
    assert_eq!(leader_and_term(&mut c), (Some(1), 1));
    assert_eq!(transfer(&mut c, Some(3)), Ok(NodeId(3)));
    run(&mut c, 30);
    assert_eq!(leader_and_term(&mut c), (Some(3), 2));

    c.apply_by_hand(3);
    write(&mut c, 1, "a").unwrap();
    run(&mut c, 30);
    assert_eq!(leader_and_term(&mut c), (Some(1), 3), "little space is better than a stall");
}

#[test]
fn impaired_leader_gives_way_to_a_healthy_voter_only() {
    let (mut c, disks) = cluster();
    disks.set(&[2], 1);
    [1, 3].into_iter().for_each(|node| c.node_handle(node).set_impaired(true));
    run(&mut c, 30);
    assert_eq!(leader_and_term(&mut c), (Some(1), 1), "little space is worse");
    write(&mut c, 1, "a").unwrap();
    c.node_handle(3).set_impaired(false);
    run(&mut c, 10);
    assert_eq!(leader_and_term(&mut c), (Some(3), 2));
    assert_eq!(transfer(&mut c, Some(1)), NO_TARGET);
    disks.set(&[3], 1);
    run(&mut c, 10);
    assert_eq!(leader_and_term(&mut c), (Some(1), 3));
}

#[test]
fn leader_that_stops_gives_way_to_a_voter_with_little_space() {
    let (mut c, disks) = cluster();
    disks.set(&[2, 3], 1);
    run(&mut c, 2);
    let leader = c.node_handle(1);
    assert_eq!(c.block_on(leader.hand_over()), Ok(()));
    assert_eq!(leader_and_term(&mut c), (Some(2), 2));
}

#[test]
fn learner_with_little_space_is_promoted() {
    let (mut c, disks) = cluster();
    let node = NodeId(3);
    change(&mut c, MembershipChange::Remove { node });
    change(&mut c, MembershipChange::AddLearner { node, info: MemberInfo::default() });
    disks.set(&[3], 1);
    run(&mut c, 5);
    change(&mut c, MembershipChange::Promote { node, when: raft_core::PromoteWhen::CaughtUp });
}
