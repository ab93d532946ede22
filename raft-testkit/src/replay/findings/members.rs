//! The membership changes that a leader has made.

use raft_core::{Membership, NodeId};

use super::finding::{Finding, Topic};
use crate::replay::track::{MILLISECOND, Track};

/// A removed node is refused, and stops, within this time.
const LEAVING_TIME: u64 = 5000 * MILLISECOND;

pub(super) fn find(track: &Track, at: usize) -> impl Iterator<Item = Finding> {
    track.memberships.windows(2).filter_map(move |pair| {
        let ((_, before), &(step, ref after)) = (&pair[0], &pair[1]);
        let members = &before.members() | &after.members();
        let mut changes: Vec<_> =
            members.into_iter().filter_map(|it| change(before, after, it)).collect();
        changes.extend(
            (before.settings != after.settings)
                .then(|| "changed the cluster's settings".to_owned()),
        );
        // Followers also see old memberships, when they catch up or truncate their logs.
        (track.leads_after(step) && !changes.is_empty()).then(|| {
            let (time, title) =
                (track.time(step), format!("a membership change {}", changes.join(" and ")));
            let lasts = if after.size() < before.size() { LEAVING_TIME } else { 0 };
            Finding::new(
                if before.voters == after.voters { Topic::Other } else { Topic::Voters },
                track.node,
                time..time.saturating_add(lasts),
                (at, step),
                title,
            )
            .intended()
        })
    })
}

fn change(before: &Membership, after: &Membership, node: NodeId) -> Option<String> {
    let votes = |it: &Membership| {
        let votes = it.voters.contains(&node);
        (votes || it.learners.contains(&node)).then_some(votes)
    };
    let addresses = |it: &Membership| {
        it.nodes
            .get(&node)
            .map(|it| [it.peer_address.clone(), it.client_address.clone()])
            .unwrap_or_default()
    };
    let verb = match (votes(before), votes(after)) {
        (None, None) => return None,
        // A joint membership does not say whether an outgoing voter stays as a learner.
        (Some(true), None) if after.contains(node) => "took the vote of",
        (None, Some(_)) if before.contains(node) => return None,
        (None, Some(_)) => "added",
        (Some(_), None) => "removed",
        _ if before.incarnation(node).is_some_and(|it| Some(it) != after.incarnation(node)) => {
            "replaced"
        }
        (Some(true), Some(false)) => "demoted",
        (Some(false), Some(true)) => "promoted",
        _ if before.priority(node) != after.priority(node) => "changed the priority of",
        _ if addresses(before) != addresses(after) => "changed the addresses of",
        _ => return None,
    };
    Some(format!("{verb} node {node}"))
}
