//! The histories that a recovery from a [`Survivor`](crate::Survivor) replaces. Their identities pass from the survivor's
//! log through its backup into the record of the new history, whose log has none of their entries.

use raft_core::{Membership, Record, Recovered};

use super::record::{EARLIER_MAX, HistoryId};

/// The name in the record of a salvaged state, which has no other.
const SALVAGED: &str = "salvaged";
/// The name in the record of the history that begins with that state.
const REPLACES: &str = "replaces";

/// The identities that the history of this membership replaces, the latest first.
pub(crate) fn replaced_by(membership: &Membership) -> Vec<HistoryId> {
    read(membership, REPLACES)
}

/// The membership for a state that is salvaged from this log.
pub(crate) fn salvaged(log: &Recovered, membership: Membership) -> Membership {
    let mut identities = HistoryId::all_in(log);
    identities.extend(replaced_by(&membership));
    identities.truncate(EARLIER_MAX);
    write(membership.without_record(), SALVAGED, &identities)
}

/// The membership for a backup file. Apart from the identities of a salvage, the record belongs to the saved history.
pub(crate) fn for_backup(membership: Membership) -> Membership {
    let identities = read(&membership, SALVAGED);
    write(membership.without_record(), SALVAGED, &identities)
}

/// The first membership of a history that begins with a backup, which has the membership `saved`.
pub(crate) fn for_founders(founders: Membership, saved: &Membership) -> Membership {
    write(founders, REPLACES, &read(saved, SALVAGED))
}

fn read(membership: &Membership, name: &str) -> Vec<HistoryId> {
    let record = membership.record().unwrap_or_default();
    let identities = record.get(name).unwrap_or_default().split(',');
    identities.filter_map(|text| text.parse().ok()).take(EARLIER_MAX).collect()
}

fn write(membership: Membership, name: &str, identities: &[HistoryId]) -> Membership {
    if identities.is_empty() {
        return membership;
    }
    let mut record: Record = membership.record().unwrap_or_default();
    let identities: Vec<_> = identities.iter().map(HistoryId::to_string).collect();
    record.set(name, &identities.join(",")).expect("a first record has room for four numbers");
    membership.with_record(&record)
}
