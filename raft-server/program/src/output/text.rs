//! Results as text in columns.

use std::path::Path;

use raft_core::ports::SnapshotMetadata;
use raft_core::{NodeId, ReadableBytes};
use raft_server_node::{TransferDirection, TransferProgress};
use raft_server_operations::terminal::printable::printable;
use raft_server_protocol::wire::{
    MembershipMember, MembershipReport, StatusReport, TransferReport,
};
use serde_json::Value;

/// One line about a saved snapshot.
pub(super) fn saved(path: &Path, metadata: &SnapshotMetadata) -> String {
    let SnapshotMetadata { last, size_bytes, checksum, .. } = metadata;
    let path = path.display().to_string();
    let path = printable(&path);
    format!("{path}: entry {last}, {size_bytes} bytes, crc32c {checksum:08x}\n")
}

/// What a saved snapshot contains.
pub(super) fn snapshot(metadata: &SnapshotMetadata, summary: &[(&str, Value)]) -> String {
    let SnapshotMetadata { last, membership: (index, membership), size_bytes, checksum } = metadata;
    let voters: Vec<String> = membership.voters.iter().map(ToString::to_string).collect();
    let line = |(name, fact): &(&str, Value)| {
        format!("{name:<13}{}\n", fact.as_str().map_or_else(|| fact.to_string(), str::to_owned))
    };
    format!(
        "last entry   {last}\nmembership   {index} (voters {})\nsize         {size_bytes} bytes\n\
         crc32c       {checksum:08x}\n{}",
        voters.join(" "),
        summary.iter().map(line).collect::<String>()
    )
}

pub(super) fn status_table(reports: &[(String, Result<StatusReport, String>)]) -> String {
    let head = [
        "ENDPOINT",
        "NODE",
        "ROLE",
        "TERM",
        "LEADER",
        "LOG",
        "COMMITTED",
        "APPLIED",
        "REVISION",
        "FREE",
        "PROBLEM",
    ];
    let row = |(endpoint, report): &(String, Result<StatusReport, String>)| {
        let unknown = || "-".to_owned();
        let mut row = vec![endpoint.clone()];
        match report {
            Ok(report) => row.extend([
                report.node.to_string(),
                role_of(report.role.name(), report.is_witness()),
                report.term.to_string(),
                report.leader.map_or_else(unknown, |leader| leader.to_string()),
                report.last_log.index.to_string(),
                report.commit_index.to_string(),
                report.applied_index.to_string(),
                report.revision.map_or_else(unknown, |revision| revision.to_string()),
                report.space.map_or_else(unknown, |space| size(space.free_bytes)),
                report.problem.clone().unwrap_or_default(),
            ]),
            Err(error) => {
                row.extend(std::iter::repeat_with(unknown).take(head.len() - 2));
                row.push(error.clone());
            }
        }
        row
    };
    let mut text = table(&head, reports.iter().map(row).collect());
    for report in reports.iter().filter_map(|(_, report)| report.as_ref().ok()) {
        let transfers = report.transfers.iter().map(|it| transfer_line(report.node, it));
        text.extend(transfers);
    }
    text
}

/// A line about the snapshot that a node sends or receives.
fn transfer_line(node: NodeId, transfer: &TransferReport) -> String {
    let TransferReport { peer, sends, last_index, bytes, size_bytes } = *transfer;
    let (direction, verb, other) = if sends {
        (TransferDirection::Sending, "sends", "to")
    } else {
        (TransferDirection::Receiving, "receives", "from")
    };
    let mut progress = TransferProgress::new(peer, direction, last_index, size_bytes);
    progress.bytes = bytes;
    format!(
        "node {node} {verb} the snapshot up to entry {last_index} {other} node {peer}: {progress}\n"
    )
}

/// A number of bytes in the largest unit of which there is at least one.
pub fn size(bytes: u64) -> String {
    format!("{:#}", ReadableBytes(bytes))
}

/// The version of a membership, and a line for each member.
pub(super) fn membership(report: &MembershipReport) -> String {
    let head = [
        "NODE",
        "ROLE",
        "LEADER",
        "ENTRY",
        "INCARNATION",
        "PRIORITY",
        "CLIENT ADDRESS",
        "PEER ADDRESS",
    ];
    let row = |member: &MembershipMember| {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        // A new leader reports zero for a member until that member acknowledges an entry.
        let known = member.match_index.filter(|index| index.get() > 0);
        vec![
            member.node.to_string(),
            role_of(member.role.name(), member.is_witness()),
            if member.leader { "yes" } else { "" }.to_owned(),
            or_dash(known.map(|index| index.to_string())),
            or_dash(member.incarnation.map(|incarnation| incarnation.to_string())),
            member.priority.to_string(),
            or_dash(member.client_address.clone()),
            or_dash(member.plain_peer_address().map(str::to_owned)),
        ]
    };
    let state = if report.is_final { "" } else { ", which is being changed" };
    let rows = report.members.iter().map(row).collect();
    format!("version {}{state}\n{}", report.version, table(&head, rows))
}

/// The usual role of a witness is left out.
fn role_of(role: &str, is_witness: bool) -> String {
    match role {
        _ if !is_witness => role.to_owned(),
        "follower" | "voter" => "witness".to_owned(),
        _ => format!("witness-{role}"),
    }
}

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Columns as wide as their widest cell, with two blanks between them and none at a line's end. The cells
/// may contain text of others.
pub fn table(head: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut all = vec![head.iter().map(|&cell| cell.to_owned()).collect::<Vec<_>>()];
    let shown = |cell: String| printable(&cell).into_owned();
    all.extend(rows.into_iter().map(|row| row.into_iter().map(shown).collect::<Vec<_>>()));
    let widths: Vec<usize> = (0..head.len())
        .map(|column| all.iter().map(|row| row[column].chars().count()).max().unwrap_or(0))
        .collect();
    let mut text = String::new();
    for row in &all {
        // The formatting macros permit no width above 65,535.
        let padded = |(cell, width): (&String, &usize)| {
            cell.clone() + &" ".repeat(width - cell.chars().count())
        };
        let cells = row.iter().zip(&widths).map(padded);
        text += cells.collect::<Vec<_>>().join("  ").trim_end();
        text.push('\n');
    }
    text
}

/// Text with control characters and backslashes escaped; bytes that are not UTF-8 as `\x00`.
pub fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' => text += "\\\\",
                '\n' => text += "\\n",
                '\r' => text += "\\r",
                '\t' => text += "\\t",
                c if c.is_control() => {
                    c.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| text += &hex(byte));
                }
                c => text.push(c),
            }
        }
        chunk.invalid().iter().for_each(|byte| text += &hex(*byte));
    }
    text
}

fn hex(byte: u8) -> String {
    format!("\\x{byte:02x}")
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, Incarnation, LogId, LogIndex, Term};
    use raft_server_protocol::space::{SpaceLevel, SpaceReport};
    use raft_server_protocol::wire::{FollowerReport, MemberRole, Role};

    use super::*;

    /// Values may have more than a megabyte.
    #[test]
    fn cell_of_any_length_is_printed() {
        let long = "v".repeat(70_000);
        let rows = vec![vec![long.clone(), "a".to_owned()], vec!["b".to_owned(), "c".to_owned()]];
        let text = table(&["VALUE", "NEXT"], rows);
        assert!(text.contains(&format!("{long}  a\n")));
        assert!(text.ends_with(&format!("b{}  c\n", " ".repeat(69_999))));
    }

    fn report() -> StatusReport {
        StatusReport {
            release: "1.2.3".to_owned(),
            cluster: ClusterId(7),
            node: NodeId(1),
            role: Role::Leader,
            term: Term(4),
            leader: Some(NodeId(1)),
            first_index: LogIndex(1),
            last_log: LogId::new(Term(4), LogIndex(90)),
            commit_index: LogIndex(89),
            applied_index: LogIndex(88),
            revision: Some(raft_server_protocol::commands::Revision(80)),
            followers: vec![FollowerReport { node: NodeId(2), match_index: LogIndex(89) }],
            problem: None,
            space: Some(SpaceReport {
                free_bytes: 1_610_612_736,
                reserve_bytes: 1 << 29,
                level: SpaceLevel::Ample,
                refused: 0,
            }),
            transfers: vec![TransferReport {
                peer: NodeId(3),
                sends: true,
                last_index: LogIndex(80),
                bytes: 3 << 20,
                size_bytes: 12 << 20,
            }],
        }
    }

    #[test]
    fn nodes_that_do_not_respond_have_a_line_in_the_status() {
        let reports = vec![
            ("127.0.0.1:1".to_owned(), Ok(report())),
            ("127.0.0.1:2".to_owned(), Err("does not respond".to_owned())),
        ];
        let expected = "\
ENDPOINT     NODE  ROLE    TERM  LEADER  LOG  COMMITTED  APPLIED  REVISION  FREE    PROBLEM
127.0.0.1:1  1     leader  4     1       90   89         88       80        1.5GiB
127.0.0.1:2  -     -       -     -       -    -          -        -         -       does not respond
node 1 sends the snapshot up to entry 80 to node 3: 25 %, 3.0 of 12.0 MiB
";
        assert_eq!(status_table(&reports), expected);
    }

    /// Nodes, and those who add them, write addresses and problems.
    #[test]
    fn control_characters_of_others_are_escaped_in_every_cell() {
        let problem = Some("\u{1b}[2J\nENDPOINT".to_owned());
        let reports = vec![
            ("h\u{7}:1".to_owned(), Ok(StatusReport { problem, ..report() })),
            ("h:2".to_owned(), Err("\u{9b}31m".to_owned())),
        ];
        let text = status_table(&reports);
        assert_eq!(text.lines().count(), 4, "{text}");
        assert!(text.contains("h\\u{7}:1") && text.contains("\\u{1b}[2J\\nENDPOINT\n"), "{text}");
        assert!(text.contains("\\u{9b}31m"), "{text}");
    }

    #[test]
    fn members_show_their_roles_and_addresses() {
        let member = |node, role, client: Option<&str>| MembershipMember {
            node: NodeId(node),
            role,
            leader: node == 1,
            incarnation: (node == 1).then_some(Incarnation(70)),
            peer_address: Some(format!("h{node}:1")),
            client_address: client.map(str::to_owned),
            match_index: (node == 1).then_some(LogIndex(9)),
            priority: 100,
        };
        let members =
            vec![member(1, MemberRole::Voter, Some("h1:2")), member(3, MemberRole::Learner, None)];
        let (version, last_index) = (LogIndex(7), LogIndex(9));
        let mut report = MembershipReport { version, is_final: true, last_index, members };
        let expected = "\
version 7
NODE  ROLE     LEADER  ENTRY  INCARNATION  PRIORITY  CLIENT ADDRESS  PEER ADDRESS
1     voter    yes     9      70           100       h1:2            h1:1
3     learner          -      -            100       -               h3:1
";
        assert_eq!(membership(&report), expected);
        report.members[1].match_index = Some(LogIndex::ZERO);
        assert_eq!(membership(&report), expected, "the leader does not know its last entry");
        report.is_final = false;
        assert!(membership(&report).starts_with("version 7, which is being changed\n"));
    }
}
