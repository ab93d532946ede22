//! Directories as each release of etcd leaves them. Member `n` has the URL `http://n:1` unless a test says otherwise.

use std::fs;
use std::path::PathBuf;

use prost::encoding::{bytes as bytes_field, uint64};
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use super::super::schema;
use super::super::tests::database;
use super::super::wal::tests::{Written, change, committed, entry, file_of, snapshot};
use super::super::{EtcdDatabase, EtcdLog};

/// The files of a member.
#[derive(Default)]
struct Member {
    version: &'static str,
    applied: u64,
    /// The bucket `members`: the ids, and whether they are learners.
    stored: Vec<(u64, bool)>,
    removed: Vec<u64>,
    /// `confState`.
    voters: Option<Vec<u64>>,
    log: Vec<Written>,
    /// The index and the content of each `*.snap`.
    snaps: Vec<(u64, Vec<u8>)>,
}

impl Member {
    /// Each membership as its URLs without scheme and port, with a `?` after each learner; or the error.
    fn found(&self) -> String {
        let directory = tempfile::tempdir().unwrap();
        let database = EtcdDatabase::open(&self.write(&directory)).unwrap();
        let log = EtcdLog::read(directory.path(), self.applied).unwrap();
        let all = match log.established_memberships(&database, directory.path()) {
            Ok(all) => all,
            Err(error) => return error.to_string(),
        };
        let shown = all.iter().map(|members| {
            let members = members.iter().map(|it| {
                let host = it.peer_urls[0].trim_start_matches("http://").trim_end_matches(":1");
                format!("{host}{}", if it.is_learner { "?" } else { "" })
            });
            members.collect::<Vec<_>>().join(" ")
        });
        shown.collect::<Vec<_>>().join(", before: ")
    }

    /// Returns the path of the database.
    fn write(&self, directory: &TempDir) -> PathBuf {
        let key = |id: u64| format!("{id:x}").into_bytes();
        let stored = self.stored.iter().map(|&(id, is_learner)| {
            (key(id), record(id, id, is_learner).to_string().into_bytes())
        });
        let roles = self.voters.iter().map(|voters| {
            (
                schema::ROLES_OF_MEMBERS.to_vec(),
                json!({ "voters": voters }).to_string().into_bytes(),
            )
        });
        let applied = (schema::APPLIED.to_vec(), self.applied.to_be_bytes().to_vec());
        let content = database(vec![
            (schema::CLUSTER, vec![(schema::CLUSTER_VERSION.to_vec(), self.version.into())]),
            (schema::MEMBERS, stored.collect()),
            (schema::REMOVED_MEMBERS, self.removed.iter().map(|&id| (key(id), vec![1])).collect()),
            // 3.4 and 3.5 keep the storage version of a snapshot that they restore.
            (
                schema::META,
                roles
                    .chain([applied, (schema::STORAGE_VERSION.to_vec(), "3.7.0".into())])
                    .collect(),
            ),
        ]);
        let path = |name: &str| directory.path().join(name);
        fs::write(path("0-0.wal"), file_of(&self.log)).unwrap();
        for (index, content) in &self.snaps {
            fs::write(path(&format!("{:016x}-{index:016x}.snap", 2)), content).unwrap();
        }
        fs::write(path("db"), content).unwrap();
        path("db")
    }
}

fn record(id: u64, host: u64, is_learner: bool) -> Value {
    json!({ "id": id, "peerURLs": [format!("http://{host}:1")], "isLearner": is_learner })
}

fn add(index: u64, id: u64, host: u64) -> Written {
    change(index, 0, id, &record(id, host, false).to_string())
}

fn add_learner(index: u64, id: u64, host: u64) -> Written {
    change(index, 3, id, &record(id, host, true).to_string())
}

fn promote(index: u64, id: u64) -> Written {
    change(index, 0, id, &json!({ "id": id, "peerURLs": null, "isPromote": true }).to_string())
}

fn update(index: u64, id: u64, host: u64) -> Written {
    change(index, 2, id, &record(id, host, false).to_string())
}

fn remove(index: u64, id: u64) -> Written {
    change(index, 1, id, "")
}

/// A file with these voters. Its store also has records of `others`, and knows that member 99 was removed.
fn snap(index: u64, voters: &[u64], others: &[u64]) -> (u64, Vec<u8>) {
    let directory = |children: Value| json!({ "Value": "", "Children": children });
    let members: Map<_, _> = (voters.iter().chain(others))
        .map(|&id| {
            let value = json!({ "peerURLs": [format!("http://{id}:1")] }).to_string();
            let leaf = json!({ "Value": value, "Children": null });
            (format!("{id:x}"), directory(json!({ "raftAttributes": leaf })))
        })
        .collect();
    let removed = directory(json!({ "63": directory(Value::Null) }));
    let cluster =
        directory(json!({ "members": directory(members.into()), "removed_members": removed }));
    let of_clients = format!("{}null{}", r#"{"Children":{"a":"#.repeat(200), "}}".repeat(200));
    let store = format!(r#"{{"Root":{{"Children":{{"0":{cluster},"1":{of_clients}}}}}}}"#);
    let [mut roles, mut metadata, mut content, mut file] = [const { Vec::<u8>::new() }; 4];
    voters.iter().for_each(|id| uint64::encode(1, id, &mut roles));
    bytes_field::encode(1, &roles, &mut metadata);
    uint64::encode(2, &index, &mut metadata);
    uint64::encode(3, &2, &mut metadata);
    bytes_field::encode(1, &store.into_bytes(), &mut content);
    bytes_field::encode(2, &metadata, &mut content);
    uint64::encode(1, &crc32c::crc32c(&content).into(), &mut file);
    bytes_field::encode(2, &content, &mut file);
    (index, file)
}

/// A member of 3.5 whose log has these entries from the first on. All are committed and applied.
fn with_log(mut log: Vec<Written>) -> Member {
    let applied = log.len() as u64;
    log.push(committed(applied));
    Member { version: "3.5.0", applied, log, ..Member::default() }
}

/// A member of 3.5 whose log begins after entry 10, with snapshots at 10 and 12, and member 3 added in between.
fn with_snapshots() -> Member {
    let log =
        vec![snapshot(2, 10), add(11, 3, 3), entry(2, 12, ""), snapshot(2, 12), committed(12)];
    let snaps = vec![snap(10, &[1, 2], &[]), snap(12, &[1, 2, 3], &[])];
    Member { version: "3.5.0", applied: 12, log, snaps, ..Member::default() }
}

#[test]
fn promotions_and_urls_count_although_the_database_lacks_them() {
    let log = vec![
        add(1, 1, 1),
        add_learner(2, 2, 2),
        promote(3, 2),
        add_learner(4, 3, 3),
        update(5, 2, 8),
    ];
    for version in ["3.4.0", "3.5.0", "3.6.0"] {
        let stored = vec![(1, false), (2, true), (3, true)];
        assert_eq!(Member { version, stored, ..with_log(log.clone()) }.found(), "1 8 3?");
    }
}

#[test]
fn members_from_before_a_restore_do_not_count() {
    let log = vec![add(1, 1, 1), snapshot(2, 1), entry(2, 2, ""), committed(2)];
    // 3.6 copies them from the database into its snapshots, without a role.
    for (version, others) in [("3.4.0", &[][..]), ("3.5.0", &[]), ("3.6.0", &[5])] {
        let (stored, snaps) = (vec![(1, false), (5, false)], vec![snap(1, &[1], others)]);
        let (voters, log) = (Some(vec![5]), log.clone());
        let member =
            Member { version, applied: 2, stored, voters, log, snaps, removed: Vec::new() };
        assert_eq!(member.found(), "1", "{version}");
    }
}

#[test]
fn from_3_7_on_the_database_counts_and_no_snapshot_is_needed() {
    let mut member = Member { version: "3.7.0", snaps: Vec::new(), ..with_snapshots() };
    member.stored = vec![(1, false), (4, false), (5, true)];
    assert_eq!(member.found(), "1 4 5?");
    member.log.push(promote(13, 5));
    assert_eq!(member.found(), "1 4 5, before: 1 4 5?");
}

#[test]
fn snapshot_counts_only_if_the_log_names_it() {
    let mut member = with_snapshots();
    member.snaps.push(snap(13, &[9], &[]));
    assert_eq!(member.found(), "1 2 3");
    member.log.push(snapshot(2, 13));
    assert_eq!(member.found(), "9");
}

#[test]
fn earlier_snapshot_stands_in_for_a_missing_or_damaged_one() {
    let (_, intact) = snap(12, &[9], &[]);
    let at = intact.windows(8).position(|it| it == b"http://9").unwrap();
    let changed = [&intact[..at], b"http://8", &intact[at + 8..]].concat();
    let misplaced = snap(11, &[9], &[]).1;
    for content in
        [None, Some(Vec::new()), Some(intact[..at].to_vec()), Some(changed), Some(misplaced)]
    {
        let mut member = with_snapshots();
        member.snaps.pop();
        member.snaps.extend(content.map(|it| (12, it)));
        assert_eq!(member.found(), "1 2 3");
    }
}

#[test]
fn members_are_unknown_without_a_snapshot_that_the_log_continues() {
    let without_files = Member { snaps: Vec::new(), stored: vec![(1, false)], ..with_snapshots() };
    assert!(without_files.found().contains("000000000000000c.snap"), "{}", without_files.found());
    // A snapshot from the leader has replaced the log.
    let mut replaced = with_snapshots();
    replaced.log.push(snapshot(2, 20));
    assert!(replaced.found().contains("begins after entry 20"), "{}", replaced.found());
    let without_beginning = with_log(vec![add(2, 1, 1)]);
    assert!(without_beginning.found().contains("begins after entry 1"));
}

#[test]
fn changes_that_etcd_refuses_have_no_effect() {
    let mut member = with_snapshots();
    member.log.extend([
        add(13, 4, 1),
        add(14, 2, 8),
        add(15, 99, 8),
        promote(16, 6),
        update(17, 1, 2),
        update(18, 6, 8),
        remove(19, 3),
        add(20, 3, 3),
        committed(20),
    ]);
    assert_eq!(member.found(), "1 2");
}

/// Two machines join at once. The second one is added again later, with another id.
#[test]
fn second_learner_counts_if_the_database_knows_it() {
    let log = vec![
        add(1, 1, 1),
        add_learner(2, 2, 2),
        add_learner(3, 3, 3),
        promote(4, 2),
        add_learner(5, 4, 3),
        promote(6, 4),
    ];
    let member = |version, applied, stored: &[(u64, bool)]| {
        Member { version, applied, stored: stored.to_vec(), ..with_log(log.clone()) }.found()
    };
    assert_eq!(member("3.5.0", 6, &[(4, true)]), "1 2 3");
    assert_eq!(member("3.6.0", 6, &[(3, true)]), "1 2 3?");
    assert_eq!(member("3.5.0", 2, &[]), "1 2 3");
    assert!(member("3.6.0", 2, &[]).contains("what etcd does with entry 3"));
}

#[test]
fn updated_learner_votes_only_if_the_database_shows_its_promotion() {
    let log = vec![add(1, 1, 1), add_learner(2, 2, 2), update(3, 2, 8), promote(4, 2)];
    assert_eq!(with_log(log[..3].to_vec()).found(), "1 8?");
    let member = |applied, voters| Member { applied, voters, ..with_log(log.clone()) }.found();
    assert_eq!(member(4, None), "1 8?");
    assert_eq!(member(4, Some(vec![1])), "1 8?");
    assert_eq!(member(4, Some(vec![1, 2])), "1 8");
    assert!(member(3, Some(vec![1])).contains("what etcd does with entry 4"));
}

#[test]
fn replaced_change_has_no_effect_and_an_uncommitted_one_counts_both_ways() {
    let mut member = with_snapshots();
    member.log.push(remove(13, 3));
    assert_eq!(member.found(), "1 2, before: 1 2 3");
    member.log.push(entry(3, 13, ""));
    assert_eq!(member.found(), "1 2 3");
}

/// `--force-new-cluster` replaces entries, which the database of 3.4 or 3.5 may contain already.
#[test]
fn forced_member_is_alone() {
    let mut member =
        Member { applied: 14, stored: vec![(1, false), (2, false)], ..with_snapshots() };
    member.log.extend([
        add(13, 4, 4),
        entry(2, 14, ""),
        remove(13, 2),
        remove(14, 3),
        committed(14),
    ]);
    assert_eq!(member.found(), "1");
}

#[test]
fn log_that_ends_before_the_database_counts_only_with_the_same_voters() {
    let member =
        |voters| Member { applied: 9, voters: Some(voters), ..with_log(vec![add(1, 1, 1)]) };
    assert_eq!(member(vec![1]).found(), "1");
    assert!(member(vec![1, 2]).found().contains("other voters"));
}

#[test]
fn unreadable_change_is_not_skipped() {
    assert!(with_log(vec![add(1, 1, 1), change(2, 0, 2, "{")]).found().contains("entry 2"));
}

/// Whether etcd counts the updated learner, and so refuses the second one, depends on its release.
#[test]
fn learner_beside_an_updated_one_counts_if_the_database_knows_it() {
    let log = vec![
        add(1, 1, 1),
        add_learner(2, 2, 2),
        update(3, 2, 8),
        add_learner(4, 3, 3),
        promote(5, 2),
        add_learner(6, 4, 3),
        promote(7, 4),
    ];
    let member = |applied, stored: &[u64], voters: &[u64]| {
        let stored = stored.iter().map(|&id| (id, false)).collect();
        Member { applied, stored, voters: Some(voters.to_vec()), ..with_log(log.clone()) }.found()
    };
    assert_eq!(member(7, &[1, 2, 4], &[1, 2, 4]), "1 8 3");
    assert_eq!(member(7, &[1, 2, 3], &[1]), "1 8? 3?");
    assert!(member(3, &[1, 2], &[1]).contains("what etcd does with entry 4"));
}

#[test]
fn members_are_unknown_if_the_database_has_one_that_seems_refused() {
    let log = vec![add(1, 1, 1), add(2, 2, 1)];
    let member = Member { stored: vec![(1, false), (2, false)], ..with_log(log) };
    assert!(member.found().contains("the member of entry 2"), "{}", member.found());
}

#[test]
fn records_are_current_from_3_7_on() {
    for (version, expected) in [("3.6.0", false), ("3.7.0", true)] {
        let directory = tempfile::tempdir().unwrap();
        let path = Member { version, ..Member::default() }.write(&directory);
        assert_eq!(EtcdDatabase::open(&path).unwrap().has_current_members().unwrap(), expected);
    }
}
