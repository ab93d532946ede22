//! The log of one group, without its entries.

use raft_core::ports::StoreError;
use raft_core::{
    BrokenMark, Entry, HardState, Incarnation, LogId, LogIndex, Membership, Payload, Persist,
    Recovered,
};

use super::places::SharedPlaces;
use super::record::{self, RecordPlace, State};
use crate::change::{BaseRecord, update_memberships};
use crate::outline::LogOutline;
use crate::summary::LogSummary;

/// A group that exists. All but `places` includes staged changes.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) incarnation: Incarnation,
    outline: LogOutline,
    /// All memberships in the log, ascending, and the newest at or before the base. In postcard form: they
    /// rarely change, and the trees of a decoded one take more memory than all the rest of a group.
    memberships: Box<[u8]>,
    pub(super) broken: Option<Box<BrokenMark>>,
    /// Its last `State` record.
    pub(super) state_record: RecordPlace,
    pub(super) places: SharedPlaces,
}

impl Group {
    /// A group with an empty log, before its first record.
    pub(super) fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            outline: LogOutline::default(),
            memberships: encode(&[]),
            broken: None,
            state_record: RecordPlace::default(),
            places: SharedPlaces::default(),
        }
    }

    /// The group that a record describes; `None` if its terms contradict each other.
    pub(super) fn of_state(
        state: State,
        record: RecordPlace,
        places: SharedPlaces,
    ) -> Option<Self> {
        let State { incarnation, hard_state, summary, broken } = state;
        Some(Self {
            incarnation,
            outline: LogOutline { terms: summary.terms()?, hard_state },
            memberships: encode(&summary.memberships),
            broken: broken.map(Box::new),
            state_record: record,
            places,
        })
    }

    pub(super) fn state(&self) -> State {
        State {
            incarnation: self.incarnation,
            hard_state: self.outline.hard_state,
            summary: LogSummary::of(&self.outline.terms, &self.memberships()),
            broken: self.broken.as_deref().cloned(),
        }
    }

    pub(super) fn recovered(&self) -> Recovered {
        Recovered {
            hard_state: self.outline.hard_state,
            base: self.outline.terms.base(),
            terms: self.outline.terms.clone(),
            memberships: self.memberships(),
            broken: self.broken.as_deref().cloned(),
        }
    }

    /// Applies a change. After an error nothing is changed.
    pub(super) fn persist(&mut self, change: &Persist) -> Result<(), StoreError> {
        let appended = || change.entries.iter().filter_map(membership_of);
        let of_reset = change.reset.iter().map(|reset| (reset.membership.0, &reset.membership.1));
        for (index, membership) in of_reset.chain(appended()) {
            let invalid = |error| StoreError::Invalid(format!("membership {index}: {error}"));
            membership.check().map_err(invalid)?;
        }
        let removes = change.reset.is_some() || change.truncate_from.is_some();
        if removes {
            let mut outline = self.outline.clone();
            admit(&mut outline, change)?;
            self.outline = outline;
        } else {
            self.append(change)?;
        }
        if removes || appended().next().is_some() {
            let clears = change.reset.as_ref().is_some_and(|reset| !reset.keeps_later_entries);
            let from = if clears { Some(LogIndex::ZERO) } else { change.truncate_from };
            let base = change.reset.as_ref().map(|reset| BaseRecord {
                base: reset.base,
                membership: Some(reset.membership.clone()),
            });
            let appended = appended().map(|(index, membership)| (index, membership.clone()));
            let mut memberships = self.memberships();
            update_memberships(&mut memberships, from, base.as_ref(), appended);
            self.memberships = encode(&memberships);
        }
        if let Some(broken) = &change.broken {
            self.broken = Some(Box::new(broken.clone()));
        }
        Ok(())
    }

    /// Makes an entry of the log its base. `Ok(false)`: it already is compacted.
    pub(super) fn compact(&mut self, up_to: LogId) -> Result<bool, StoreError> {
        if !self.outline.may_compact(up_to)? {
            return Ok(false);
        }
        self.outline.terms.compact(up_to.index);
        let memberships = self.memberships();
        let newest = memberships.partition_point(|&(index, _)| index <= up_to.index);
        if newest > 1 {
            self.memberships = encode(&memberships[newest - 1..]);
        }
        Ok(true)
    }

    /// Admits a change that removes nothing. It can be undone without a copy of the outline.
    fn append(&mut self, change: &Persist) -> Result<(), StoreError> {
        let (last, hard_state) = (self.outline.terms.last().index, self.outline.hard_state);
        admit(&mut self.outline, change).inspect_err(|_| {
            if self.outline.terms.last().index > last {
                self.outline.terms.truncate_from(last.next());
            }
            self.outline.hard_state = hard_state;
        })
    }

    fn memberships(&self) -> Vec<(LogIndex, Membership)> {
        postcard::from_bytes(&self.memberships).expect("this module has encoded the memberships")
    }
}

/// Also refuses what a recovery would refuse: that would keep all groups from starting.
fn admit(outline: &mut LogOutline, change: &Persist) -> Result<(), StoreError> {
    outline.admit(change)?;
    let (HardState { term, voted_for: _, commit }, last) =
        (outline.hard_state, outline.terms.last());
    if term < last.term || commit > last.index {
        return Err(StoreError::Invalid(format!(
            "the term would be {term} and the commit index {commit}, but the last entry {last}"
        )));
    }
    Ok(())
}

fn membership_of(entry: &Entry) -> Option<(LogIndex, &Membership)> {
    match &entry.payload {
        Payload::Membership(membership) => Some((entry.index(), membership)),
        Payload::Empty | Payload::Command(_) => None,
    }
}

fn encode(memberships: &[(LogIndex, Membership)]) -> Box<[u8]> {
    let mut bytes = Vec::new();
    record::serialize(&mut bytes, &memberships);
    bytes.into()
}
