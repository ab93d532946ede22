//! The progress of one follower.

use core::time::Duration;

use super::catch_up::CatchUp;
use super::departure::Departure;
use super::heartbeats::Heartbeats;
use super::inflights::Inflights;
use super::snapshot::SnapshotReplication;
use crate::config::Limits;
use crate::recorded::recorded;
use crate::types::{LogIndex, Round, Timestamp};

/// For how many heartbeats a follower cannot lead after it has stated so: it repeats that with each of them.
const DECLINED_HEARTBEATS: u32 = 4;

/// How far one follower is replicated, and how (Raft figure 2, `nextIndex` and `matchIndex`).
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    /// The first round of this replication session. A response to an earlier round acknowledges
    /// what the follower held before it was removed and added again, or before it lost its data: it
    /// counts for nothing (raft-rs #571, etcd-io/raft #349, openraft #584).
    pub(crate) first_round: Round,
    /// The highest index known to agree and be durable there. Never falls within a session.
    pub(crate) match_index: LogIndex,
    /// The round in progress when `match_index` last rose.
    pub(crate) matched_in: Round,
    /// The follower has lost entries that it had acknowledged. Reported once a session.
    pub(crate) acknowledgement_fell: bool,
    /// The next entry to send; always above `match_index`.
    pub(crate) next_index: LogIndex,
    pub(crate) mode: ReplicationMode,
    /// When a response of this term was last received, repeated ones apart; when the replication session
    /// began, if none was.
    pub(crate) last_contact: Timestamp,
    /// It has not responded for an election timeout, and that was reported.
    pub(crate) is_silent: bool,
    /// The highest round that the follower has responded to.
    pub(crate) round_acknowledged: Round,
    /// When it first responded to that round.
    pub(crate) round_acknowledged_at: Timestamp,
    /// Heartbeats without a response so far.
    pub(crate) heartbeats: Heartbeats,
    /// The store did not return the next entries; they are requested again after the next
    /// heartbeat.
    pub(crate) fetch_failed: bool,
    /// Set once it has installed a snapshot, until it keeps up with the log: the leader's last entry
    /// when that was last examined. The follower needs the entries that were appended meanwhile.
    pub(crate) behind_snapshot_until: Option<LogIndex>,
    /// Whether it keeps up.
    pub(crate) catch_up: CatchUp,
    /// The first entry that it does not get yet: a configuration by which it loses its vote.
    pub(crate) withheld_from: Option<LogIndex>,
    /// When it last stated that it cannot lead for now: its disk is stalled, or its state machine is being
    /// restored to a snapshot.
    pub(crate) declined_at: Option<Timestamp>,
    /// Set once it is no longer a member.
    pub(crate) departure: Option<Departure>,
    pub(crate) is_witness: bool,
    /// The last position that was sent to this witness; zero if that may be lost.
    pub(crate) position: LogIndex,
}

/// How entries are sent to a follower.
#[derive(Clone, Debug)]
pub(crate) enum ReplicationMode {
    /// It is not known where the logs agree: one append at a time.
    Probe {
        /// The round of the probe that is outstanding, if one is.
        outstanding: Option<Round>,
    },
    /// The logs agree up to `next_index - 1` as far as is known: appends are pipelined.
    Replicate { inflights: Inflights },
    /// It needs entries that the leader has compacted: it gets a snapshot first.
    Snapshot(SnapshotReplication),
}

recorded! {
    Progress {
        first_round, match_index, matched_in, acknowledgement_fell, next_index, mode, last_contact,
        is_silent, round_acknowledged, round_acknowledged_at, heartbeats, fetch_failed,
        behind_snapshot_until, catch_up, withheld_from, declined_at, departure,
        is_witness since 2 = false, position since 2 = LogIndex::ZERO,
    }
}
recorded!(enum ReplicationMode { Probe { outstanding }, Replicate { inflights }, Snapshot(it) });

impl Progress {
    /// A follower of which nothing is known, to be probed from `next_index` on, which is at most the
    /// leader's next entry. Responses to rounds before `first_round` do not count.
    pub(crate) const fn new(next_index: LogIndex, first_round: Round, now: Timestamp) -> Self {
        Self {
            first_round,
            match_index: LogIndex::ZERO,
            matched_in: first_round,
            acknowledgement_fell: false,
            next_index,
            mode: ReplicationMode::Probe { outstanding: None },
            last_contact: now,
            is_silent: false,
            round_acknowledged: Round(0),
            round_acknowledged_at: now,
            heartbeats: Heartbeats::new(),
            fetch_failed: false,
            behind_snapshot_until: None,
            catch_up: CatchUp::new(next_index.previous(), now),
            withheld_from: None,
            declined_at: None,
            departure: None,
            is_witness: false,
            position: LogIndex::ZERO,
        }
    }

    /// The last entry that the follower may get; the leader's log ends at `last`.
    pub(crate) fn last_permitted(&self, last: LogIndex) -> LogIndex {
        self.withheld_from.map_or(last, LogIndex::previous)
    }

    /// The follower's log agrees, durably, up to here. The leader's log has the entries after `base`,
    /// and the follower may get those up to `last`; `round` is the round in progress.
    #[inline]
    pub(crate) fn on_matched(
        &mut self,
        match_index: LogIndex,
        base: LogIndex,
        last: LogIndex,
        round: Round,
    ) {
        self.raise_match_index(match_index, round);
        match &mut self.mode {
            ReplicationMode::Probe { .. } => {
                self.mode = ReplicationMode::Replicate { inflights: Inflights::default() };
            }
            ReplicationMode::Replicate { inflights } => inflights.free_to(self.match_index),
            ReplicationMode::Snapshot(snapshot) => {
                if self.match_index >= base {
                    self.mode = ReplicationMode::Replicate { inflights: Inflights::default() };
                    self.behind_snapshot_until = Some(last);
                } else {
                    snapshot.restart_if_covered(self.match_index);
                }
            }
        }
    }

    /// As [`on_matched`](Self::on_matched), without a change of the mode.
    #[inline]
    pub(crate) fn raise_match_index(&mut self, match_index: LogIndex, round: Round) {
        if match_index > self.match_index {
            self.match_index = match_index;
            self.matched_in = round;
        }
        self.next_index = self.next_index.max(self.match_index.next());
    }

    /// Whether an agreement up to this index leaves the result of a probe open, as the response to an urgent
    /// heartbeat does. If it ended the probe, the entries in flight would be sent again.
    #[inline]
    pub(crate) fn probes_beyond(&self, index: LogIndex) -> bool {
        match self.mode {
            ReplicationMode::Probe { outstanding: Some(_) } => index < self.next_index,
            ReplicationMode::Probe { outstanding: None } => index.next() < self.next_index,
            ReplicationMode::Replicate { .. } | ReplicationMode::Snapshot(_) => false,
        }
    }

    /// The follower has responded to an append of this round.
    pub(crate) fn on_round_acknowledged(&mut self, round: Round, now: Timestamp) {
        if round > self.round_acknowledged {
            (self.round_acknowledged, self.round_acknowledged_at) = (round, now);
        }
    }

    /// Records how far the follower is in the leader's log, which ends at `last`. After a snapshot it is
    /// behind until a round of catching up takes less than `timeout`: under load as much may be appended
    /// during the first rounds as during the transfer.
    pub(crate) fn on_caught_up_to(&mut self, last: LogIndex, now: Timestamp, timeout: Duration) {
        self.catch_up.on_matched(self.match_index, last, now);
        if self.behind_snapshot_until.is_some_and(|until| self.match_index >= until) {
            let keeps_up = self.match_index >= last || self.catch_up.is_caught_up(now, timeout);
            self.behind_snapshot_until = (!keeps_up).then_some(last);
        }
    }

    /// The follower needs entries that the leader has compacted.
    pub(crate) fn begin_snapshot(&mut self) {
        self.next_index = self.match_index.next();
        self.mode = ReplicationMode::Snapshot(SnapshotReplication::new());
    }

    /// Whether it has stated just before that it cannot lead for now.
    pub(crate) fn has_declined(&self, now: Timestamp, heartbeat_interval: Duration) -> bool {
        let expires = heartbeat_interval.saturating_mul(DECLINED_HEARTBEATS);
        self.declined_at.is_some_and(|at| now.since(at) < expires)
    }

    /// The last entry up to `commit` that was sent, if the logs are known to agree.
    pub(crate) fn announceable_commit(&self, commit: LogIndex) -> Option<LogIndex> {
        let agrees = matches!(self.mode, ReplicationMode::Replicate { .. });
        agrees.then(|| commit.min(self.next_index.previous()))
    }

    /// Whether the follower responds, and gets entries instead of a snapshot.
    pub(crate) const fn takes_entries(&self) -> bool {
        !self.is_silent && !matches!(self.mode, ReplicationMode::Snapshot(_))
    }

    /// Whether another append with entries may be sent.
    pub(crate) fn window_has_room(&self, limits: &Limits) -> bool {
        match &self.mode {
            ReplicationMode::Probe { outstanding } => outstanding.is_none(),
            ReplicationMode::Replicate { inflights } => {
                inflights.has_room(limits.inflight_appends_max, limits.inflight_bytes_max)
            }
            ReplicationMode::Snapshot(_) => false,
        }
    }

    /// An append was lost, or the logs disagree: the follower is probed from `next_index` on.
    pub(crate) fn probe_from(&mut self, next_index: LogIndex) {
        // The rejection of a heartbeat does not wait for the follower's disk, so it may show that a snapshot is
        // installed before the acknowledgement does. The follower needs the entries since then all the same.
        if matches!(self.mode, ReplicationMode::Snapshot(_)) {
            self.behind_snapshot_until = Some(next_index);
        }
        self.next_index = next_index.max(self.match_index.next());
        self.mode = ReplicationMode::Probe { outstanding: None };
    }
}
