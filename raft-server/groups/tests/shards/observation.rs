//! Digests and recordings of shards.

use raft_core::{MembershipChange, NodeId, Priority};
use raft_server_node::Moment;

use super::site::{Program, Site};
use super::world::{DIVERGING, LEFT, RIGHT};
use crate::cluster::{PATIENCE, until};

#[tokio::test(start_paused = true)]
async fn only_the_shard_that_diverges_reports_it() {
    let site = Site::with_two_shards(Program::Managed, 3).await;
    site.put(1, DIVERGING).await;
    let (left, right) = (site.member(1, LEFT).await, site.member(1, RIGHT).await);
    for member in [&right, &left] {
        let change = MembershipChange::SetPriority { node: NodeId(1), priority: Priority(200) };
        member.change_membership_within(change, None, PATIENCE).await.unwrap();
    }
    until("it is reported", || !left.divergences().borrow().is_empty()).await;
    assert!(right.divergences().borrow().is_empty());
}

#[tokio::test(start_paused = true)]
async fn child_of_a_split_has_a_recording_of_its_own() {
    let mut site = Site::running(Program::Plain, 1).await;
    site.adjust = |it| it.recording(1 << 20);
    site.restart(&[1]).await;
    site.found(LEFT, Default::default(), &[1]).await;
    site.split(1, LEFT, b"m", RIGHT).await;
    let file = site.member(1, RIGHT).await.recording(Moment::Now).await.unwrap();
    let parts = raft_core::recording::read(file.into()).unwrap().parts;
    assert!(parts.iter().map(|part| part.identity.group).eq([RIGHT]));
}
