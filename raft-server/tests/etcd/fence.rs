//! etcd does not start in the data directory of a node, until it gets its files back.

use std::fs;

use super::etcd_files::{database, restore, write_member};
use super::flags::Members;
use crate::process::cluster::Cluster;
use crate::process::poll::until_contains;

/// What every release of etcd checks before it reads its log.
fn assert_fenced(members: &Members, member: usize) {
    let snap = members.path(&format!("m{member}.etcd/member/snap"));
    assert!(fs::create_dir_all(&snap).is_err(), "etcd can use {}", snap.display());
    assert!(fs::read(snap.join("db")).is_err());
}

/// The members that have acknowledged a write are a majority of etcd too.
#[test]
fn members_are_fenced_before_they_acknowledge_a_write_and_not_while_they_wait() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    (0..3).for_each(|member| write_member(&members, (member, 3), 77, &saved, &["of etcd"]));
    let copy = |members: &Members, member: usize| {
        fs::read(members.path(&format!("m{member}.etcd/member/snap/db"))).unwrap()
    };
    members.start(0, "");
    until_contains(|| members.log(0), "waiting for its other members");
    assert!(copy(&members, 0) == saved);
    members.start(1, "");
    members.put(0, "later");
    members.unfence(0).expect(75, &[]);
    for member in 0..2 {
        members.kill(member);
        assert_fenced(&members, member);
        for _ in 0..2 {
            members.unfence(member).success();
            assert!(copy(&members, member) == saved);
        }
    }
    // The directories are now as release 0.1.4 leaves them.
    (0..2).for_each(|member| members.start(member, ""));
    members.assert_value(1, "", "later");
    (0..2).for_each(|member| assert_fenced(&members, member));
}

#[test]
fn restored_member_and_one_without_data_of_etcd_are_fenced_too() {
    let mut members = Members::new(1);
    members.start(0, "");
    members.put(0, "began empty");
    members.kill(0);
    members.unfence(0).expect(78, &["would start empty"]);
    assert_fenced(&members, 0);

    restore(&members, 0, 1, 77, &database("saved"));
    for _ in 0..2 {
        members.start(0, "");
        members.assert_value(0, "", "saved");
        members.kill(0);
        assert_fenced(&members, 0);
        fs::remove_dir_all(members.path("m0.etcd/member")).unwrap();
    }
}

/// An only member has no record of an election that would stop it.
#[test]
fn copy_of_a_migrated_member_does_not_go_back_to_the_data_of_etcd_unasked() {
    let mut members = Members::new(1);
    write_member(&members, (0, 1), 77, &database("saved"), &["of etcd"]);
    members.start(0, "");
    members.put(0, "later");
    members.kill(0);
    fs::rename(members.path("m0.etcd"), members.path("node")).unwrap();
    fs::create_dir(members.path("m0.etcd")).unwrap();
    fs::rename(members.path("node/member"), members.path("m0.etcd/member")).unwrap();
    members.start(0, "");
    assert!(members.refusal(0).contains("raft-server unfence"));
    members.unfence(0).success();
    members.start(0, "");
    members.assert_value(0, "", "of etcd");
}

#[test]
fn check_names_the_database_that_the_next_start_moves() {
    let cluster = Cluster::led(1);
    assert!(!cluster.check(1, &[]).printed().contains("etcdctl snapshot save"));
    fs::create_dir_all(cluster.data_dir(1).join("member/snap")).unwrap();
    fs::write(cluster.data_dir(1).join("member/snap/db"), "").unwrap();
    cluster.check(1, &[]).expect(0, &["member/snap/db aside", "etcdctl snapshot save"]);
}
