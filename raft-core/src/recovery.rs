//! Why a node does not start from what its store recovered.

use alloc::string::String;

use crate::membership::MembershipError;
use crate::ports::{BrokenMark, Recovered};
use crate::types::LogIndex;

/// Why [`Node::new`](crate::Node::new) does not start a node from what its store recovered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The log carries the mark of an earlier failure of the state machine.
    #[error(
        "the log is marked broken because the state machine failed at entry {index} ({reason}); \
         correct the cause and remove the mark before starting this node"
    )]
    Broken {
        /// The entry that failed.
        index: LogIndex,
        /// The state machine's error.
        reason: String,
    },
    /// The recovered state contradicts itself.
    #[error("the recovered state contradicts itself: {0}")]
    Inconsistent(&'static str),
    /// A configuration in the log is invalid.
    #[error(transparent)]
    Membership(#[from] MembershipError),
}

/// Checks that the log is not marked broken, and that the recovered state does not contradict itself.
pub(crate) fn check(recovered: &Recovered) -> Result<(), RecoveryError> {
    let Recovered { hard_state, base, terms, memberships, broken } = recovered;
    if let Some(BrokenMark { index, reason }) = broken.clone() {
        return Err(RecoveryError::Broken { index, reason });
    }
    let last = terms.last();
    if terms.base() != *base {
        return Err(RecoveryError::Inconsistent("the terms do not begin at the base of the log"));
    }
    if hard_state.term < last.term {
        return Err(RecoveryError::Inconsistent("the last entry is from a later term"));
    }
    if hard_state.commit > last.index {
        return Err(RecoveryError::Inconsistent("more is committed than the log holds"));
    }
    let indexes = memberships.iter().map(|&(index, _)| index);
    if !indexes.is_sorted_by(|earlier, later| earlier < later) {
        return Err(RecoveryError::Inconsistent("the configurations are not in order"));
    }
    if memberships.last().is_some_and(|&(index, _)| index > last.index) {
        return Err(RecoveryError::Inconsistent("a configuration is after the last entry"));
    }
    Ok(())
}
