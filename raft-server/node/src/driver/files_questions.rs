//! Asks a follower whether it restores files, before a snapshot that may be files is sent to it.
//!
//! An answer holds for one transfer: the next process of the follower may be of another release. A refusal of the
//! data cannot replace the question, because release 0.1.0 resets its log to a snapshot without a check.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::ports::{NotSent, Transport};
use raft_core::{LogId, Message, NodeId, Timestamp};

use crate::mailbox::host_message::{FilesMessage, HostMessage};

/// After this time a follower counts as one that declines. Release 0.1.1 drops the question.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The transfers that wait for an answer: at most one for each follower.
#[derive(Debug, Default)]
pub(super) struct FilesQuestions {
    last_id: u64,
    waiting: BTreeMap<NodeId, WaitingTransfer>,
}

/// A transfer that has not begun.
#[derive(Debug)]
pub(super) struct WaitingTransfer {
    /// Installs the snapshot.
    pub(super) message: Message,
    pub(super) last: LogId,
    id: u64,
    deadline: Timestamp,
}

impl FilesQuestions {
    /// Asks the receiver of this message.
    pub(super) fn ask(
        &mut self,
        (message, last): (Message, LogId),
        format: &str,
        now: Timestamp,
        transport: &dyn Transport,
    ) -> Result<(), NotSent> {
        self.last_id += 1;
        let (id, deadline) = (self.last_id, now.after(ANSWER_TIME_MAX));
        let question = FilesMessage::Question { id, format: format.to_owned() };
        transport.send_to_host(message.to, HostMessage::Files(question).encode())?;
        self.waiting.insert(message.to, WaitingTransfer { message, last, id, deadline });
        Ok(())
    }

    /// The transfer that this answer is for, if it still waits.
    pub(super) fn take_answered(&mut self, from: NodeId, id: u64) -> Option<WaitingTransfer> {
        self.take(|waiting| (waiting.message.to, waiting.id) == (from, id)).pop()
    }

    /// The transfers whose time for an answer has passed.
    pub(super) fn take_unanswered(&mut self, now: Timestamp) -> Vec<WaitingTransfer> {
        self.take(|waiting| waiting.deadline <= now)
    }

    /// The selected transfers, which wait no longer.
    pub(super) fn take(
        &mut self,
        is_selected: impl Fn(&WaitingTransfer) -> bool,
    ) -> Vec<WaitingTransfer> {
        let selected = self.waiting.iter().filter(|(_, waiting)| is_selected(waiting));
        let followers: Vec<NodeId> = selected.map(|(&to, _)| to).collect();
        followers.iter().filter_map(|to| self.waiting.remove(to)).collect()
    }
}
