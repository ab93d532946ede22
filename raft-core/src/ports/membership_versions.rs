//! The configurations from which a peer set follows, and which others may be later.

use crate::types::LogIndex;

/// The versions of the configurations that a node has when it sets its peers
/// ([`Transport::set_peers_of`](super::Transport::set_peers_of)).
///
/// A configuration that is not committed may be replaced by another one, even by one with the same or
/// a lower index. Only a leader does that. It has every committed configuration (Raft §5.4.3), so that
/// one that the peer set does not name states a later index than that of the last committed one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MembershipVersions {
    in_force: Option<LogIndex>,
    committed: Committed,
    outsiders: Outsiders,
}

/// Whether nodes outside of the peer set are accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Outsiders {
    /// Those that may have a configuration that this node lacks.
    #[default]
    WithLaterConfiguration,
    Refused,
}

/// What a host knows of the last committed configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Committed {
    /// The host has not stated it.
    #[default]
    NotStated,
    /// Its index; `None` if no configuration is known to be committed.
    Stated(Option<LogIndex>),
}

impl MembershipVersions {
    /// The index of the configuration in force; `None` if the log has none. It is not known whether it
    /// is committed.
    #[must_use]
    pub const fn in_force(in_force: Option<LogIndex>) -> Self {
        Self {
            in_force,
            committed: Committed::NotStated,
            outsiders: Outsiders::WithLaterConfiguration,
        }
    }

    /// The index of the last configuration that is known to be committed; `None` if none is.
    #[must_use]
    pub const fn with_committed(self, committed: Option<LogIndex>) -> Self {
        Self { committed: Committed::Stated(committed), ..self }
    }

    /// Refuses every node outside of the peer set, whatever configuration it states.
    ///
    /// A statement proves nothing: a removed node that still has its key can state any index. A host
    /// that is in contact with a leader in the peer set needs no other node, because that leader sends
    /// it every configuration.
    #[must_use]
    pub const fn without_outsiders(self) -> Self {
        Self { outsiders: Outsiders::Refused, ..self }
    }

    /// The index that nodes state to each other: that of the configuration in force.
    #[must_use]
    pub const fn stated(self) -> Option<LogIndex> {
        self.in_force
    }

    /// Whether another configuration may replace the one in force: it is known not to be committed. What
    /// it states about other nodes is not sent to them then.
    #[must_use]
    pub fn may_be_replaced(self) -> bool {
        match self.committed {
            Committed::Stated(committed) => committed != self.in_force,
            Committed::NotStated => false,
        }
    }

    /// Whether a node outside of the peer set that states the configuration `theirs` is accepted: it
    /// may have one that this node lacks, and [`without_outsiders`](Self::without_outsiders) does not
    /// apply.
    #[must_use]
    pub fn accepts_outsider(self, theirs: Option<LogIndex>) -> bool {
        self.outsiders == Outsiders::WithLaterConfiguration && self.may_lack(theirs)
    }

    /// Whether a node that states the configuration `theirs` may have one that this node lacks. It is
    /// accepted then although it is listed with another incarnation.
    ///
    /// A node that states the same index as an uncommitted configuration of this node may have another
    /// one. That is not known if the host has not stated what is committed: equal indexes count as the
    /// same configuration then, and every other one may be later.
    #[must_use]
    pub fn may_lack(self, theirs: Option<LogIndex>) -> bool {
        match self.committed {
            Committed::Stated(committed) => theirs > committed,
            Committed::NotStated => theirs.is_some() && theirs != self.in_force,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A leader has every committed configuration, and may lack those that are not committed.
    #[test]
    fn only_nodes_without_the_committed_configuration_have_nothing_new() {
        let known = |in_force, committed| {
            MembershipVersions::in_force(Some(LogIndex(in_force)))
                .with_committed(Some(LogIndex(committed)))
        };
        let lacks = |versions: MembershipVersions| {
            [None, Some(3), Some(4), Some(9), Some(10)]
                .map(|theirs| versions.may_lack(theirs.map(LogIndex)))
        };
        assert_eq!(lacks(known(9, 9)), [false, false, false, false, true]);
        assert_eq!(lacks(known(9, 3)), [false, false, true, true, true]);
        let uncommitted = MembershipVersions::in_force(Some(LogIndex(9))).with_committed(None);
        assert_eq!(lacks(uncommitted), [false, true, true, true, true]);
        assert_eq!(
            [known(9, 9), known(9, 3), uncommitted].map(MembershipVersions::may_be_replaced),
            [false, true, true]
        );
        let not_stated = MembershipVersions::in_force(Some(LogIndex(9)));
        assert_eq!(lacks(not_stated), [false, true, true, false, true]);
        assert_eq!(lacks(MembershipVersions::default()), [false, true, true, true, true]);
        let accepts = |versions: MembershipVersions| versions.accepts_outsider(Some(LogIndex(10)));
        assert_eq!(
            [known(9, 9), known(9, 9).without_outsiders()].map(accepts),
            [true, false],
            "a node may state any index"
        );
    }
}
