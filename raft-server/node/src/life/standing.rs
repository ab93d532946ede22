//! Judges a peer by its introduction. Pure.
//!
//! Two histories can have the same node ids, terms and indexes, and Raft would take their entries for equal. This file
//! keeps them apart. The names of rules are those of `specification/Histories.tla`.

use std::collections::BTreeMap;

use raft_core::{LogIndex, Term};

use super::introduction::{Description, Introduction};
use crate::history::Conflict;
use crate::history::Origin;
use crate::history::record::{Agreement, HistoryId};

/// What a peer may do with this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// Everything.
    Equal,
    /// Everything but to lead this node, and to request its vote: it lacks the identity or the state of this node.
    Follower,
    /// Nothing.
    Refused(Conflict),
}

/// The node that judges.
pub(super) struct Judge<'a> {
    pub(super) own: &'a Description,
    pub(super) commit: LogIndex,
    /// Whether it has a record.
    pub(super) is_strict: bool,
    pub(super) agreements: &'a BTreeMap<String, Agreement>,
    /// Whether its log has an entry of a term at an index or after it.
    pub(super) has_term: &'a dyn Fn(Term, LogIndex) -> bool,
}

impl Judge<'_> {
    pub(super) fn standing(&self, peer: &Introduction) -> Standing {
        let standing = self.by_history(peer);
        // A member that lacks an agreed version would apply entries wrongly. A witness applies none.
        let lacks = |&(name, agreed): &(&String, &Agreement)| {
            !peer.sender.is_witness
                && !peer.sender.supports.iter().any(|it| it.0 == *name && it.1 >= agreed.version)
        };
        match (standing, self.agreements.iter().find(lacks)) {
            (Standing::Equal | Standing::Follower, Some((name, _))) => {
                Standing::Refused(Conflict::Unsupported(name.clone()))
            }
            (standing, _) => standing,
        }
    }

    /// Whether the two belong together, whatever they support.
    fn by_history(&self, peer: &Introduction) -> Standing {
        let (own, theirs) = (self.own, &peer.sender);
        let id = |node: &Description| node.history.as_ref().map(|history| history.id);
        let other = Standing::Refused(Conflict::OtherHistory(id(theirs).map(HistoryId)));
        if own.cluster != theirs.cluster {
            // An operator has told the two apart, whatever their logs have.
            return other;
        }
        // `AreOfOneHistory`: an identity is random, so both logs have it from one leader. A node that replays the log of a
        // recovered cluster passes through the earlier identities, and must go on following meanwhile.
        if id(own).is_some() && id(own) == id(theirs) || is_replaying(own, theirs) {
            return Standing::Equal;
        }
        if is_replaying(theirs, own) {
            // It may catch up. If it led, it would bring back the history that the recovery has ended.
            return Standing::Follower;
        }
        // Each of these proves two histories, so neither may follow the other:
        // - `BoundNodeKeepsItsHistory`: a committed identity is never replaced.
        // - `PassedIdentityIsRefused`: a log is committed up to the other's committed identity, and lacks it.
        // - `SharedTermIsRefused`: the logs would match after the identity, and keep their different beginnings.
        if own.is_bound && theirs.is_bound
            || has_passed(peer.position.commit, own)
            || has_passed(self.commit, theirs)
            || self.shares_a_term(peer)
        {
            return other;
        }
        // Each list has its own quorums, which could elect two first leaders. A transport need not compare the lists.
        if own.additions.founders.zip(theirs.additions.founders).is_some_and(|(a, b)| a != b) {
            return Standing::Refused(Conflict::OtherFounders);
        }
        // No identity tells them apart yet. A restored state is in no entry, so equal logs can still mean different states.
        // The specification has no such first states. An unused, empty node loses nothing by following any origin.
        let has_nothing = |node: &Description| node.is_unused && node.origin == Some(Origin::EMPTY);
        match (own.origin, theirs.origin) {
            (Some(ours), Some(other)) if ours != other && !has_nothing(own) => {
                if has_nothing(theirs) {
                    // It has nothing to lose by taking this node's state, but as a leader it would serve an empty one.
                    Standing::Follower
                } else {
                    // Each may have a state that the other lacks, and only an operator knows which one counts.
                    Standing::Refused(Conflict::OtherOrigin)
                }
            }
            // The peer cannot show that it has the restored state.
            (Some(ours), None) if self.is_strict && own.is_established && ours != Origin::EMPTY => {
                Standing::Follower
            }
            // `BoundNodeKeepsItsHistory`: the peer may lag, or be of another history without knowing that its identity is
            // committed. In both cases it must not lead.
            _ if own.is_bound => Standing::Follower,
            // This node knows of no committed identity, so it has none to defend. The core still refuses entries that
            // contradict its committed log.
            _ => Standing::Equal,
        }
    }

    /// Whether both logs have a term after an identity that only one of them has. In one history the leader of that term
    /// had a single log. Raft would take the entries for equal.
    fn shares_a_term(&self, peer: &Introduction) -> bool {
        let indexes = [self.own, &peer.sender].map(|it| it.history.as_ref().map(|it| it.index));
        indexes.into_iter().flatten().min().is_some_and(|from| {
            peer.position
                .tail
                .iter()
                .any(|last| last.index >= from && (self.has_term)(last.term, from))
        })
    }
}

/// Whether a node has joined the history of `later`, and has replayed its log up to an identity from before a recovery.
fn is_replaying(node: &Description, later: &Description) -> bool {
    let histories = node.history.as_ref().zip(later.history.as_ref());
    !node.is_pinned && histories.is_some_and(|(own, later)| later.earlier.contains(&own.id))
}

/// Whether a log with this commit index would have the identity of `node`, if it were of that history.
fn has_passed(commit: LogIndex, node: &Description) -> bool {
    node.is_bound && node.history.as_ref().is_some_and(|history| history.index <= commit)
}

#[cfg(test)]
mod tests {
    use raft_core::LogId;

    use super::super::introduction::tests::founder;
    use super::*;
    use crate::history::record::History;

    /// A node with entries of these terms, the identity `id` at an index, and a commit index.
    struct Log(Introduction, Vec<u64>);

    fn log(terms: &[u64], identity: Option<(u64, u64)>, commit: u64) -> Log {
        let mut node = founder(1);
        node.sender.history =
            identity.map(|(id, at)| History { id, index: LogIndex(at), earlier: vec![] });
        node.sender.is_bound = identity.is_some_and(|(_, at)| at <= commit);
        node.sender.is_pinned = node.sender.is_bound;
        node.sender.is_unused = terms.is_empty();
        node.position.commit = LogIndex(commit);
        let ids = (1..).zip(terms).map(|(index, &term)| LogId::new(Term(term), LogIndex(index)));
        node.position.tail =
            ids.filter(|id| !node.sender.is_bound && id.index.get() > commit).collect();
        Log(node, terms.to_vec())
    }

    fn with_origin(mut node: Log, origin: Option<Origin>) -> Log {
        (node.0.sender.origin, node.0.sender.is_established) = (origin, origin.is_some());
        node
    }

    /// What each of the two makes of the other.
    fn meet(one: &Log, other: &Log) -> [Standing; 2] {
        [(one, other), (other, one)].map(|(Log(own, terms), Log(peer, _))| {
            let has_term = |term: Term, from: LogIndex| {
                (1..).zip(terms).any(|(index, &own)| index >= from.get() && own == term.get())
            };
            Judge {
                own: &own.sender,
                commit: own.position.commit,
                is_strict: own.sender.history.is_some()
                    || own.sender.origin.is_some_and(|it| it != Origin::EMPTY),
                agreements: &BTreeMap::new(),
                has_term: &has_term,
            }
            .standing(peer)
        })
    }

    fn other(id: Option<u64>) -> Standing {
        Standing::Refused(Conflict::OtherHistory(id.map(HistoryId)))
    }

    #[test]
    fn committed_identities_that_differ_refuse_each_other() {
        let (first, second) = (log(&[1, 1, 1], Some((0xa, 2)), 3), log(&[1, 1], Some((0xb, 2)), 2));
        assert_eq!(meet(&first, &second), [other(Some(0xb)), other(Some(0xa))]);
        assert_eq!(
            meet(&first, &log(&[1, 1], Some((0xa, 2)), 0)),
            [Standing::Equal, Standing::Equal]
        );
    }

    #[test]
    fn first_leader_whose_identity_was_never_committed_may_follow_and_not_lead() {
        let (first, second) = (log(&[1, 1], Some((0xa, 2)), 1), log(&[1, 2, 2], Some((0xb, 3)), 3));
        assert_eq!(meet(&first, &second), [Standing::Equal, Standing::Follower]);
        // Their terms alternate, and none is in both logs.
        let (first, second) =
            (log(&[1, 1, 3], Some((0xa, 2)), 1), log(&[1, 2, 2, 4], Some((0xb, 3)), 4));
        assert_eq!(meet(&first, &second), [Standing::Equal, Standing::Follower]);
    }

    #[test]
    fn uncommitted_identity_that_raft_would_keep_is_refused() {
        let second = log(&[1, 1, 1], Some((0xb, 2)), 3);
        assert_eq!(meet(&second, &log(&[1, 1], Some((0xa, 2)), 1))[0], other(Some(0xa)));
        // The logs would match after both identities, at an entry of term 2.
        let second = log(&[1, 2, 2], Some((0xb, 3)), 3);
        assert_eq!(meet(&second, &log(&[1, 1, 2], Some((0xa, 2)), 1))[0], other(Some(0xa)));
    }

    #[test]
    fn log_without_an_identity_that_is_committed_beyond_one_is_of_another_history() {
        let (old, new) = (log(&[1, 1, 1], None, 3), log(&[2, 2], Some((0xb, 2)), 2));
        assert_eq!(meet(&old, &new), [other(Some(0xb)), other(None)]);
        let upgraded = log(&[1, 1, 1, 1], Some((0xb, 4)), 4);
        assert_eq!(meet(&old, &upgraded), [Standing::Equal, Standing::Follower]);
    }

    #[test]
    fn restored_founder_follows_no_leader_of_another_origin() {
        let restored = with_origin(log(&[], None, 0), Some(Origin(9)));
        assert_eq!(meet(&restored, &log(&[], None, 0)), [Standing::Follower, Standing::Equal]);
        let refused = Standing::Refused(Conflict::OtherOrigin);
        assert_eq!(meet(&restored, &log(&[1], None, 0)), [refused.clone(), refused]);
        assert_eq!(meet(&restored, &with_origin(log(&[5], None, 1), None))[0], Standing::Follower);
    }

    #[test]
    fn identity_from_before_a_recovery_binds_only_its_own_members() {
        let mut recovered = log(&[1, 1, 9, 9], Some((0xb, 4)), 4);
        recovered.0.sender.history.as_mut().unwrap().earlier = vec![0xa];
        let mut replaying = log(&[1, 1], Some((0xa, 2)), 2);
        assert_eq!(meet(&replaying, &recovered), [other(Some(0xb)), other(Some(0xa))]);
        replaying.0.sender.is_pinned = false;
        assert_eq!(meet(&replaying, &recovered), [Standing::Equal, Standing::Follower]);
    }
}
