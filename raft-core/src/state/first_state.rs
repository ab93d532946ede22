//! Logs that begin after the state with which their cluster began.

use super::memberships::Memberships;
use crate::log::Log;
use crate::types::{LogId, LogIndex, NodeId};

const FIRST_STATE: LogId = LogId::FIRST_STATE;

/// Whether a log has no entry of a leader: it is empty, or holds only what a bootstrap wrote.
#[inline]
pub(crate) fn is_before_first_leader(log: &Log, memberships: &Memberships) -> bool {
    log.last() == LogId::ORIGIN || log.last() == FIRST_STATE && is_base(log, memberships)
}

/// The last entry that this peer can get only in a snapshot.
///
/// The id of a first state does not identify its content: a node that bootstraps again, after the loss of its disk,
/// has that id with whatever state it was given. So only founders continue after it. Others get a later snapshot.
///
/// A witness cannot compare first states, so it must not lead a founder that still has its own. It begins after the first
/// entry too, unless that entry cannot be committed without it.
#[inline]
pub(crate) fn base_for(peer: NodeId, log: &Log, memberships: &Memberships) -> LogIndex {
    let is_founder = || {
        let current = memberships.current();
        if current.is_witness(peer) && current.is_quorum(|voter| !current.is_witness(voter)) {
            return false;
        }
        let pinned = memberships.current().incarnation(peer);
        memberships.since(FIRST_STATE.index).all(|earlier| {
            earlier.is_voter(peer)
                && earlier.incarnation(peer).is_none_or(|own| Some(own) == pinned)
        })
    };
    let base = log.base().index;
    if is_base(log, memberships) && !is_founder() { base.next() } else { base }
}

/// The first entry of a leader is empty: only a bootstrap puts a configuration there.
#[inline]
fn is_base(log: &Log, memberships: &Memberships) -> bool {
    log.base() == FIRST_STATE
        && memberships.at(FIRST_STATE.index).is_some_and(|(index, _)| index == FIRST_STATE.index)
}
