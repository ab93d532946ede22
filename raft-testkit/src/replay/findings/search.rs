//! Searches the tracks for findings of every kind.

use super::finding::Finding;
use super::{absences, links, members, nodes};
use crate::replay::track::Track;

/// All findings, by their starts. A link is blamed only for what the nodes at its ends do not explain.
pub(in crate::replay) fn find(tracks: &[Track]) -> Vec<Finding> {
    let mut findings = absences::find(tracks);
    for (at, track) in tracks.iter().enumerate() {
        findings.extend(nodes::find(track, at).into_iter().chain(members::find(track, at)));
    }
    links::add_refusals(tracks, &mut findings);
    findings.extend(links::find(tracks, &findings));
    findings.extend(absences::unexplained(tracks, &findings));
    findings.sort_by_key(|it| it.times.start);
    findings
}
