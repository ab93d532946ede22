//! What an answer is based on.

use std::ops::Range;

use raft_core::NodeId;

use super::finding::{Finding, Topic};
use crate::replay::track::Place;
use crate::replay::words::{counted, sentence};

/// An answer adds so many findings: those that share the most time with its incident.
const NAMED_MAX: usize = 6;

/// The steps that show a cause, and the faults that the answer has named.
#[derive(Clone, Debug, Default)]
pub(in crate::replay) struct Evidence {
    pub(in crate::replay) steps: Vec<Place>,
    pub(in crate::replay) named: Named,
}

/// Faults by topic and node. With a title, only that finding of the topic is named.
#[derive(Clone, Debug, Default)]
pub(in crate::replay) struct Named(Vec<(Topic, NodeId, Option<String>)>);

/// The sentences about these times that an answer lacks, each after a space.
pub(in crate::replay) fn sentences(
    findings: &[Finding],
    times: &Range<u64>,
    mut told: Named,
) -> String {
    let mut found: Vec<_> = findings.iter().filter(|it| it.overlaps(times)).collect();
    let shared =
        |it: &Finding| it.times.end.min(times.end).saturating_sub(it.times.start.max(times.start));
    found.sort_by_key(|it| std::cmp::Reverse(shared(it)));
    let (mut named, mut repeats) = (Vec::new(), 0);
    for &finding in &found {
        if told.contains(finding) {
            continue;
        }
        if found.iter().any(|it| finding.is_same_refusal(it) && told.contains(it)) {
            told.add_finding(finding);
            repeats += 1;
        } else if named.len() < NAMED_MAX {
            told.add_finding(finding);
            named.push(finding);
        }
    }
    named.sort_by_key(|it| it.times.start);
    let more = (repeats > 0).then(|| {
        format!("the quoted reasons also apply to {}", counted(repeats, "other refused connection"))
    });
    named.iter().map(|it| it.clause()).chain(more).map(|it| format!(" {}", sentence(&it))).collect()
}

impl Named {
    pub(in crate::replay) fn add(&mut self, topic: Topic, node: NodeId) {
        self.0.push((topic, node, None));
        if let Topic::FailedLink(other) = topic {
            self.0.push((Topic::FailedLink(node), other, None));
        }
    }

    pub(in crate::replay) fn add_finding(&mut self, finding: &Finding) {
        self.0.push((finding.topic, finding.node, Some(finding.title.clone())));
    }

    pub(super) fn contains(&self, finding: &Finding) -> bool {
        self.0.iter().any(|(topic, node, title)| {
            finding.is(*topic, *node) && title.as_ref().is_none_or(|it| *it == finding.title)
        })
    }
}
