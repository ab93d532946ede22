//! When a node accepts others that its configuration does not name.

use std::time::Duration;

use raft_core::Timestamp;

/// Whether a node accepts others that its configuration does not name, if they state a later one.
///
/// Such a node may be the leader of members that this node does not know yet. But everyone with the key
/// of a removed node can state a later configuration, and nothing in it can be checked. So a node that
/// follows a leader that it knows accepts no other: that leader sends it every configuration. A node
/// that has had none for some time accepts them, because only such a leader could repair it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outsiders {
    /// A known leader is in contact.
    Refused,
    /// There is none, and the node waits for one until then.
    RefusedUntil(Timestamp),
    /// There was none for long enough, or the node has no configuration.
    Accepted,
}

impl Outsiders {
    /// Notes whether a known leader is in contact. `patience` is how long the node waits for one.
    pub(super) fn observe(&mut self, has_known_leader: bool, now: Timestamp, patience: Duration) {
        if has_known_leader {
            *self = Self::Refused;
            return;
        }
        *self = match *self {
            Self::Refused => Self::RefusedUntil(now.after(patience)),
            Self::RefusedUntil(end) if end <= now => Self::Accepted,
            Self::RefusedUntil(_) | Self::Accepted => return,
        };
    }

    /// When [`observe`](Self::observe) has to be called again although nothing happens.
    pub(super) const fn deadline(self) -> Option<Timestamp> {
        match self {
            Self::RefusedUntil(end) => Some(end),
            Self::Refused | Self::Accepted => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outsiders_are_accepted_after_some_time_without_a_known_leader() {
        const PATIENCE: Duration = Duration::from_nanos(10);
        let mut outsiders = Outsiders::Accepted;
        let mut at = |now, has_known_leader| {
            outsiders.observe(has_known_leader, Timestamp(now), PATIENCE);
            outsiders
        };
        assert_eq!(at(1, false), Outsiders::Accepted, "a node that waits to be added");
        assert_eq!(at(2, true), Outsiders::Refused);
        assert_eq!(at(5, false), Outsiders::RefusedUntil(Timestamp(15)));
        assert_eq!(at(14, false), Outsiders::RefusedUntil(Timestamp(15)));
        assert_eq!(at(14, true), Outsiders::Refused, "an election");
        assert_eq!(at(20, false).deadline(), Some(Timestamp(30)));
        assert_eq!(at(30, false), Outsiders::Accepted);
    }
}
