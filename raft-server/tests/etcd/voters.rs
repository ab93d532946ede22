//! The start on directories of etcd whose databases do not state the members.

use prost::encoding::bytes as bytes_field;
use raft_server_operations::data::node_record::NodeRecord;
use serde_json::json;

use super::etcd_files::{database, message, with_applied, write_files};
use super::flags::Members;
use crate::process::poll::until_contains;

/// An entry of etcd's log. The id of a member is its number plus one.
#[derive(Clone, Copy)]
enum Entry {
    Voter(usize),
    Learner(usize),
    Promotion(usize),
    /// Of the key `a`.
    Put(&'static str),
    /// It was in a file that etcd has removed.
    Purged,
}
use Entry::{Learner, Promotion, Purged, Put, Voter};

/// Replaces `member`. All entries are committed.
fn write(members: &Members, own: usize, database: &[u8], entries: &[Entry]) {
    let mut records = vec![(1, message(&[own as u64 + 1, 77], &[]))];
    for (index, entry) in (1..).zip(entries) {
        let change = |kind, member: usize, is_promotion: bool| {
            let (id, urls) = (member as u64 + 1, [members.peer_url(member)]);
            let context = json!({ "id": id, "peerURLs": urls, "isPromote": is_promotion });
            message(&[1, 2, index], &message(&[0, kind, id], context.to_string().as_bytes()))
        };
        let data = match *entry {
            Voter(member) => change(0, member, false),
            Learner(member) => change(3, member, false),
            Promotion(member) => change(0, member, true),
            Put(value) => {
                let (mut put, mut request) = (message(&[], b"a"), message(&[index], &[]));
                bytes_field::encode(2, &value.as_bytes().to_vec(), &mut put);
                bytes_field::encode(4, &put, &mut request);
                message(&[0, 2, index], &request)
            }
            Purged => continue,
        };
        records.extend([(2, data), (3, message(&[2, 1, index], &[]))]);
    }
    write_files(members, own, database, records);
}

/// The first member has stopped early, and its flags list no other one.
#[test]
fn cluster_that_has_grown_by_learners_keeps_its_voters_and_their_writes() {
    let (mut members, saved) = (Members::new(3), with_applied(database("early"), 5));
    let log = [Voter(0), Learner(1), Promotion(1), Learner(2), Promotion(2), Put("late")];
    for (member, count) in [5, 6, 6].into_iter().enumerate() {
        write(&members, member, &saved, &log[..count]);
    }
    members.start(0, "");
    until_contains(|| members.log(0), "waiting for its other members");
    (1..3).for_each(|member| members.start(member, ""));
    for member in 0..3 {
        members.assert_value(member, "", "late");
        assert!(!members.log(member).contains("has begun without"));
    }
    members.until_voters(&[0, 1, 2]);
}

#[test]
fn member_that_cannot_establish_the_members_begins_only_by_force() {
    let mut members = Members::new(1);
    write(&members, 0, &with_applied(database("saved"), 1), &[Purged, Voter(0), Put("logged")]);
    members.start(0, "");
    assert!(members.refusal(0).contains("the members of etcd cannot be established"));
    assert!(!members.path("m0.etcd/IDENTITY").exists());
    members.start(0, "--force-new-cluster");
    members.assert_value(0, "", "logged");
}

#[test]
fn node_that_has_begun_without_voters_of_etcd_keeps_its_data_and_names_them() {
    let (mut members, saved) = (Members::new(2), with_applied(database("saved"), 1));
    // Release 0.1.3 does not read the first entry, and so begins the same node with either log.
    write(&members, 0, &saved, &[Put("saved"), Voter(0)]);
    members.start(0, "");
    members.put(0, "later");
    members.kill(0);
    assert!(!members.log(0).contains("has begun without"));
    write(&members, 0, &saved, &[Voter(1), Voter(0)]);
    let forget_log = |record: &mut NodeRecord| record.member.as_mut().unwrap().log = None;
    NodeRecord::update(&members.path("m0.etcd"), forget_log).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "later");
    until_contains(|| members.log(0), &format!("without etcd's voters at {}", members.peer_url(1)));
}
