//! `NodeHandle::change_membership` and `NodeHandle::membership`.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Incarnation, MemberInfo, MembershipChange, NodeId, Participation, PromoteWhen};

use super::cluster::{Cluster, Setup, within};

#[tokio::test]
async fn a_change_of_the_membership_is_published_at_every_member() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let (leader, demoted) = (cluster.leader(), &cluster.members[2]);
    let mut before = demoted.handle.membership();
    within(before.wait_for(|known| known.participation == Participation::Voter)).await.unwrap();
    let change = MembershipChange::Demote { node: demoted.id };
    let version = within(leader.handle.change_membership(change, None)).await.expect("committed");
    for member in &cluster.members {
        let mut membership = member.handle.membership();
        let participation =
            if member.id == demoted.id { Participation::Learner } else { Participation::Voter };
        let published = membership.wait_for(|known| {
            known.version == version
                && known.participation == participation
                && known.membership.learners.contains(&demoted.id)
        });
        within(published).await.expect("the handle keeps the channel open");
    }
}

fn addition(node: NodeId) -> MembershipChange {
    let info = MemberInfo { incarnation: Some(Incarnation(1)), ..MemberInfo::default() };
    MembershipChange::AddLearner { node, info }
}

/// It never campaigns, and so stays in the term of the former leader, while its own configuration does not
/// name the next one. Its own election timeout is that of `Setup`, ten minutes.
#[tokio::test]
async fn learner_accepts_an_unknown_leader_after_ten_election_timeouts_of_the_cluster() {
    const SHORT: Duration = Duration::from_millis(100);
    let cluster = Cluster::with_leader(Setup::single_member()).await;
    let learner = cluster.start_member(2, Arc::default(), Arc::default()).await.expect("starts");
    let next = cluster.start_member(3, Arc::default(), Arc::default()).await.expect("starts");
    let former = &cluster.leader().handle;
    within(former.change_membership(addition(learner.id), None)).await.expect("committed");
    let shorten = former.change_settings(|_, all| all.election_timeout_min = Some(SHORT), None);
    within(shorten).await.expect("committed");
    learner.status_with(|status| status.raft.settings.election_timeout_min == SHORT).await;
    within(learner.known_leader(NodeId(1))).await;

    cluster.hub.isolate(learner.id);
    // The voters do not replace their leaders.
    let restore = former.change_settings(|_, all| all.election_timeout_min = None, None);
    within(restore).await.expect("committed");
    let promotion = MembershipChange::Promote { node: next.id, when: PromoteWhen::CaughtUp };
    for change in [addition(next.id), promotion] {
        within(former.change_membership(change, None)).await.expect("committed");
    }
    within(former.transfer_leadership(Some(next.id))).await.expect("transferred");
    cluster.hub.heal(learner.id, next.id);
    within(learner.known_leader(next.id)).await;
}
