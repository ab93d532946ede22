//! The members of etcd at one entry of its log, and what etcd does with a change of them.
//!
//! etcd logs a change before it checks it, so its log also has changes that it has refused.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use super::database::EtcdMember;

/// The kinds of changes.
const ADD_VOTER: i32 = 0;
const REMOVE: i32 = 1;
const UPDATE: i32 = 2;
const ADD_LEARNER: i32 = 3;

/// etcd has records of the members, which it lists and checks changes with, and the roles by which Raft counts votes.
/// A record may lack a role, and may state another one.
#[derive(Clone, Default, Debug)]
pub(super) struct Roster {
    pub(super) records: BTreeMap<u64, EtcdMember>,
    /// Each has a record.
    pub(super) voters: BTreeSet<u64>,
    pub(super) learners: BTreeSet<u64>,
    /// These ids are never used again.
    pub(super) removed: BTreeSet<u64>,
}

/// The data of an entry that changes one member.
#[derive(Clone, PartialEq, Message)]
pub(super) struct MembershipChange {
    #[prost(int32, tag = "2")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "3")]
    pub(super) member_id: u64,
    /// The member, as JSON.
    #[prost(bytes = "vec", tag = "4")]
    pub(super) context: Vec<u8>,
}

/// What etcd does with a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Accepted,
    Refused,
    /// It adds a learner beside another one. Since release 3.6 a flag may allow that.
    FurtherLearner,
    /// It promotes a learner whose URLs were updated. In earlier releases such an update marks the record as that of a
    /// voter, and the promotion is refused.
    UpdatedLearner,
    /// It adds a learner beside one whose URLs were updated, and which earlier releases therefore do not count.
    BesideUpdatedLearner,
}

/// A change with its context.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) id: u64,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Add(EtcdMember),
    Promote,
    Update(Vec<String>),
    Remove,
}

impl Change {
    /// `None` if etcd does not write such data.
    pub(super) fn decode(data: &[u8]) -> Option<Self> {
        let MembershipChange { kind, member_id: id, context } =
            MembershipChange::decode(data).ok()?;
        let context: serde_json::Value = serde_json::from_slice(&context).unwrap_or_default();
        let is_promotion = context.get("isPromote").is_some_and(|it| *it == true);
        let stated = serde_json::from_value::<EtcdMember>(context).ok();
        let action = match kind {
            ADD_VOTER if is_promotion => Action::Promote,
            ADD_VOTER | ADD_LEARNER => {
                Action::Add(EtcdMember { id, is_learner: kind == ADD_LEARNER, ..stated? })
            }
            UPDATE => Action::Update(stated?.peer_urls),
            REMOVE => Action::Remove,
            _ => return None,
        };
        Some(Self { id, action })
    }

    /// The id of the member, if the change adds one.
    pub(super) fn added(&self) -> Option<u64> {
        matches!(self.action, Action::Add(_)).then_some(self.id)
    }
}

impl Roster {
    /// The roles are those that the records state.
    pub(super) fn of_records(records: &[EtcdMember], removed: BTreeSet<u64>) -> Self {
        let mut roster = Self { removed, ..Self::default() };
        records.iter().for_each(|it| roster.add(it.clone()));
        roster
    }

    /// Those that have a role, with that role.
    pub(super) fn members(&self) -> Vec<EtcdMember> {
        let has_role = |id| self.voters.contains(id) || self.learners.contains(id);
        let records = self.records.values().filter(|it| has_role(&it.id));
        records
            .map(|it| EtcdMember { is_learner: !self.voters.contains(&it.id), ..it.clone() })
            .collect()
    }

    pub(super) fn judge(&self, Change { id, action }: &Change) -> Verdict {
        let is_taken = |urls: &[String]| {
            let others = self.records.values().filter(|it| it.id != *id);
            others.flat_map(|it| &it.peer_urls).any(|url| urls.contains(url))
        };
        match (self.records.get(id), action) {
            (None, Action::Add(new)) if !self.removed.contains(id) && !is_taken(&new.peer_urls) => {
                if new.is_learner && self.records.values().any(|it| it.is_learner) {
                    Verdict::FurtherLearner
                } else if new.is_learner && !self.learners.is_empty() {
                    Verdict::BesideUpdatedLearner
                } else {
                    Verdict::Accepted
                }
            }
            (Some(record), Action::Promote) if record.is_learner => Verdict::Accepted,
            (Some(_), Action::Promote) if self.learners.contains(id) => Verdict::UpdatedLearner,
            (Some(_), Action::Update(urls)) if !is_taken(urls) => Verdict::Accepted,
            (Some(_), Action::Remove) => Verdict::Accepted,
            (_, Action::Add(_) | Action::Promote | Action::Update(_) | Action::Remove) => {
                Verdict::Refused
            }
        }
    }

    /// Applies a change that etcd has accepted.
    pub(super) fn apply(&mut self, Change { id, action }: Change) {
        match (self.records.get_mut(&id), action) {
            (_, Action::Add(new)) => self.add(new),
            (Some(record), Action::Promote) => {
                record.is_learner = false;
                self.learners.remove(&id);
                self.voters.insert(id);
            }
            (Some(record), Action::Update(urls)) => {
                (record.peer_urls, record.is_learner) = (urls, false);
            }
            (_, Action::Remove) => {
                self.records.remove(&id);
                self.voters.remove(&id);
                self.learners.remove(&id);
                self.removed.insert(id);
            }
            (None, Action::Promote | Action::Update(_)) => {}
        }
    }

    fn add(&mut self, record: EtcdMember) {
        let role = if record.is_learner { &mut self.learners } else { &mut self.voters };
        role.insert(record.id);
        self.records.insert(record.id, record);
    }
}
