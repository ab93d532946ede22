//! The overview of a cluster as text.

use std::fmt::Write as _;
use std::io;

use raft_server_operations::overview::{
    ClusterOverview, MemberOverview, Percentiles, ProtocolEvent,
};
use raft_server_operations::terminal::printable::printable;

use super::hosts::{groups_table, hosts_table};
use super::printer::{Format, Printer};
use super::screen::ScreenSize;
use super::stdout::{json_line, write};
use super::text::{or_dash, size, table};

/// The columns of the members. Those at the end are left out where the terminal is narrow.
const HEAD: [&str; 15] = [
    "NODE", "ROLE", "TERM", "COMMIT", "APPLIED", "LAG", "READS/S", "SYNC P99", "FREE", "WATCHES",
    "CERT", "LOG", "SNAPSHOT", "RELEASE", "ADDRESS",
];
/// The events that are shown without a terminal.
const EVENTS_PRINTED: usize = 10;

impl Printer {
    /// Prints an overview, with the failures of endpoints.
    pub(crate) fn top(self, overview: &ClusterOverview, failures: &[String]) -> io::Result<()> {
        write(&match self.format {
            Format::Json => json_line(&serde_json::to_value(overview)?),
            Format::Table | Format::Raw => top_frame(overview, failures, None).into_bytes(),
        })
    }
}

/// The verdict, the figures, the members, their findings, and as many events as fit on the screen.
pub(crate) fn top_frame(
    cluster: &ClusterOverview,
    failures: &[String],
    screen: Option<ScreenSize>,
) -> String {
    let verdict = &cluster.verdict;
    let mut text = format!("{}: {}\n", verdict.level.title(), printable(&verdict.text));
    if cluster.members.is_empty() {
        return failures.iter().fold(text, |text, failure| text + &printable(failure) + "\n");
    }
    let services = match cluster.groups {
        Some(_) => String::new(),
        None => {
            format!("   leases {}   watches {}", or_dash(cluster.leases), or_dash(cluster.watches))
        }
    };
    let _ = writeln!(
        text,
        "writes/s {}   reads/s {}{services}\nwrite {}   sync {}\n",
        or_dash(cluster.writes_per_second.map(f64::round)),
        or_dash(cluster.reads_per_second.map(f64::round)),
        percentiles(cluster.write_time),
        percentiles(cluster.sync_time),
    );
    text += &match cluster.groups {
        Some(_) => hosts_table(&cluster.members),
        None => members(&cluster.members, screen.map_or(usize::MAX, |screen| screen.columns)),
    };
    // The leader knows most, and the screen may end early.
    let mut by_interest: Vec<_> = cluster.members.iter().collect();
    by_interest.sort_by_key(|member| Some(member.listed.node) != cluster.leader);
    let notes: Vec<_> = by_interest.into_iter().flat_map(notes).collect();
    if !notes.is_empty() {
        text = notes.iter().fold(text + "\n", |text, note| text + &printable(note) + "\n");
    }
    if let Some(groups) = &cluster.groups {
        return text + "\n" + &groups_table(groups);
    }
    let used = text.lines().count() + 2;
    let room = screen.map_or(EVENTS_PRINTED, |screen| screen.rows.saturating_sub(used));
    let events = cluster.events.iter().rev().take(room);
    let rows: Vec<_> = events.map(|event| event_row(event, cluster.unix_microseconds)).collect();
    if !rows.is_empty() {
        text = text + "\n" + &table(&["AGO", "NODE", "EVENT"], rows);
    }
    text
}

/// The table with as many columns as fit.
fn members(members: &[MemberOverview], width: usize) -> String {
    let rows: Vec<_> = members.iter().map(member_row).collect();
    let with = |count: usize| {
        table(&HEAD[..count], rows.iter().map(|row| row[..count].to_vec()).collect())
    };
    let fits = |text: &String| text.lines().all(|line| line.chars().count() <= width);
    (2..=HEAD.len()).rev().map(with).find(fits).unwrap_or_else(|| with(2))
}

fn member_row(member: &MemberOverview) -> [String; HEAD.len()] {
    let (listed, node) = (&member.listed, member.overview.as_ref());
    let role = match node {
        None => "down",
        Some(node) if listed.part == "voter" || node.leads() => &node.role,
        Some(_) => &listed.part,
    };
    let log = node.map(|node| node.log);
    let days = node.and_then(|node| node.certificate_seconds_left).map(|left| left / 86_400);
    [
        listed.node.to_string(),
        role.to_owned(),
        or_dash(node.map(|node| node.term)),
        or_dash(log.map(|log| log.commit_index)),
        or_dash(log.map(|log| log.applied_index)),
        or_dash(member.lag_entries),
        or_dash(member.figures.reads_per_second.map(f64::round)),
        or_dash(member.figures.sync_time.map(|time| milliseconds(time.p99_milliseconds))),
        or_dash(node.and_then(|node| node.disk).map(|disk| size(disk.free_bytes))),
        or_dash(node.and_then(|node| node.services).map(|services| services.watches)),
        or_dash(days.map(|days| format!("{days}d"))),
        or_dash(log.and_then(|log| log.bytes).map(size)),
        or_dash(log.and_then(|log| log.snapshot_index)),
        or_dash(node.map(|node| &node.release)),
        listed.address.clone(),
    ]
}

/// What is wrong with a member, and what it waits for.
fn notes(member: &MemberOverview) -> Vec<String> {
    let mut notes = Vec::from_iter(member.error.clone());
    if member.is_status_only {
        notes.push("it reports only its status, as release 0.1.0 does".to_owned());
    }
    if let Some(overview) = &member.overview {
        notes.extend(overview.problem.clone());
        notes.extend(overview.findings.iter().map(|it| format!("{}: {}", it.topic, it.text)));
    }
    notes.iter().map(|note| format!("node {}: {note}", member.listed.node)).collect()
}

fn event_row(event: &ProtocolEvent, now_microseconds: i64) -> Vec<String> {
    let ago = match now_microseconds.saturating_sub(event.unix_microseconds).max(0) / 1_000_000 {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..7200 => format!("{}m", seconds / 60),
        seconds @ ..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    };
    let text = match event.repeats {
        0 => event.text.clone(),
        repeats => format!("{} ({} times)", event.text, repeats.saturating_add(1)),
    };
    vec![ago, event.node.to_string(), text]
}

fn percentiles(times: Option<Percentiles>) -> String {
    let p50 = or_dash(times.map(|times| milliseconds(times.p50_milliseconds)));
    let p99 = or_dash(times.map(|times| milliseconds(times.p99_milliseconds)));
    format!("p50 {p50}  p99 {p99}")
}

fn milliseconds(time: f64) -> String {
    let decimals = usize::from(time < 100.0) + usize::from(time < 1.0);
    format!("{time:.decimals$}ms")
}

#[cfg(test)]
mod tests {
    use raft_server_operations::overview::sample::{cluster_of, healthy_members};

    use super::*;

    fn cluster() -> ClusterOverview {
        let mut members = healthy_members(3);
        members[0].figures.commits_per_second = Some(1234.4);
        (members[2].overview, members[2].error) = (None, Some("timed\nout".to_owned()));
        let mut cluster = cluster_of(members);
        cluster.write_time = Some(Percentiles { p50_milliseconds: 0.812, p99_milliseconds: 12.34 });
        let event = |node| ProtocolEvent { node, text: "started".to_owned(), ..<_>::default() };
        (cluster.events, cluster.unix_microseconds) = ((1..=3).map(event).collect(), 5_000_000);
        cluster
    }

    #[test]
    fn frame_has_the_columns_and_the_newest_events_that_fit() {
        let expected = "\
Degraded: node 3 does not respond; the failure of another voter stops the cluster
writes/s 1234   reads/s -   leases -   watches -
write p50 0.81ms  p99 12.3ms   sync p50 -  p99 -

NODE  ROLE      TERM  COMMIT  APPLIED  LAG  READS/S
1     leader    2     100     100      -    -
2     follower  2     100     100      0    -
3     down      -     -       -        0    -

node 3: timed\\nout

AGO  NODE  EVENT
5s   3     started
5s   2     started
";
        let screen = ScreenSize { columns: 60, rows: 14 };
        assert_eq!(top_frame(&cluster(), &[], Some(screen)), expected);
        assert!(top_frame(&cluster(), &[], None).contains("ADDRESS"));
    }
}
