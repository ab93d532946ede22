//! Hosts and their groups as text.

use std::io;

use raft_server_operations::overview::{GroupOverview, MemberOverview};
use serde_json::json;

use super::printer::{Format, Printer};
use super::stdout::{json_line, write};
use super::text::{or_dash, size, table};

impl Printer {
    pub(crate) fn groups(self, groups: &[GroupOverview]) -> io::Result<()> {
        write(&match self.format {
            Format::Json => json_line(&json!({ "groups": groups })),
            Format::Table | Format::Raw => groups_table(groups).into_bytes(),
        })
    }

    /// Prints the state that a command has brought a host into.
    pub(crate) fn host_state(self, node: u64, state: &str) -> io::Result<()> {
        write(&match self.format {
            Format::Json => json_line(&json!({ "node": node, "state": state })),
            Format::Table | Format::Raw => format!("node {node} is {state}\n").into_bytes(),
        })
    }
}

pub(super) fn hosts_table(members: &[MemberOverview]) -> String {
    let head = [
        "NODE",
        "STATE",
        "GROUPS",
        "LEADS",
        "ASLEEP",
        "NO LEADER",
        "WRITES/S",
        "READS/S",
        "LOG",
        "RELEASE",
        "ADDRESS",
    ];
    let row = |member: &MemberOverview| {
        let (node, host) = (member.overview.as_ref(), member.host());
        vec![
            member.listed.node.to_string(),
            node.map_or("down", |node| &node.role).to_owned(),
            or_dash(host.map(|host| host.groups)),
            or_dash(host.map(|host| host.leading)),
            or_dash(host.map(|host| host.asleep)),
            or_dash(host.map(|host| host.leaderless)),
            or_dash(member.figures.commits_per_second.map(f64::round)),
            or_dash(member.figures.reads_per_second.map(f64::round)),
            or_dash(node.and_then(|node| node.log.bytes).map(size)),
            or_dash(node.map(|node| &node.release)),
            member.listed.address.clone(),
        ]
    };
    table(&head, members.iter().map(row).collect())
}

pub(super) fn groups_table(groups: &[GroupOverview]) -> String {
    let head = [
        "GROUP", "ON", "STATE", "LEADER", "VOTERS", "WRITES/S", "READS/S", "LOG", "SNAPSHOT", "LAG",
    ];
    let row = |group: &GroupOverview| {
        let state = if group.is_asleep { "asleep" } else { "awake" };
        vec![
            group.group.to_string(),
            group.host.to_string(),
            group.problem.as_deref().unwrap_or(state).to_owned(),
            or_dash(group.leader),
            Vec::from_iter(group.voters.iter().map(u64::to_string)).join(","),
            group.writes_per_second.to_string(),
            group.reads_per_second.to_string(),
            size(group.log_bytes),
            or_dash(group.snapshot_bytes.map(size)),
            group.lag_entries.to_string(),
        ]
    };
    table(&head, groups.iter().map(row).collect())
}
