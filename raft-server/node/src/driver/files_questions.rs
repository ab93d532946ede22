//! Asks a follower whether it restores files, before a snapshot that may be files is sent to it.
//!
//! An answer holds for one transfer: the next process of the follower may be of another release. A refusal of the
//! data cannot replace the question, because release 0.1.0 resets its log to a snapshot without a check.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::ports::{NotSent, Transport};
use raft_core::{LogId, Message, NodeId, Timestamp};

use crate::mailbox::{FilesMessage, HostMessage};

/// After this time a follower counts as one that declines. Release 0.1.1 drops the question.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The unanswered questions that are excused in a follower that has accepted files. A stream would discard what it has
/// received of them.
const EXCUSED_MAX: u32 = 5;

/// The transfers that wait for an answer: at most one for each follower.
#[derive(Debug, Default)]
pub(super) struct FilesQuestions {
    last_id: u64,
    waiting: BTreeMap<NodeId, WaitingTransfer>,
    /// The followers whose last answer was yes, each with the questions that it has not answered since.
    accepting: BTreeMap<NodeId, u32>,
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
    pub(super) fn take_answered(
        &mut self,
        from: NodeId,
        id: u64,
        accepts: bool,
    ) -> Option<WaitingTransfer> {
        let answered = self.take(|waiting| (waiting.message.to, waiting.id) == (from, id)).pop()?;
        self.accepting.remove(&from);
        self.accepting.extend(accepts.then_some((from, 0)));
        Some(answered)
    }

    /// A follower has not answered in time. Returns whether it is asked again.
    pub(super) fn excuse(&mut self, follower: NodeId) -> bool {
        let unanswered = self.accepting.remove(&follower).filter(|&count| count < EXCUSED_MAX);
        self.accepting.extend(unanswered.map(|count| (follower, count + 1)));
        unanswered.is_some()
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Its next process may be of a release that never answers.
    #[test]
    fn only_a_follower_that_has_accepted_files_is_excused_and_not_for_ever() {
        let mut questions =
            FilesQuestions { accepting: [(NodeId(2), 0)].into(), ..FilesQuestions::default() };
        assert!(!questions.excuse(NodeId(3)));
        assert_eq!((0..9).filter(|_| questions.excuse(NodeId(2))).count(), 5);
    }
}
