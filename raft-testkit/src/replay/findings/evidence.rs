//! What an answer is based on.

use raft_core::NodeId;

use super::finding::{Finding, Topic};
use crate::replay::track::Place;

/// The steps that show a cause, and the faults that the answer has named.
#[derive(Clone, Debug, Default)]
pub(in crate::replay) struct Evidence {
    pub(in crate::replay) steps: Vec<Place>,
    pub(in crate::replay) named: Named,
}

/// Faults by topic and node. With a title, only that finding of the topic is named.
#[derive(Clone, Debug, Default)]
pub(in crate::replay) struct Named(Vec<(Topic, NodeId, Option<String>)>);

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
