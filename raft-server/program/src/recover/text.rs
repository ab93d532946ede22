//! Reports and plans in words.

use std::fmt::Write as _;

use raft_server_node::recovery::{Objection, Part, Plan, Report};
use raft_server_protocol::program_name::PROGRAM;

/// What is printed after a plan was carried out.
pub(super) const APPLIED: &str = "\
applied. Repeat this at every survivor, with the same --members, then start them. Members of the old
cluster are refused from now on: start them with new data directories, and add them again with
`raft-server members add`. Keep the old directories until no write is missing";

/// What a directory holds, and what a recovery would do.
pub(super) fn inspection(
    report: &Report,
    plan: Result<&Plan, &Objection>,
    revision_floor: Option<u64>,
    applies: bool,
) -> String {
    let mut text = held(report);
    match plan {
        Ok(plan) => {
            planned(&mut text, report, plan);
            text.push_str(&skip(revision_floor));
            if applies {
                text.truncate(text.trim_end().len());
            } else {
                text.push_str("nothing is changed without --apply");
            }
        }
        Err(found) => {
            let _ = write!(text, "no plan: {}", objection(found));
        }
    }
    text
}

/// An objection, with the flags and commands that resolve it.
pub(super) fn objection(objection: &Objection) -> String {
    if let Objection::NotASurvivor(node) = objection {
        return format!(
            "--members does not name node {node}, whose data directory this is: name every survivor, or run \
             this on a node that is to survive"
        );
    }
    if let Objection::NotInspected(node) = objection {
        return format!(
            "--members names node {node}, of which there is no report: inspect it first"
        );
    }
    let remedy = if matches!(objection, Objection::Broken { .. }) {
        ": run `raft-server log mark-fixed --data-dir DIRECTORY` after its cause is fixed"
    } else if matches!(objection, Objection::QuorumExists { .. }) {
        " with `raft-server members replace`"
    } else if matches!(objection, Objection::AlreadyRecovered(_)) {
        " and add --force"
    } else if matches!(objection, Objection::Behind { .. }) {
        ", or name it in --members, too"
    } else {
        ""
    };
    format!("{objection}{}", PROGRAM.named_in(remedy))
}

fn list(nodes: &[u64]) -> String {
    Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", ")
}

fn skip(floor: Option<u64>) -> String {
    match floor {
        None => {
            "- revisions that only the lost nodes had are used again: restart all clients\n".into()
        }
        Some(floor) => format!(
            "- revisions are skipped up to {floor} at least and the history is compacted, so all watches end\n"
        ),
    }
}

fn held(report: &Report) -> String {
    let or_none = |nodes: &[u64]| if nodes.is_empty() { "none".to_owned() } else { list(nodes) };
    let voted_for = report.voted_for.map_or_else(|| "none".to_owned(), |node| node.to_string());
    format!(
        "cluster      {}\nnode         {}\nincarnation  {}\nepoch        {}\nterm         {}\n\
         voted for    {voted_for}\nfirst index  {}\nlast entry   {} of term {}\ncommitted    {} at \
         least\napplied      {}\nsnapshots    {}\nmembership   of entry {}: voters {}, outgoing {}, \
         learners {}\nbroken       {}\n\n",
        report.cluster,
        report.node,
        report.incarnation,
        report.epoch,
        report.term,
        report.first_index,
        report.last_index,
        report.last_term,
        report.commit_index,
        report.applied_index,
        or_none(&report.snapshots),
        report.membership_version,
        or_none(&report.voters),
        or_none(&report.outgoing),
        or_none(&report.learners),
        report.broken.as_deref().unwrap_or("no"),
    )
}

fn planned(text: &mut String, report: &Report, plan: &Plan) {
    let members = list(&plan.members);
    let _ = writeln!(text, "plan: epoch {}, voters {members}", plan.epoch);
    let _ = match plan.part {
        Part::Leads { index, .. } if index == report.last_index => {
            writeln!(text, "- the membership is entry {index} of the log already")
        }
        Part::Leads { index, term } => writeln!(
            text,
            "- the membership becomes entry {index} of term {term}, the last one of the log"
        ),
        Part::Follows { node } => writeln!(
            text,
            "- node {node} has the most up-to-date log and gets the membership; here only the epoch \
             changes"
        ),
    };
    if let Some((first, last)) = plan.uncertain {
        let entries = if first == last {
            format!("entry {first}")
        } else {
            format!("entries {first} to {last}")
        };
        let _ = writeln!(
            text,
            "- {entries} may or may not be committed: what is in the log of the node that leads takes \
             effect"
        );
    }
    if !plan.not_inspected.is_empty() {
        let nodes = list(&plan.not_inspected);
        let _ = writeln!(
            text,
            "- nodes {nodes} are not inspected: if one of them has its data, inspect it first and \
             pass its output with --report. What only they hold is lost: writes that were \
             acknowledged after entry {}, if there are any",
            report.last_index
        );
    }
}
