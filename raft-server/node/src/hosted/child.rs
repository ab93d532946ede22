//! A group that begins at an entry of another group.

use raft_core::{LogId, LogIndex, Membership};

use crate::bootstrap::Bootstrap;
use crate::history::record::{Agreement, History, Recorded};
use crate::history::{HistoryId, Origin, origin};
use crate::new_cluster::NewCluster;

/// The identity in the record of a membership.
#[must_use]
pub fn history_of(membership: &Membership) -> Option<HistoryId> {
    Some(HistoryId(Recorded::read(&membership.record()?)?.history.id))
}

/// Whether the record of a membership has an agreement with this name.
#[must_use]
pub fn has_agreement(membership: &Membership, name: &str) -> bool {
    membership.record().is_some_and(|it| Agreement::all_in(&it).contains_key(name))
}

/// The identity of the group that splits off a history at this index.
#[must_use]
pub fn child_history(parent: HistoryId, index: LogIndex) -> HistoryId {
    HistoryId(Origin::of(&[parent.0.to_le_bytes(), index.get().to_le_bytes()].concat()).0)
}

/// The first membership of a group that splits off at this index. It has the parent's members, incarnations, settings
/// and agreements, and an established history that every member derives alike. `None` if the parent has no identity.
#[must_use]
pub fn child_membership(parent: &Membership, index: LogIndex) -> Option<Membership> {
    let mut record = parent.record()?;
    let Recorded { history, token, .. } = Recorded::read(&record)?;
    let origin = Origin(child_history(HistoryId(history.id), index).0);
    let history = History { id: origin.0, index, earlier: Vec::new() };
    Recorded { history, is_established: true, token, first_state: None }.write(&mut record).ok()?;
    record.set(origin::NAME, &origin.to_string()).ok()?;
    Some(parent.clone().with_record(&record))
}

/// Begins a log after the entry `split`, with a [`child_membership`]. The state machine must be durable at that entry. To
/// the core it is a compacted log, so a majority elects its leader.
#[must_use]
pub const fn child_start(split: LogId, membership: Membership) -> NewCluster {
    NewCluster { bootstrap: Bootstrap::after(split, membership) }
}
