//! What the rejection of an append shows.

use super::urgent;
use crate::progress::{Progress, ReplicationMode};
use crate::state::NodeState;
use crate::types::{LogIndex, Round};

/// Why a follower rejected an append.
pub(super) enum RejectionCause {
    /// An append was lost, or the logs disagree.
    Mismatch,
    /// The follower has every entry that was sent; the prev of the heartbeat is an entry that was
    /// not sent yet.
    PrevNotSent {
        /// The last entry that had been sent when the heartbeat was.
        sent: LogIndex,
    },
    /// The follower has handled the snapshot that was delivered to it, and needs another one.
    SnapshotInVain,
    /// None that matters: the logs are known to agree at this index by now, or a probe is
    /// outstanding.
    Outdated,
}

/// The rejection of an append.
pub(super) struct Rejection {
    pub(super) round: Round,
    pub(super) prev_index: LogIndex,
    pub(super) last_index: LogIndex,
    /// The hint, if it is an entry of the leader's log; else zero.
    pub(super) agrees_to: LogIndex,
    /// The base of the leader's log.
    pub(super) base: LogIndex,
}

pub(super) fn rejection_cause(
    state: &NodeState,
    progress: &Progress,
    rejection: &Rejection,
) -> RejectionCause {
    let &Rejection { round, prev_index, last_index, agrees_to, base } = rejection;
    if prev_index <= progress.match_index {
        return RejectionCause::Outdated;
    }
    match &progress.mode {
        ReplicationMode::Replicate { .. } if last_index < progress.match_index => {
            // A log is never shorter than what its node has acknowledged.
            RejectionCause::Outdated
        }
        ReplicationMode::Replicate { .. } => {
            match progress.heartbeats.last_sent_at(round, prev_index) {
                Some(sent) if agrees_to >= sent => RejectionCause::PrevNotSent { sent },
                // It has waited behind entries that have arrived. If later ones are lost, the match
                // index stops rising, and the rejection of a later round shows the loss.
                None if state.has_rules_of_format_3
                    && progress.heartbeats.is_full()
                    && round < progress.matched_in =>
                {
                    RejectionCause::Outdated
                }
                Some(_) | None => RejectionCause::Mismatch,
            }
        }
        // The probe has arrived, and its acknowledgement waits for the disk. That acknowledgement
        // would not end a further probe.
        ReplicationMode::Probe { outstanding: Some(_) }
            if urgent::overtakes_probes(state) && agrees_to >= progress.next_index =>
        {
            RejectionCause::PrevNotSent { sent: agrees_to }
        }
        // Messages keep their order: a response to a heartbeat that was sent after the probe shows
        // that the probe is lost or was rejected.
        ReplicationMode::Probe { outstanding: Some(probe) } => {
            if prev_index == progress.next_index.previous() || round > *probe {
                RejectionCause::Mismatch
            } else {
                RejectionCause::Outdated
            }
        }
        ReplicationMode::Probe { outstanding: None } => RejectionCause::Mismatch,
        // The follower rejects every heartbeat until it has the snapshot. Once its log reaches the
        // leader's, it needs no snapshot any more.
        ReplicationMode::Snapshot(_) if agrees_to >= base => RejectionCause::Mismatch,
        ReplicationMode::Snapshot(snapshot) if snapshot.is_handled(round) => {
            RejectionCause::SnapshotInVain
        }
        ReplicationMode::Snapshot(_) => RejectionCause::Outdated,
    }
}
