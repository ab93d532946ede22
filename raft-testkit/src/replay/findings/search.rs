//! Searches the tracks for findings of every kind.

use std::collections::BTreeSet;

use super::finding::Finding;
use super::{absences, clocks, links, members, nodes};
use crate::replay::track::Track;

/// All findings, by their starts. A link is blamed only for what the nodes at its ends do not explain.
pub(in crate::replay) fn find(tracks: &[Track]) -> Vec<Finding> {
    let mut findings = absences::find(tracks);
    for (at, track) in tracks.iter().enumerate() {
        findings.extend(nodes::find(track, at).into_iter().chain(members::find(track, at)));
        let peers: BTreeSet<_> =
            track.received.iter().filter_map(|it| Some(it.other()?.0)).collect();
        findings.extend(peers.into_iter().flat_map(|peer| clocks::find(tracks, at, peer)));
    }
    links::add_refusals(tracks, &mut findings);
    findings.extend(links::find(tracks, &findings));
    findings.extend(absences::unexplained(tracks, &findings));
    findings.sort_by_key(|it| it.times.start);
    findings
}
