//! The heartbeats in flight to one follower, from which the cause of a rejection is found.

use alloc::collections::VecDeque;

use crate::recorded::recorded;
use crate::types::{LogIndex, Round};

/// How many heartbeats are retained: those of half a minute with the default interval, so that entries
/// that take long on a slow connection end no replication. The rejection of an older one is treated as
/// that of an append, unless the follower has acknowledged entries since its round.
const RETAINED_MAX: usize = 512;

/// Heartbeats without a response, ascending by round.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeats {
    in_flight: VecDeque<Heartbeat>,
}

#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    round: Round,
    /// Its prev: the leader's last entry at the time.
    prev: LogIndex,
    /// The last entry that had been sent to the follower at the time.
    last_sent: LogIndex,
}

recorded!(Heartbeats { in_flight });
recorded!(Heartbeat { round, prev, last_sent });

impl Heartbeats {
    pub(crate) const fn new() -> Self {
        Self { in_flight: VecDeque::new() }
    }

    /// A heartbeat is sent.
    pub(crate) fn record(&mut self, round: Round, prev: LogIndex, last_sent: LogIndex) {
        if self.is_full() {
            self.in_flight.pop_front();
        }
        self.in_flight.push_back(Heartbeat { round, prev, last_sent });
    }

    /// Whether older heartbeats may be forgotten.
    pub(crate) fn is_full(&self) -> bool {
        self.in_flight.len() == RETAINED_MAX
    }

    /// The last entry that had been sent to the follower when the heartbeat of this round and prev
    /// was.
    pub(crate) fn last_sent_at(&self, round: Round, prev: LogIndex) -> Option<LogIndex> {
        let mut in_flight = self.in_flight.iter();
        let heartbeat = in_flight.find(|sent| sent.round == round && sent.prev == prev)?;
        Some(heartbeat.last_sent)
    }

    /// The follower has durably acknowledged the log up to here: a rejection of an earlier prev is
    /// outdated. This is so whatever the order of the responses is.
    pub(crate) fn remove_to(&mut self, match_index: LogIndex) {
        while self.in_flight.front().is_some_and(|heartbeat| heartbeat.prev <= match_index) {
            self.in_flight.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_found_until_their_prev_is_acknowledged() {
        let mut heartbeats = Heartbeats::new();
        for (round, prev, last_sent) in [(1, 5, 3), (1, 7, 4), (2, 7, 6)] {
            heartbeats.record(Round(round), LogIndex(prev), LogIndex(last_sent));
        }
        let found = |heartbeats: &Heartbeats| {
            [(1, 5), (1, 7), (2, 7), (2, 5)].map(|(round, prev)| {
                heartbeats.last_sent_at(Round(round), LogIndex(prev)).map(LogIndex::get)
            })
        };
        assert_eq!(found(&heartbeats), [Some(3), Some(4), Some(6), None]);
        heartbeats.remove_to(LogIndex(5));
        assert_eq!(found(&heartbeats), [None, Some(4), Some(6), None]);
    }
}
