//! Checks that a lease has ended neither early nor late.

use std::time::Duration;

use raft_core::Settings;

use super::holders::{HeldLease, Sighting};

/// The time between two looks of the leader for expired leases.
const LEADER_INTERVAL: Duration = Duration::from_millis(50);
/// The end of a lease is a write, whose time has no bound under faults. So it is measured in other writes: so many,
/// one after the other, may find the key when the end is due.
const LATE_WRITES_MAX: usize = 10;

/// What no correct cluster does with a lease.
pub(super) fn violation(lease: &HeldLease) -> Option<String> {
    let HeldLease { id, ttl, renewed_after, ended_before, .. } = *lease;
    if ended_before < renewed_after + ttl {
        return Some(format!(
            "lease {id} of {ttl:?} has ended early: renewed after {renewed_after:.3?}, ended before \
             {ended_before:.3?}"
        ));
    }
    let mut terms = lease.sightings.chunk_by(|a, b| a.term == b.term);
    let due = terms.find_map(|sightings| missed_end(lease, sightings))?;
    Some(format!(
        "lease {id} of {ttl:?} has ended late: due at {due:.3?}, seen until {ended_before:.3?}"
    ))
}

/// The time at which the leader of one term had to end the lease, if it has not.
fn missed_end(lease: &HeldLease, sightings: &[Sighting]) -> Option<Duration> {
    // The first response may be that for a write of the term before, from a member that awaits an election.
    let elected_before = sightings.get(1)?.received;
    let grace = Settings::default().election_timeout_min;
    let begun = elected_before.max(lease.renewed_before);
    let mut due = begun + lease.ttl + grace + LEADER_INTERVAL;
    // The TTL does not run while the leader pauses, which shows as a time without a completed write.
    for pair in sightings.windows(2) {
        let silence = pair[1].received.saturating_sub(pair[0].received.max(begun));
        if silence > grace && pair[0].received < due {
            due += silence;
        }
    }
    let late = sightings.iter().filter(|sighting| sighting.sent > due).count();
    (late > LATE_WRITES_MAX).then_some(due)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// A lease of 2 seconds that is renewed at 1 second, and is seen every 50 ms until it ends. A new leader takes
    /// over at `elected`.
    fn found(ended: u64, elected: u64) -> Option<String> {
        found_with_pause(ended, elected, &(0..0))
    }

    fn found_with_pause(ended: u64, elected: u64, pause: &Range<u64>) -> Option<String> {
        let sighting = |at| {
            let (sent, received) = (Duration::from_millis(at), Duration::from_millis(at + 1));
            Sighting { sent, received, term: u64::from(at >= elected) }
        };
        violation(&HeldLease {
            ttl: Duration::from_secs(2),
            renewed_after: Duration::from_millis(1_000),
            renewed_before: Duration::from_millis(1_010),
            sightings: (0..ended)
                .step_by(50)
                .filter(|at| !pause.contains(at))
                .map(sighting)
                .collect(),
            ended_before: Duration::from_millis(ended),
            ..HeldLease::default()
        })
    }

    #[test]
    fn lease_lasts_its_time_after_the_last_keep_alive_was_sent() {
        assert!(found(2_999, 0).unwrap().contains("early"));
        assert_eq!(found(3_000, 0), None);
    }

    #[test]
    fn lease_ends_soon_after_its_time_since_the_last_keep_alive_or_election() {
        assert_eq!(found(3_800, 0), None);
        assert!(found(4_000, 0).unwrap().contains("late"));
        assert_eq!(found(5_800, 3_000), None);
        assert!(found(6_100, 3_000).unwrap().contains("late"));
    }

    #[test]
    fn pause_of_the_leader_after_the_last_keep_alive_delays_the_end() {
        assert_eq!(found_with_pause(5_800, 0, &(1_500..3_500)), None);
        assert!(found_with_pause(6_100, 0, &(1_500..3_500)).unwrap().contains("late"));
        assert!(found_with_pause(4_000, 0, &(200..1_000)).unwrap().contains("late"));
    }
}
