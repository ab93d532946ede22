//! Checks of applied entries and of their outputs.

use bytes::Bytes;
use raft_core::{Entry, LogIndex};

use super::checker::Checker;
use super::observed::{EntryDigest, ObservedNode, node_id, offset_of};
use super::rule::Rule;
use crate::difference::Difference;

impl Checker {
    /// The state machine of a node applied an entry.
    pub(crate) fn on_apply(&mut self, at: usize, entry: &Entry, record: u64) {
        self.check_apply(at, entry, record);
        self.with_model(at, record, |model| model.on_apply(at, entry));
    }

    fn check_apply(&mut self, at: usize, entry: &Entry, record: u64) {
        let Some(node) = self.nodes.get_mut(at) else { return };
        let (id, index) = (node_id(at), entry.index());
        let expected = node.applied.next();
        let durable = ObservedNode::at(&node.durable, index) == Some(EntryDigest::of(entry));
        node.applied = index;
        if index != expected {
            let earlier = (format!("{id:?} has applied up to {}", expected.previous()), record);
            let later = (format!("{id:?} applies entry {index} next"), record);
            self.record_violation(Rule::AppliedInOrder, earlier, later);
            return;
        }
        if !durable {
            let earlier = (
                format!("entry {index} of term {} is not durable on {id:?}", entry.term()),
                record,
            );
            let later = (format!("{id:?} applies it"), record);
            self.record_violation(Rule::AppliedInOrder, earlier, later);
            return;
        }
        match self.committed.at(index) {
            Some(known) if known.digest == EntryDigest::of(entry) => {}
            Some(known) => {
                let earlier = (
                    format!("entry {index} was committed with term {}", known.digest.term),
                    known.record,
                );
                let later = (format!("{id:?} applies it with term {}", entry.term()), record);
                self.record_violation(Rule::StateMachineSafety, earlier, later);
            }
            None => {
                let earlier = (format!("entry {index} is not committed on any node"), record);
                let later = (format!("{id:?} applies it with term {}", entry.term()), record);
                self.record_violation(Rule::StateMachineSafety, earlier, later);
            }
        }
    }

    /// The state machine of a node returned an output.
    pub(crate) fn on_output(&mut self, at: usize, index: LogIndex, output: &Bytes, record: u64) {
        let Some(place) = offset_of(index).filter(|_| at < self.nodes.len()) else { return };
        let outputs = &mut self.committed.outputs;
        if outputs.len() <= place {
            outputs.resize(place + 1, None);
        }
        let (known, first, then) =
            outputs[place].get_or_insert_with(|| (output.clone(), at, record));
        if let Some(Difference { offset, excerpts: [one, other] }) =
            Difference::between(known, output)
        {
            let (first, id) = (node_id(*first), node_id(at));
            let earlier = (format!("{first:?} returned {one} for entry {index}"), *then);
            let later =
                (format!("{id:?} returned {other}, which differs at byte {offset}"), record);
            self.record_violation(Rule::SameOutputs, earlier, later);
        }
    }
}
