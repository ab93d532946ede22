//! The number by which nodes notice that they were bootstrapped differently.

use alloc::format;

use super::log_store::Recovered;
use crate::membership::Membership;
use crate::types::LogId;

/// Identifies the membership that a cluster was bootstrapped with. Nodes whose fingerprints differ must not
/// connect: their logs have the same ids for different entries.
///
/// It is FNV-1a with 64 bits, and never changes: nodes of different releases compare it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BootstrapFingerprint(pub u64);

impl BootstrapFingerprint {
    /// The fingerprint of the members, their addresses and who of them votes. Incarnations, priorities and
    /// settings do not count.
    #[must_use]
    pub fn of(membership: &Membership) -> Self {
        const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
        membership.members().into_iter().fold(Self(BASIS), |fingerprint, node| {
            let info = membership.nodes.get(&node).cloned().unwrap_or_default();
            let role = if membership.is_voter(node) { "" } else { " learner" };
            let line = format!("{node}={}/{}{role}\n", info.peer_address, info.client_address);
            fingerprint.with(line.as_bytes())
        })
    }

    /// The fingerprint that a node states which starts from this log: that of the configuration with which the
    /// log was bootstrapped. A cluster that [begins with a state](LogId::FIRST_STATE) has another one than an empty one.
    ///
    /// `None` if the node has joined a running cluster, or its log is compacted. Also `None` if the next
    /// configuration in the log has another fingerprint. Members share that one, and their bootstraps may have
    /// differed without a transport that compared them: such a cluster must not fall apart at a restart.
    #[must_use]
    pub fn of_log(log: &Recovered) -> Option<Self> {
        let (index, first) = log.memberships.first()?;
        let fingerprint = Self::of(first);
        let is_confirmed =
            log.memberships.get(1).is_none_or(|(_, next)| Self::of(next) == fingerprint);
        let stated = match log.base {
            LogId::ORIGIN => fingerprint,
            LogId::FIRST_STATE => fingerprint.with(b"first state\n"),
            _ => return None,
        };
        (*index == log.base.index && is_confirmed).then_some(stated)
    }

    /// The fingerprint of a cluster whose members must also agree on these bytes.
    #[must_use]
    pub fn with(self, bytes: &[u8]) -> Self {
        const PRIME: u64 = 0x0100_0000_01b3;
        Self(bytes.iter().fold(self.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME)))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::membership::MemberInfo;
    use crate::types::{Incarnation, LogIndex, NodeId, Term};

    fn voters(count: u64) -> Membership {
        Membership::of_voters((1..=count).map(NodeId))
    }

    #[test]
    fn fingerprint_is_that_of_the_releases() {
        let mut membership = voters(2);
        for node in [1, 2] {
            let info = MemberInfo {
                peer_address: format!("127.0.0.1:4700{node}"),
                client_address: format!("127.0.0.1:4710{node}"),
                ..MemberInfo::default()
            };
            membership.nodes.insert(NodeId(node), info);
        }
        assert_eq!(BootstrapFingerprint::of(&membership).0, 0xad5d_8ff5_1794_5222);
    }

    #[test]
    fn learner_does_not_pass_for_a_voter() {
        let with_learner = Membership { learners: [NodeId(2)].into(), ..voters(1) };
        assert_ne!(BootstrapFingerprint::of(&with_learner), BootstrapFingerprint::of(&voters(2)));
    }

    #[test]
    fn cluster_that_begins_with_a_state_has_its_own_fingerprint() {
        let base = LogId::FIRST_STATE;
        let log =
            Recovered { base, memberships: vec![(base.index, voters(3))], ..Recovered::default() };
        let empty = BootstrapFingerprint::of(&voters(3));
        assert!(BootstrapFingerprint::of_log(&log).is_some_and(|it| it != empty));
    }

    #[test]
    fn log_has_a_fingerprint_only_if_it_shows_the_bootstrap_of_its_cluster() {
        let mut pinned = voters(3);
        let info = MemberInfo { incarnation: Some(Incarnation(9)), ..MemberInfo::default() };
        pinned.nodes.insert(NodeId(1), info);
        let (origin, compacted) = (LogId::ORIGIN, LogId::new(Term(1), LogIndex(1)));
        for (case, base, memberships, has_one) in [
            ("empty", origin, vec![], false),
            ("new", origin, vec![(0, voters(3))], true),
            ("grown", origin, vec![(0, voters(3)), (2, pinned.clone()), (7, voters(4))], true),
            ("joined", origin, vec![(2, pinned.clone())], false),
            ("bootstrapped otherwise", origin, vec![(0, voters(4)), (2, pinned)], false),
            ("from a snapshot", compacted, vec![(0, voters(3))], false),
        ] {
            let memberships = memberships.into_iter().map(|(at, it)| (LogIndex(at), it)).collect();
            let log = Recovered { base, memberships, ..Recovered::default() };
            let expected = has_one.then(|| BootstrapFingerprint::of(&voters(3)));
            assert_eq!(BootstrapFingerprint::of_log(&log), expected, "{case}");
        }
    }
}
