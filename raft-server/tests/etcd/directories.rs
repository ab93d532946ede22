//! What operators of etcd do to a data directory: restore, replace, delete, and `--force-new-cluster`.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, SystemTime};

use raft_server_operations::data::node_record::NodeRecord;
use raft_transport_quic::tls::issuer::Template;
use serde_json::{Value, json};

use super::etcd_files::{database, message, restore, with_applied, write_files, write_member};
use super::flags::Members;
use super::nodes::{bytes, send_to};
use crate::http_text::{exchange, request};
use crate::process::poll::{until_blocking, until_contains};
use crate::process::tls_files::write_certificate;

fn range(members: &Members, member: usize) -> Value {
    members.ok(member, "", "kv/range", &json!({ "key": bytes("a") }))
}

fn count(directory: &Path) -> usize {
    fs::read_dir(directory).unwrap().count()
}

#[test]
fn restored_members_start_with_their_ids_and_revisions_and_refuse_another_snapshot() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    for (member, database) in [&saved, &saved, &database("other")].into_iter().enumerate() {
        restore(&members, member, 3, 77, database);
        fs::write(members.path(&format!("m{member}.etcd/config")), "").unwrap();
    }
    (0..2).for_each(|member| members.start(member, ""));
    members.assert_value(1, "", "saved");
    let header = &range(&members, 0)["header"];
    assert_eq!((&header["cluster_id"], &header["revision"]), (&json!("77"), &json!("2")));
    members.start(2, "");
    assert!(members.refusal(2).contains("different clusters"));
    restore(&members, 2, 3, 77, &saved);
    members.start(2, "");
    members.assert_value(2, "", "saved");
}

#[test]
fn only_member_of_a_killed_etcd_begins_with_the_writes_in_its_log() {
    let mut members = Members::new(1);
    write_member(&members, (0, 1), 77, &database("saved"), &["first", "second"]);
    for _ in 0..2 {
        members.start(0, "");
        members.assert_value(0, "", "second");
        assert_eq!(range(&members, 0)["header"]["revision"], "4");
        until_contains(|| members.log(0), "snap.kept-1, and have none of this node's writes");
    }
}

/// The third member has an entry that no majority had. It comes too late for that to count.
#[test]
fn members_of_a_stopped_etcd_begin_with_the_latest_log_of_a_majority_and_leave_its_files() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    let values = ["stale", "acknowledged", "unacknowledged"];
    for (member, count) in [2, 1, 3].into_iter().enumerate() {
        write_member(&members, (member, 3), 77, &saved, &values[..count]);
    }
    let files = |members: &Members, member: usize| {
        let path = members.path(&format!("m{member}.etcd/member"));
        (count(&path), ["snap/db", "wal/0-0.wal"].map(|name| fs::read(path.join(name)).unwrap()))
    };
    let before = [0, 1, 2].map(|member| files(&members, member));
    members.start(1, "");
    until_contains(|| members.log(1), "waiting for its other members");
    members.start(0, "");
    members.assert_value(1, "", "acknowledged");
    members.start(2, "");
    members.assert_value(2, "", "acknowledged");
    members.put(2, "later");
    (0..3).for_each(|member| members.start(member, ""));
    (0..3).for_each(|member| members.assert_value(member, "", "later"));
    assert_eq!(range(&members, 1)["header"]["cluster_id"], "77");
    for member in 0..3 {
        members.kill(member);
        members.unfence(member).success();
    }
    assert!(before == [0, 1, 2].map(|member| files(&members, member)));

    write_member(&members, (1, 3), 77, &saved, &values);
    members.start(1, "");
    assert!(members.refusal(1).contains("was written or replaced"));
}

/// etcd was killed after it had logged a snapshot from its leader, and before that file became its database.
#[test]
fn member_begins_with_the_snapshot_that_etcd_has_received() {
    let mut members = Members::new(1);
    let records = vec![(1, message(&[1, 77], &[])), (5, message(&[26, 2], &[]))];
    write_files(&members, 0, &database("stale"), records);
    let receive = |members: &Members, index: u64, value: &str| {
        let path = members.path(&format!("m0.etcd/member/snap/{index:016x}.snap.db"));
        fs::write(path, with_applied(database(value), index)).unwrap();
    };
    receive(&members, 27, "not logged");
    members.start(0, "--force-new-cluster");
    assert!(members.refusal(0).contains("lack entries"));
    receive(&members, 26, "received");
    for flags in ["--force-new-cluster", ""] {
        members.start(0, flags);
        members.assert_value(0, "", "received");
    }
}

/// A supervisor would restart it for as long as the others are down.
#[test]
fn member_that_waits_for_the_others_is_live_and_not_ready() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    write_member(&members, (0, 3), 77, &saved, &["1"]);
    members.start(0, &format!("--listen-metrics-urls=http://{}", members.address(2)));
    until_contains(|| members.log(0), "waiting for its other members");
    for address in [members.address(0), members.address(2)] {
        until_blocking(|| TcpStream::connect(address).ok(), || members.log(0));
        let status = |path| send_to(address, &request(path, &[], "")).status();
        assert_eq!(["GET /livez", "GET /readyz", "GET /metrics"].map(status), [200, 503, 503]);
        let kept_alive = "GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n";
        let response = exchange(TcpStream::connect(address).unwrap(), kept_alive);
        assert!(response.contains("connection: close"), "{response}");
    }
}

/// The third member has the latest log, and would win if it were heard.
#[test]
fn members_with_peer_certificates_compare_logs_only_with_those_that_they_trust() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    members.peer_scheme = "https";
    let authorities =
        ["trusted", "other"].map(|name| Template::authority(name).self_signed().unwrap());
    for (member, authority) in [0, 0, 1].map(|it| &authorities[it]).into_iter().enumerate() {
        write_member(&members, (member, 3), 77, &saved, &["1", "2", "3"][..=member]);
        let url = members.peer_url(member);
        let address: SocketAddr = url.trim_start_matches("https://").parse().unwrap();
        let template = Template::new("peer").names(&[&address.ip().to_string()]);
        write_certificate(&members.path(&format!("ca{member}")), authority);
        write_certificate(
            &members.path(&format!("peer{member}")),
            &template.signed_by(authority).unwrap(),
        );
    }
    for member in [2, 0, 1] {
        let flags = format!(
            "--peer-client-cert-auth --peer-trusted-ca-file ca{member}.pem --peer-cert-file peer{member}.pem \
             --peer-key-file peer{member}.key"
        );
        members.start(member, &flags);
        until_contains(|| members.log(member), "waiting for its other members");
    }
    members.assert_value(0, "", "2");
}

/// Two such members would serve an empty store, without any user, at etcd's URLs.
#[test]
fn empty_member_begins_no_cluster_beside_one_with_data_of_etcd() {
    let mut members = Members::new(3);
    write_member(&members, (0, 3), 77, &database("saved"), &["first"]);
    members.start(0, "");
    until_contains(|| members.log(0), "waiting for its other members");
    members.start(1, &format!("--initial-cluster {}", members.list(&[0, 1, 2])));
    assert!(members.refusal(1).contains("about to begin with the data of etcd"));
}

/// The first empty member has asked too early. With its vote, the second one would begin an empty cluster.
#[test]
fn empty_member_does_not_side_with_another_empty_one_against_data() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    let flags = format!("--initial-cluster {}", members.list(&[0, 1, 2]));
    members.start(1, &flags);
    members.ok(1, "", "maintenance/status", &json!({}));
    write_member(&members, (0, 3), 77, &saved, &["first"]);
    members.start(0, "");
    until_contains(|| members.log(0), "waiting for its other members");
    members.start(2, &flags);
    assert!(members.refusal(2).contains("about to begin with the data of etcd"));

    restore(&members, 0, 3, 77, &saved);
    members.start(0, "");
    members.ok(0, "", "maintenance/status", &json!({}));
    members.start(2, &flags);
    members.assert_value(2, "", "saved");
}

#[test]
fn empty_member_begins_no_third_cluster() {
    let mut members = Members::new(3);
    for member in 0..2 {
        members.start(member, "");
        members.put(member, "own");
    }
    members.start(2, &format!("--initial-cluster {}", members.list(&[0, 1, 2])));
    assert!(members.refusal(2).contains("run two clusters"));
}

/// A majority of empty members cannot know of a member that is down.
#[test]
fn member_that_finds_an_empty_cluster_says_how_to_continue_with_its_data() {
    let mut members = Members::new(3);
    let flags = format!("--initial-cluster {}", members.list(&[0, 1, 2]));
    (1..3).for_each(|member| members.start(member, &flags));
    members.put(1, "of the empty cluster");
    write_member(&members, (0, 3), 77, &database("saved"), &["first"]);
    members.start(0, "");
    until_contains(|| members.log(0), "start it on its directory of etcd");
    (1..3).for_each(|member| members.kill(member));
    members.start(0, "--force-new-cluster");
    members.assert_value(0, "", "first");
}

/// With the promise of the third member it would begin a second cluster, which lacks the later write.
#[test]
fn chosen_member_whose_node_is_deleted_does_not_begin_again_unasked() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    for (member, count) in [2, 1, 1].into_iter().enumerate() {
        write_member(&members, (member, 3), 77, &saved, &["first", "second"][..count]);
    }
    (0..2).for_each(|member| members.start(member, ""));
    members.put(0, "later");
    members.kill(0);
    // As after a crash between the import and its record.
    let promise = members.path("m0.etcd/etcd-promise");
    let recorded = fs::read_to_string(&promise).unwrap();
    fs::write(&promise, recorded.replace("\"has_won\":true", "\"has_won\":false")).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "later");
    (0..2).for_each(|member| members.kill(member));
    fs::remove_file(members.path("m0.etcd/IDENTITY")).unwrap();
    for name in ["log", "store", "snapshots"] {
        let _ = fs::remove_dir_all(members.path("m0.etcd").join(name));
    }
    members.unfence(0).success();
    members.start(2, "");
    members.start(0, "");
    assert!(members.refusal(0).contains("the node that has the later writes is missing"));
    fs::remove_file(promise).unwrap();
    members.start(0, "");
    members.assert_value(2, "", "second");
}

/// etcd has run on two of three restored members. The third one imports its snapshot without asking them.
#[test]
fn member_does_not_join_a_node_that_lacks_its_committed_writes() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    restore(&members, 0, 3, 77, &saved);
    for member in [1, 2] {
        write_member(&members, (member, 3), 77, &saved, &["first", "second"]);
    }
    members.start(0, "");
    members.start(1, "");
    assert!(members.refusal(1).contains("committed writes that are missing"));
    members.kill(0);
    (1..3).for_each(|member| members.start(member, ""));
    members.assert_value(1, "", "second");
}

#[test]
fn each_restore_of_one_snapshot_counts_and_deleting_it_discards_nothing() {
    let (mut members, saved) = (Members::new(1), database("saved"));
    members.start(0, "");
    for _ in 0..2 {
        members.put(0, "later");
        members.kill(0);
        restore(&members, 0, 1, 77, &saved);
        members.start(0, "");
        members.assert_value(0, "", "saved");
    }
    assert_eq!(count(&members.path("m0.etcd/superseded")), 2);
    members.put(0, "last");
    members.kill(0);
    // As release 0.1.2 rewrites it.
    NodeRecord::update(&members.path("m0.etcd"), |record| record.member = None).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "last");
    members.kill(0);
    members.unfence(0).success();
    fs::write(members.path("m0.etcd/member/snap/db"), database("of etcd")).unwrap();
    members.start(0, "");
    assert!(members.refusal(0).contains("was written or replaced"));
    fs::remove_dir_all(members.path("m0.etcd/member")).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "last");
}

#[test]
fn restored_member_without_member_keeps_its_data_until_another_is_added_in_its_place() {
    let (mut members, saved) = (Members::new(3), database("saved"));
    for member in 0..3 {
        restore(&members, member, 3, 77, &saved);
        members.start(member, "");
    }
    members.until_voters(&[0, 1, 2]);
    let id = range(&members, 2)["header"]["member_id"].clone();
    members.kill(2);
    fs::remove_dir_all(members.path("m2.etcd/member")).unwrap();
    let list = members.list(&[0, 1, 2]);
    members.start(2, &format!("--initial-cluster {list} --initial-cluster-state existing"));
    assert_eq!(range(&members, 2)["header"]["member_id"], id);
    assert!(!members.path("m2.etcd/superseded").exists());

    members.kill(2);
    members.ok(0, "", "cluster/member/remove", &json!({ "ID": id }));
    members.until_voters(&[0, 1]);
    assert_ne!(members.join(2, 0, false), id);
    members.until_voters(&[0, 1, 2]);
    members.assert_value(2, "", "saved");
    assert_eq!(count(&members.path("m2.etcd/superseded")), 1);
}

#[test]
fn restored_member_without_member_gives_way_to_another_cluster_only_if_it_was_added_there() {
    let mut members = Members::new(3);
    restore(&members, 0, 1, 77, &database("saved"));
    members.start(0, "");
    members.assert_value(0, "", "saved");
    members.kill(0);
    fs::remove_dir_all(members.path("m0.etcd/member")).unwrap();
    let all = format!("--initial-cluster {}", members.list(&[0, 1, 2]));
    (1..3).for_each(|member| members.start(member, &all));
    members.put(1, "of the empty cluster");
    members.start(0, &format!("{all} --initial-cluster-state existing"));
    until_contains(|| members.log(0), "starting in the place of etcd");
    assert!(!members.path("m0.etcd/superseded").exists());

    (0..3).for_each(|member| members.kill(member));
    members.start(1, "--data-dir other");
    members.put(1, "other");
    members.join(0, 1, false);
    members.assert_value(0, "", "other");
    assert_eq!(count(&members.path("m0.etcd/superseded")), 1);
}

/// Replaces only `snap` and `wal` of the only member.
fn restore_inside_member(members: &Members, database: &[u8]) {
    let [member, earlier] = ["m0.etcd/member", "earlier"].map(|it| members.path(it));
    fs::rename(&member, &earlier).unwrap();
    restore(members, 0, 1, 77, database);
    for name in fs::read_dir(&earlier).unwrap().map(|it| it.unwrap().file_name()) {
        if name != "snap" && name != "wal" {
            fs::rename(earlier.join(&name), member.join(&name)).unwrap();
        }
    }
    fs::remove_dir_all(earlier).unwrap();
}

fn move_snap_and_wal(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for name in ["snap", "wal"] {
        // A start without them has put a fence there.
        let _ = fs::remove_file(to.join(name));
        fs::rename(from.join(name), to.join(name)).unwrap();
    }
}

#[test]
fn restore_counts_that_replaces_only_snap_and_wal() {
    let (mut members, saved) = (Members::new(1), database("saved"));
    restore(&members, 0, 1, 77, &saved);
    members.start(0, "");
    for (value, database) in [("saved", saved), ("other", database("other"))] {
        members.put(0, "later");
        members.start(0, "");
        members.assert_value(0, "", "later");
        members.kill(0);
        restore_inside_member(&members, &database);
        members.start(0, "");
        members.assert_value(0, "", value);
    }
    assert_eq!(count(&members.path("m0.etcd/superseded")), 2);
}

#[test]
fn snap_of_an_earlier_node_is_refused_with_the_way_to_either_node() {
    let (mut members, saved) = (Members::new(1), database("saved"));
    let [member, aside] = ["m0.etcd/member", "aside"].map(|it| members.path(it));
    restore(&members, 0, 1, 77, &saved);
    members.start(0, "");
    members.put(0, "first");
    members.kill(0);
    move_snap_and_wal(&member, &aside);
    restore_inside_member(&members, &database("other"));
    members.start(0, "");
    members.put(0, "second");
    members.kill(0);
    move_snap_and_wal(&member, &members.path("second"));
    for value in ["second", "first"] {
        move_snap_and_wal(&aside, &member);
        members.start(0, "");
        assert!(members.refusal(0).contains("earlier node. To bring that node back"));
        if value == "second" {
            move_snap_and_wal(&member, &aside);
        } else {
            fs::copy(member.join("snap.kept-1/raft-server"), member.join("raft-server")).unwrap();
        }
        members.start(0, "");
        members.assert_value(0, "", value);
        members.kill(0);
    }
    fs::remove_dir_all(members.path("m0.etcd/superseded")).unwrap();
    move_snap_and_wal(&member, &aside);
    move_snap_and_wal(&members.path("second"), &member);
    members.start(0, "");
    assert!(members.refusal(0).contains("That node is not here"));
    fs::remove_file(member.join("snap.kept-2/raft-server")).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "other");
}

#[test]
fn undone_restore_of_a_migrated_member_names_the_node_with_the_later_writes() {
    let (mut members, saved) = (Members::new(1), database("saved"));
    let [data, member, aside] = ["m0.etcd", "m0.etcd/member", "aside"].map(|it| members.path(it));
    write_member(&members, (0, 1), 77, &saved, &["of etcd"]);
    members.start(0, "");
    members.put(0, "later");
    members.kill(0);
    move_snap_and_wal(&member, &aside);
    restore_inside_member(&members, &saved);
    members.start(0, "");
    members.assert_value(0, "", "saved");
    members.kill(0);
    move_snap_and_wal(&member, &members.path("restored"));
    move_snap_and_wal(&aside, &member);
    members.start(0, "");
    assert!(members.refusal(0).contains("An earlier node in `superseded`"));
    let earlier = fs::read_dir(data.join("superseded")).unwrap().next().unwrap().unwrap().path();
    for name in ["IDENTITY", "log", "store", "snapshots"] {
        fs::rename(data.join(name), aside.join(name)).unwrap();
        fs::rename(earlier.join(name), data.join(name)).unwrap();
    }
    members.start(0, "");
    members.assert_value(0, "", "later");
}

/// With the mark of the earlier node, an import that is interrupted would leave a `member` that seems to lack its node.
#[test]
fn restore_inside_a_member_that_the_node_has_created_does_not_keep_its_mark() {
    let mut members = Members::new(1);
    let mark = members.path("m0.etcd/member/raft-server");
    members.start(0, "");
    members.put(0, "earlier");
    members.kill(0);
    let earlier = fs::read(&mark).unwrap();
    restore_inside_member(&members, &database("saved"));
    members.start(0, "");
    members.assert_value(0, "", "saved");
    assert_ne!(fs::read(&mark).unwrap(), earlier);
}

#[test]
fn copy_of_member_from_before_a_clean_stop_is_refused() {
    let mut members = Members::new(1);
    let run = members.path("m0.etcd/member/raft-server.run");
    for _ in 0..2 {
        members.start(0, "");
        members.put(0, "copied");
    }
    let copy = fs::read(&run).unwrap();
    members.terminate(0);
    fs::write(&run, copy).unwrap();
    members.start(0, "");
    assert!(members.refusal(0).contains("is an earlier copy"));
}

#[test]
fn earlier_copy_of_member_is_refused_and_a_crash_makes_none() {
    for snapshot in [None, Some(database("saved"))] {
        let mut members = Members::new(1);
        if let Some(snapshot) = snapshot {
            restore(&members, 0, 1, 77, &snapshot);
        }
        // No other file in `member` changes.
        let run = members.path("m0.etcd/member/raft-server.run");
        members.start(0, "");
        members.put(0, "copied");
        let copy = fs::read(&run).unwrap();
        members.start(0, "");
        members.put(0, "present");
        members.kill(0);
        // As after a crash between the writes to `member` and to the record.
        NodeRecord::update(&members.path("m0.etcd"), |record| record.run -= 1).unwrap();
        members.start(0, "");
        members.assert_value(0, "", "present");
        members.kill(0);
        fs::write(&run, copy).unwrap();
        members.start(0, "");
        assert!(members.refusal(0).contains("delete member/raft-server.run"));
        fs::remove_file(&run).unwrap();
        members.start(0, "");
        members.assert_value(0, "", "present");
    }
}

/// A node of release 0.1.2 may have imported a snapshot of the data in `member`, which is another file.
#[test]
fn node_without_a_record_of_member_starts_unless_its_release_refused_too() {
    let (mut members, other) = (Members::new(1), database("of etcd"));
    members.start(0, "");
    members.put(0, "own");
    members.kill(0);
    NodeRecord::update(&members.path("m0.etcd"), |record| record.member = None).unwrap();
    fs::remove_file(members.path("m0.etcd/member/raft-server")).unwrap();
    fs::remove_file(members.path("m0.etcd/member/snap")).unwrap();
    fs::create_dir(members.path("m0.etcd/member/snap")).unwrap();
    fs::write(members.path("m0.etcd/member/snap/db"), other).unwrap();
    let file = fs::File::open(members.path("m0.etcd/member/snap/db")).unwrap();
    file.set_modified(SystemTime::now() + Duration::from_secs(3600)).unwrap();
    members.start(0, "");
    assert!(members.refusal(0).contains("was written or replaced"));
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "own");
}

#[test]
fn node_that_created_member_is_reset_without_it_and_returns_with_it() {
    let mut members = Members::new(1);
    let (member, moved) = (members.path("m0.etcd/member"), members.path("moved"));
    members.start(0, "");
    members.put(0, "first");
    members.kill(0);
    fs::rename(&member, &moved).unwrap();
    members.start(0, "");
    assert_eq!(range(&members, 0)["kvs"], Value::Null);
    members.kill(0);
    fs::remove_dir_all(&member).unwrap();
    fs::rename(&moved, &member).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "first");

    members.kill(0);
    fs::create_dir(members.path("copy")).unwrap();
    fs::rename(&member, members.path("copy/member")).unwrap();
    members.start(0, "--data-dir copy");
    assert!(members.refusal(0).contains("is incomplete"));
}

#[test]
fn data_that_etcd_writes_beside_the_mark_does_not_supersede_the_node() {
    let mut members = Members::new(1);
    let snap = members.path("m0.etcd/member/snap");
    members.start(0, "");
    members.put(0, "own");
    members.kill(0);
    fs::remove_file(&snap).unwrap();
    fs::create_dir(&snap).unwrap();
    fs::write(snap.join("db"), database("of etcd")).unwrap();
    members.start(0, "");
    assert!(members.refusal(0).contains("move `snap` and `wal` out of `member`"));
    fs::remove_dir_all(&snap).unwrap();
    members.start(0, "");
    members.assert_value(0, "", "own");
}

#[test]
fn restored_member_without_its_node_does_not_go_back_to_the_snapshot_unasked() {
    let mut members = Members::new(1);
    restore(&members, 0, 1, 77, &database("saved"));
    members.start(0, "");
    members.put(0, "later");
    members.kill(0);
    fs::create_dir(members.path("copy")).unwrap();
    fs::rename(members.path("m0.etcd/member"), members.path("copy/member")).unwrap();
    members.start(0, "--data-dir copy");
    assert!(members.refusal(0).contains("is incomplete"));
    fs::remove_file(members.path("copy/member/raft-server")).unwrap();
    members.start(0, "--data-dir copy");
    members.assert_value(0, "", "saved");
}

#[test]
fn forced_member_continues_alone_once_and_the_flag_that_stays_splits_nothing() {
    const FORCE: &str = "--force-new-cluster";
    let mut members = Members::new(3);
    let both = format!("--initial-cluster {}", members.list(&[0, 1]));
    (0..2).for_each(|member| members.start(member, &both));
    members.put(0, "1");
    members.kill(1);
    members.start(0, FORCE);
    members.assert_value(0, "", "1");
    members.until_voters(&[0]);
    members.join(2, 0, false);
    members.until_voters(&[0, 2]);
    members.start(0, FORCE);
    members.put(0, "2");
    until_contains(|| members.log(0), "start it with the flag again");
    members.assert_value(2, "", "2");
    members.until_voters(&[0, 2]);

    members.kill(2);
    members.start(0, "--snapshot-count 7");
    until_contains(|| members.log(0), "--snapshot-count has no effect");
    members.start(0, FORCE);
    members.assert_value(0, "", "2");
    members.until_voters(&[0]);
}
