//! What the log of a run did, and what clients saw of it.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use raft_server_fixtures::model::Model;
use raft_server_protocol::commands::{
    Command, KeyRange, KeyValue, Op, Output, Projection, Put, RangeRequest, RangeResult, Revision,
    TxnOp,
};

use super::applied_log::AppliedLog;

/// The log, applied by the model.
pub(super) struct Effects {
    model: Model,
    /// The revisions that wrote a number, and the number.
    numbers: Vec<(u64, u64)>,
}

impl Effects {
    /// # Errors
    /// When a store returned something else than the model.
    pub(super) fn of(log: &AppliedLog) -> Result<Self, String> {
        let (mut model, mut numbers) = (Model::new(), Vec::new());
        for (index, command, output) in log.commands() {
            let (_, command) = Command::decode(&command).unwrap();
            let output = Output::decode(&output).unwrap();
            let before = model.revision();
            let expected = model.apply(index, &command);
            if output != expected {
                return Err(format!("{command:?} at {index}: {output:?} and not {expected:?}"));
            }
            let revision = model.revision();
            if revision > before {
                let written = puts(&command.op).find_map(|put| number_in(&put.value));
                numbers.extend(written.map(|number| (revision.0, number)));
            }
        }
        Ok(Self { model, numbers })
    }

    /// The numbers that were written, each with its revision.
    pub(super) fn numbers(&self) -> impl Iterator<Item = (u64, u64)> {
        self.numbers.iter().copied()
    }

    /// What a range contains at its revision.
    fn all(&self, request: &RangeRequest) -> Vec<KeyValue> {
        self.model.past(request)
    }
}

/// The writes of an operation whose comparisons hold. Other transactions write no numbers.
fn puts(op: &Op) -> impl Iterator<Item = &Put> {
    let (one, list) = match op {
        Op::Put(put) => (Some(put), &[][..]),
        Op::Txn(txn) => (None, &txn.then[..]),
        Op::DeleteRange(_) | Op::Compact(_) | Op::OpenSession | Op::ChangeSessionLimits(_) => {
            (None, &[][..])
        }
    };
    let of_list = list.iter().filter_map(|op| match op {
        TxnOp::Put(put) => Some(put),
        TxnOp::DeleteRange(_) | TxnOp::Range(_) => None,
    });
    one.into_iter().chain(of_list)
}

/// The number in a value, before any spaces.
pub(super) fn number_in(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.trim_end().parse().ok()
}

/// What a client learned.
#[derive(Clone, Debug)]
pub(super) enum Observation {
    /// Whether a key had this number at that revision.
    Number { key: Bytes, revision: Revision, number: Option<u64>, is_equal: bool },
    /// What a range contained. The request names the revision.
    Range { request: RangeRequest, result: RangeResult },
}

impl Observation {
    fn is_right(&self, effects: &Effects) -> bool {
        match self {
            Self::Number { key, revision, number, is_equal } => {
                let request = RangeRequest {
                    revision: Some(*revision),
                    ..RangeRequest::new(KeyRange::Key(key.clone()))
                };
                let found = effects.all(&request).first().and_then(|kv| number_in(&kv.value));
                (found == *number) == *is_equal
            }
            Self::Range { request, result } => {
                let all = effects.all(request);
                if request.projection == Projection::CountOnly {
                    return result.count == Some(all.len() as u64) && result.kvs.is_empty();
                }
                let (returned, is_partial) = (result.kvs.len(), result.kvs.len() < all.len());
                request.limit.is_none_or(|limit| returned as u64 <= limit)
                    && all.get(..returned) == Some(&result.kvs[..])
                    && result.more == is_partial
            }
        }
    }
}

/// What all clients learned.
#[derive(Default)]
pub(super) struct Observations(Mutex<Vec<Observation>>);

impl Observations {
    pub(super) fn add(&self, observation: Observation) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(observation);
    }

    /// Returns the first observation that contradicts the log.
    pub(super) fn check(&self, effects: &Effects) -> Result<(), String> {
        let observations = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match observations.iter().find(|observation| !observation.is_right(effects)) {
            Some(wrong) => Err(format!("a client saw {wrong:?}, which the store never contained")),
            None => Ok(()),
        }
    }
}
