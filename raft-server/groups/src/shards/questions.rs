//! Questions that one host asks another about its shards. They travel as notes, so each is repeated until it is answered, and
//! each is safe to repeat. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{GroupId, Incarnation, LogId, Membership, NodeId};
use raft_server_node::recovery::LogTail;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::keys::KeyRange;
use super::shard::Shard;
use super::steps::Step;

/// The questions that a host answers at a time. Further ones are dropped, and asked again.
const IN_PROGRESS_MAX: usize = 1_024;

/// The pause before a repetition doubles from a heartbeat interval up to so many election timeouts.
pub(super) const PAUSE_TIMEOUTS_MAX: u32 = 2;

/// So many descriptions fit into one host message.
pub(super) const SIGHTINGS_MAX: usize = 64;

/// The other host, and the number that the asking host has given to a question.
pub(super) type QuestionId = (NodeId, u64);

/// Variants keep their positions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Question {
    /// Which shard owns this key, as its leader confirms?
    Owner(Vec<u8>),
    /// Which members are within or beside these keys, and which of these shards would the host join as a voter?
    Survey(KeyRange, Vec<Shard>),
    /// Offer a backup of this shard.
    Capture(GroupId),
    /// Stop the member of this shard, and offer the result of its whole log.
    Salvage(GroupId),
    /// The bytes at a position of the offer with this number.
    Read(u64, Position),
    /// Propose this step, and answer whatever its outcome.
    Take(GroupId, Step),
}

/// Variants keep their positions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Failed(String),
    /// The host has nothing to state.
    Nothing,
    Owner(Box<Route>),
    Survey(Vec<Sighting>),
    /// The number of an offer, and its pieces.
    Offer(u64, Vec<Head>),
    /// Empty at the end of a piece.
    Bytes(Vec<u8>),
}

/// Which shard owns a key, and where it runs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Route {
    /// The shard, with its keys and its members.
    pub shard: Shard,
    /// A host whose member serves. It is the calling host if its own member has responded in time.
    pub host: NodeId,
    /// The leader, if that member knows it.
    pub leader: Option<NodeId>,
    /// Whether the shard is [dropped](super::Shards::drop_shard).
    pub is_dropped: bool,
}

/// One member, as its host sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sighting {
    pub(super) host: NodeId,
    /// What it has applied.
    pub(super) shard: Shard,
    pub(super) incarnation: Incarnation,
    /// The one that it has applied, and the last one in its log.
    pub(super) memberships: Vec<Membership>,
    pub(super) has_data: bool,
    /// A member votes before it has its first snapshot.
    pub(super) can_vote: bool,
    pub(super) is_replaced: bool,
    /// The shard that has its keys after a merge, if its host has the proof, and keeps it for a target that lags.
    pub(super) heir: Option<GroupId>,
    /// Whether a leader has confirmed the description.
    pub(super) is_confirmed: bool,
    /// The end of its log.
    pub(super) last: LogId,
    pub(super) tail: LogTail,
}

/// Describes one piece of an offer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) shard: Shard,
    pub(super) last: LogId,
    pub(super) merge: Option<Unconfirmed>,
}

/// A merge that only the log of a survivor has completed. It may not have been committed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Unconfirmed {
    /// The epoch of the target before it.
    pub(super) target_epoch: u64,
    /// The frozen source.
    pub(super) source: Shard,
}

/// The number of a piece in its offer, and of a chunk in that piece.
pub(super) type Position = (usize, u64);

#[derive(Default)]
pub(super) struct Questions {
    /// Random at first, so that a late answer to an earlier process fits no question.
    last_number: Option<u64>,
    asked: BTreeMap<QuestionId, oneshot::Sender<Answer>>,
    received: Vec<(QuestionId, Question)>,
    /// When each has arrived first, and last.
    in_progress: BTreeMap<QuestionId, (Instant, Instant)>,
    is_closed: bool,
}

impl Questions {
    /// Returns the number of a new question, and where its answer arrives.
    pub(super) fn begin(
        &mut self,
        host: NodeId,
        first: impl FnOnce() -> u64,
    ) -> (u64, oneshot::Receiver<Answer>) {
        let number =
            *self.last_number.insert(self.last_number.map_or_else(first, |it| it.wrapping_add(1)));
        let (sender, receiver) = oneshot::channel();
        self.asked.extend((!self.is_closed).then_some(((host, number), sender)));
        (number, receiver)
    }

    pub(super) fn forget(&mut self, id: QuestionId) {
        self.asked.remove(&id);
    }

    /// Ends all waiting, when the host stops.
    pub(super) fn close(&mut self) {
        *self = Self { is_closed: true, ..Self::default() };
    }

    pub(super) fn on_responded(&mut self, id: QuestionId) {
        self.in_progress.remove(&id);
    }

    pub(super) fn on_question(&mut self, id: QuestionId, question: Question) {
        let now = Instant::now();
        if let Some((_, last)) = self.in_progress.get_mut(&id) {
            *last = now;
        } else if self.in_progress.len() < IN_PROGRESS_MAX {
            self.in_progress.insert(id, (now, now));
            self.received.push((id, question));
        }
    }

    /// Whether a host seems to wait for this answer still. Its pauses grow with the age of the question, and one repetition may be lost.
    pub(super) fn is_repeated(&self, id: QuestionId, election_timeout: Duration) -> bool {
        self.in_progress.get(&id).is_some_and(|&(first, last)| {
            let pause = (last - first).min(election_timeout.saturating_mul(PAUSE_TIMEOUTS_MAX));
            last.elapsed() < pause.saturating_mul(3).max(election_timeout)
        })
    }

    pub(super) fn on_answer(&mut self, id: QuestionId, answer: Answer) {
        if let Some(asker) = self.asked.remove(&id) {
            let _ = asker.send(answer);
        }
    }

    pub(super) fn take_received(&mut self) -> Vec<(QuestionId, Question)> {
        std::mem::take(&mut self.received)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Otherwise the questions that another host has answered would take all room.
    #[tokio::test(start_paused = true)]
    async fn question_is_given_up_soon_unless_it_is_repeated() {
        let (mut questions, second) = (Questions::default(), Duration::from_secs(1));
        let [once, often] = [1, 2].map(|number| (NodeId(1), number));
        questions.on_question(once, Question::Capture(GroupId(1)));
        for _ in 0..2 {
            questions.on_question(often, Question::Capture(GroupId(1)));
            advance(4 * second).await;
        }
        assert!(!questions.is_repeated(once, second) && questions.is_repeated(often, second));
        advance(2 * second).await;
        assert!(!questions.is_repeated(often, second));
        assert_eq!(questions.take_received().len(), 2);
    }
}
