//! Changes of the settings of the cluster through the handle of a node.

use raft_core::{
    ClusterSettings, ConfigError, LogIndex, MembershipError, MembershipRefusal, Refusal,
};
use raft_server_node::{ChangeMembershipError, NodeHandle};
use tokio::runtime::Handle;

use super::cluster::{Cluster, Setup, within};

/// Makes a change and waits for it, on a thread of its own.
fn change_meanwhile(node: &NodeHandle, change: fn(&mut ClusterSettings)) -> LogIndex {
    let runtime = Handle::current();
    let changed = node.change_settings(move |_, cluster| change(cluster), None);
    std::thread::scope(|scope| {
        let thread = scope.spawn(move || runtime.block_on(within(changed)));
        thread.join().expect("no panic").expect("the settings are changed")
    })
}

/// A change replaces all settings of the cluster: based on an earlier state it would undo others.
#[tokio::test(flavor = "multi_thread")]
async fn settings_that_others_change_meanwhile_are_not_lost() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let leader = cluster.leader();
    let mut calls = 0;
    let change = leader.handle.change_settings(
        |_, settings| {
            calls += 1;
            if calls == 1 {
                change_meanwhile(&leader.handle, |settings| settings.pre_vote = Some(false));
            }
            settings.kept_entries_max = Some(7);
        },
        None,
    );
    let version = within(change).await.expect("the settings are changed");
    assert_eq!(calls, 2);
    let expected = ClusterSettings {
        pre_vote: Some(false),
        kept_entries_max: Some(7),
        ..ClusterSettings::NONE
    };
    for member in &cluster.members {
        let status = member.status_with(|status| status.raft.membership_version == version).await;
        assert_eq!(*status.raft.membership.settings, expected);
        assert!(!status.raft.settings.pre_vote, "in force");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conditional_change_is_refused_after_another_one() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let leader = &cluster.leader().handle;
    let expected = change_meanwhile(leader, |settings| settings.pre_vote = Some(false));
    let version = change_meanwhile(leader, |settings| settings.pre_vote = None);
    let change = |settings: &mut ClusterSettings| settings.check_quorum = Some(false);
    let late = leader.change_settings(|_, settings| change(settings), Some(expected));
    let differs = MembershipRefusal::VersionDiffers { expected, version };
    let refused = ChangeMembershipError::Refused(Refusal::Membership(differs));
    assert_eq!(within(late).await, Err(refused));
    let unchanged = leader.change_settings(|_, _| {}, Some(version));
    assert_eq!(within(unchanged).await, Ok(version), "as requested already");
}

#[tokio::test]
async fn settings_that_break_a_rule_are_refused() {
    let cluster = Cluster::with_leader(Setup::default()).await;
    let leader = &cluster.leader().handle;
    let change = leader.change_settings(|_, settings| settings.append_entries_max = Some(0), None);
    let Err(ChangeMembershipError::Refused(Refusal::Membership(refusal))) = within(change).await
    else {
        panic!("refused")
    };
    let rule = MembershipError::InvalidSettings(ConfigError::ZeroLimit(
        raft_core::LimitName::AppendEntries,
    ));
    assert_eq!(refusal, MembershipRefusal::Invalid(rule));
}
