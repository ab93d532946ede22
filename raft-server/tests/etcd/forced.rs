//! The members that `--force-new-cluster` leaves behind.

use std::fs;

use super::etcd_files::{database, restore, write_member};
use super::flags::Members;
use crate::process::poll::until_contains;
use crate::process::program::{finish, program};

#[track_caller]
fn assert_left_behind(members: &mut Members, member: usize) {
    let log = members.refusal(member);
    assert!(log.contains("has begun a new cluster without this one"), "{log}");
    assert!(!log.contains("permanently removed"), "{log}");
}

/// A cluster in which `a` is `old`, and whose first member is then forced while the others run.
fn forced(count: usize) -> Members {
    let (mut members, all) = (Members::new(count), Vec::from_iter(0..count));
    let flags = format!("--initial-cluster {}", members.list(&all));
    (0..count).for_each(|member| members.start(member, &flags));
    members.until_voters(&all);
    // The next entry stores the commit index.
    for value in ["first", "old"] {
        members.put(0, value);
        (0..count).for_each(|member| members.assert_value(member, "", value));
    }
    members.start(0, "--force-new-cluster");
    members.put(0, "forced");
    members
}

#[test]
fn members_exit_when_they_reach_the_forced_one_and_can_go_back_or_join_it() {
    let mut members = forced(3);
    (1..3).for_each(|member| assert_left_behind(&mut members, member));

    members.kill(0);
    for member in 1..3 {
        members.start(member, "");
        assert_left_behind(&mut members, member);
        let data_dir = members.path(&format!("m{member}.etcd"));
        finish(program(&["log", "mark-fixed", "--data-dir"]).arg(data_dir)).success();
        members.start(member, "");
    }
    members.assert_value(1, "", "old");
    members.start(0, "");
    (1..3).for_each(|member| assert_left_behind(&mut members, member));

    fs::rename(members.path("m1.etcd"), members.path("kept")).unwrap();
    members.join(1, 0, false);
    members.assert_value(1, "", "forced");
    members.start(2, "");
    assert_left_behind(&mut members, 2);
    members.put(1, "later");
    members.assert_value(0, "", "later");
}

#[test]
fn member_without_a_quorum_names_the_force_and_can_be_forced_too() {
    let mut members = forced(2);
    // It may have been refused before the forced member had committed its new history, and then names no force.
    members.refusal(1);
    members.start(1, "");
    assert_left_behind(&mut members, 1);
    members.start(1, "--force-new-cluster");
    members.assert_value(1, "", "old");
    members.assert_value(0, "", "forced");
}

#[test]
fn member_that_is_forced_on_data_of_etcd_ends_those_that_have_begun_without_it() {
    let saved = database("saved");
    for values in [&[][..], &["of etcd"]] {
        let mut members = Members::new(3);
        (0..3).for_each(|member| write_member(&members, (member, 3), 77, &saved, values));
        (1..3).for_each(|member| members.start(member, ""));
        members.put(1, "of the majority");
        members.assert_value(2, "", "of the majority");
        members.start(0, "--force-new-cluster");
        members.put(0, "forced");
        (1..3).for_each(|member| assert_left_behind(&mut members, member));
        members.assert_value(0, "", "forced");
    }
}

/// A founder that began alone is restored with the id of the cluster, and elects itself.
#[test]
fn member_that_is_restored_alone_ends_the_others_only_by_force() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    for member in 0..3 {
        restore(&members, member, 3, 77, &saved);
        members.start(member, "");
    }
    members.until_voters(&[0, 1, 2]);
    members.kill(0);
    restore(&members, 0, 1, 77, &saved);
    members.start(0, "");
    until_contains(|| members.log(1) + &members.log(2), "nothing is exchanged with node");
    for (member, value) in [(1, "later"), (2, "last")] {
        members.start(member, "");
        members.put(member, value);
        members.assert_value(3 - member, "", value);
    }
    members.kill(0);
    restore(&members, 0, 1, 77, &saved);
    members.start(0, "--force-new-cluster");
    (1..3).for_each(|member| assert_left_behind(&mut members, member));
    members.assert_value(0, "", "saved");
}

/// The first cluster has begun empty, and has no id of etcd. The second one was forced in the same way as the third.
#[test]
fn each_restore_with_a_force_ends_the_earlier_cluster_and_says_so() {
    let (mut members, saved) = (Members::new(2), database("saved"));
    let cluster = format!("--initial-cluster={}", members.list(&[0, 1]));
    (0..2).for_each(|member| members.start(member, &cluster));
    for _ in 0..2 {
        members.until_voters(&[0, 1]);
        members.put(1, "later");
        members.kill(0);
        restore(&members, 0, 2, 77, &saved);
        members.start(0, &format!("{cluster} --force-new-cluster"));
        members.assert_value(0, "", "saved");
        assert_left_behind(&mut members, 1);
        until_contains(|| members.log(0), "has made this the only member");
        assert!(!members.log(0).contains("is ignored"), "{}", members.log(0));
        fs::remove_dir_all(members.path("m1.etcd")).unwrap();
        members.join(1, 0, false);
    }
}

/// With the flag left in its unit file, it would end the members that have the later writes.
#[test]
fn forced_member_whose_node_is_lost_does_not_force_the_data_of_etcd_again_unasked() {
    let mut members = Members::new(3);
    write_member(&members, (0, 3), 77, &database("saved"), &["of etcd"]);
    members.start(0, "--force-new-cluster");
    members.put(0, "later");
    members.kill(0);
    for name in ["IDENTITY", "log", "store", "snapshots"] {
        fs::rename(members.path("m0.etcd").join(name), members.path(name)).unwrap();
    }
    members.unfence(0).success();
    members.start(0, "--force-new-cluster");
    assert!(members.refusal(0).contains("the node that has the later writes is missing"));
    fs::remove_file(members.path("m0.etcd/etcd-promise")).unwrap();
    members.start(0, "--force-new-cluster");
    members.assert_value(0, "", "of etcd");
}
