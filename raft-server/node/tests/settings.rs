//! Changes of the settings of the cluster through the handle of a node.

use raft_core::{
    ClusterSettings, ConfigError, LimitName, MembershipError, MembershipRefusal, Refusal,
};
use raft_server_node::ChangeMembershipError;

use super::cluster::{A_WHILE, begin, led, nodes, status};

fn refused(refusal: MembershipRefusal) -> ChangeMembershipError {
    ChangeMembershipError::Refused(Refusal::Membership(refusal))
}

/// A change replaces all settings of the cluster: based on an earlier state it would undo others.
#[test]
fn settings_that_others_change_meanwhile_are_not_lost() {
    let (mut c, leader) = led(nodes(3));
    let mut calls = 0;
    let change = leader.change_settings(
        |_, settings| {
            calls += 1;
            settings.kept_entries_max = Some(7);
        },
        None,
    );
    // The caller requests the status now, and continues with it after the other change.
    let change = begin(&mut c, change);
    let other = ClusterSettings { pre_vote: Some(false), ..ClusterSettings::NONE };
    c.update_settings(1, other.clone());
    c.deliver_all();
    let version = c.block_on(change).expect("the settings are changed");
    assert_eq!(calls, 2);
    c.run_for(A_WHILE);
    let expected = ClusterSettings { kept_entries_max: Some(7), ..other };
    for node in 1..=3 {
        let status = status(&mut c, node).raft;
        assert_eq!((status.membership_version, &*status.membership.settings), (version, &expected));
        assert!(!status.settings.pre_vote, "in force");
    }
}

#[test]
fn conditional_change_is_refused_after_another_one() {
    let (mut c, leader) = led(nodes(3));
    let [expected, version] = [Some(false), None].map(|pre_vote| {
        c.block_on(leader.change_settings(|_, all| all.pre_vote = pre_vote, None)).unwrap()
    });
    let late = leader.change_settings(|_, all| all.check_quorum = Some(false), Some(expected));
    let differs = MembershipRefusal::VersionDiffers { expected, version };
    assert_eq!(c.block_on(late), Err(refused(differs)));
    let unchanged = leader.change_settings(|_, _| {}, Some(version));
    assert_eq!(c.block_on(unchanged), Ok(version), "as requested already");
}

#[test]
fn settings_that_break_a_rule_are_refused() {
    let (mut c, leader) = led(nodes(3));
    let change = leader.change_settings(|_, settings| settings.append_entries_max = Some(0), None);
    let rule = MembershipError::InvalidSettings(ConfigError::ZeroLimit(LimitName::AppendEntries));
    assert_eq!(c.block_on(change), Err(refused(MembershipRefusal::Invalid(rule))));
}
