//! Writes the files that etcd leaves in a data directory.

use std::fs;

use prost::encoding::{bytes as bytes_field, uint64};
use serde_json::json;

use super::flags::Members;
use super::migration::save;
use super::nodes::Nodes;

/// The database of a snapshot in which the key `a` has this value, at revision 2.
pub(super) fn database(value: &str) -> Vec<u8> {
    let source = Nodes::started(1);
    source.put(1, "a", value);
    let mut file = save(&source, "");
    file.truncate(file.len() - 32);
    file
}

/// Lets a database state the last entry that it contains, in place of its storage version. That is the only record of
/// its page, and follows the lengths of its key and its value.
pub(super) fn with_applied(mut database: Vec<u8>, index: u64) -> Vec<u8> {
    let key = database.windows(14).position(|it| it == b"storageVersion").unwrap();
    let lengths = [16_u32, 8].map(u32::to_le_bytes).concat();
    let record = [&lengths[..], &b"consistent_index"[..], &index.to_be_bytes()[..]].concat();
    database[key - 8..][..record.len()].copy_from_slice(&record);
    database
}

/// A message of Protocol Buffers whose first fields are numbers, and whose next field has the data.
pub(super) fn message(numbers: &[u64], data: &[u8]) -> Vec<u8> {
    let (mut encoded, mut tag) = (Vec::new(), 1);
    for number in numbers {
        uint64::encode(tag, number, &mut encoded);
        tag += 1;
    }
    if !data.is_empty() {
        bytes_field::encode(tag, &data.to_vec(), &mut encoded);
    }
    encoded
}

/// Replaces `member` by what `etcdutl snapshot restore` writes for a cluster of the first `count` members.
pub(super) fn restore(
    members: &Members,
    own: usize,
    count: usize,
    cluster_id: u64,
    database: &[u8],
) {
    write_member(members, (own, count), cluster_id, database, &[]);
}

/// The same after etcd has run there and was killed: its log has puts of `a` with these values, and its database does not.
pub(super) fn write_member(
    members: &Members,
    (own, count): (usize, usize),
    cluster_id: u64,
    database: &[u8],
    values: &[&str],
) {
    let urls = Vec::from_iter((0..count).map(|member| members.peer_url(member)));
    write_member_among(members, (own, &urls), cluster_id, database, values);
}

/// The same for members with these peer URLs.
pub(super) fn write_member_among(
    members: &Members,
    (own, urls): (usize, &[String]),
    cluster_id: u64,
    database: &[u8],
    values: &[&str],
) {
    let (id, count) = (|member: usize| member as u64 + 1, urls.len());
    let mut records = vec![(1, message(&[id(own), cluster_id], &[]))];
    for (member, url) in urls.iter().enumerate() {
        let context = json!({ "id": id(member), "peerURLs": [url] });
        let change = message(&[0, 0, id(member)], context.to_string().as_bytes());
        records.push((2, message(&[1, 1, id(member)], &change)));
    }
    records.push((3, message(&[1, 1, count as u64], &[])));
    records.push((5, message(&[count as u64, 1], &[])));
    for (index, value) in (count as u64 + 1..).zip(values) {
        let mut put = message(&[], b"a");
        bytes_field::encode(2, &value.as_bytes().to_vec(), &mut put);
        let mut request = message(&[index], &[]);
        bytes_field::encode(4, &put, &mut request);
        records.push((2, message(&[0, 2, index], &request)));
        records.push((3, message(&[2, 1, index - 1], &[])));
    }
    write_files(members, own, database, records);
}

/// Replaces `member` by a database, and a log with these kinds of records and their data.
pub(super) fn write_files(
    members: &Members,
    own: usize,
    database: &[u8],
    records: Vec<(u64, Vec<u8>)>,
) {
    let (mut checksum, mut log) = (0, Vec::new());
    for (kind, data) in records {
        checksum = crc32c::crc32c_append(checksum, &data);
        let record = message(&[kind, checksum.into()], &data);
        log.extend((record.len() as u64).to_le_bytes());
        log.extend(record);
    }
    let member = members.path(&format!("m{own}.etcd/member"));
    let _ = fs::remove_dir_all(&member);
    for (directory, name, content) in [("snap", "db", database), ("wal", "0-0.wal", &log[..])] {
        fs::create_dir_all(member.join(directory)).unwrap();
        fs::write(member.join(directory).join(name), content).unwrap();
    }
}
