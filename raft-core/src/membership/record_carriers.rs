//! How a configuration and a change carry the record.

use alloc::string::String;

use super::change::MembershipChange;
use super::configuration::{MemberInfo, Membership};
use super::record::{HOLDER, Record};

/// The record.
impl Membership {
    /// The record of this configuration, if it has one.
    #[must_use]
    pub fn record(&self) -> Option<Record> {
        Record::decode(&self.nodes.get(&HOLDER)?.peer_address)
    }

    /// Whether it has a record; cheap.
    #[must_use]
    pub fn has_record(&self) -> bool {
        self.nodes.contains_key(&HOLDER)
    }

    /// The same members with this record.
    #[must_use]
    pub fn with_record(mut self, record: &Record) -> Self {
        self.nodes.insert(HOLDER, MemberInfo { peer_address: record.encode(), ..<_>::default() });
        self
    }

    /// The same members without a record: [`nodes`](Self::nodes) describes only members then.
    #[must_use]
    pub fn without_record(mut self) -> Self {
        self.nodes.remove(&HOLDER);
        self
    }
}

impl MembershipChange {
    /// The change that replaces the record. Its entry also pins the incarnations of the members that the leader has met.
    #[must_use]
    pub fn set_record(record: &Record) -> Self {
        let (peer_address, client_address) = (record.encode(), String::new());
        Self::UpdateAddresses { node: HOLDER, peer_address, client_address }
    }

    /// The record that this change sets, if it is such a change.
    #[must_use]
    pub fn record(&self) -> Option<Record> {
        let Self::UpdateAddresses { node: HOLDER, peer_address, .. } = self else { return None };
        Record::decode(peer_address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::{MembershipError, MembershipRefusal, RECORD_BYTES_MAX, RecordError};
    use crate::types::NodeId;

    fn record() -> Record {
        let mut record = Record::default();
        record.set("history", "00ff").unwrap();
        record.set("of-a-later-release", "").unwrap();
        record
    }

    fn three() -> Membership {
        Membership::of_voters([1, 2, 3].map(NodeId))
    }

    #[test]
    fn record_has_its_released_form() {
        let membership = three().with_record(&record());
        let text = &membership.nodes[&NodeId(0)].peer_address;
        assert_eq!(text, "raft-record-1 history=00ff of-a-later-release=");
        assert_eq!((membership.check(), membership.record()), (Ok(()), Some(record())));
        assert_eq!(membership.without_record(), three());
    }

    #[test]
    fn changes_of_the_members_keep_the_record() {
        let current = MembershipChange::set_record(&record()).target(&three()).unwrap();
        let (voters, learners) = ([4, 5, 1].map(NodeId).into(), [].into());
        // A program may pass on the descriptions of an older configuration.
        let nodes = three().with_record(&Record::default()).nodes;
        let target = MembershipChange::Set { voters, learners, nodes }.target(&current).unwrap();
        assert_eq!(current.towards(target).without_outgoing().record(), Some(record()));
    }

    #[test]
    fn node_0_has_no_other_description() {
        let (node, peer_address, client_address) = (NodeId(0), "host:1".into(), String::new());
        let change = MembershipChange::UpdateAddresses { node, peer_address, client_address };
        assert_eq!(change.target(&three()), Err(MembershipRefusal::NotAMember(node)));
        let mut described = three();
        described.nodes.insert(node, MemberInfo::default());
        assert_eq!(described.check(), Err(MembershipError::NotAMember(node)));
    }

    #[test]
    fn value_that_could_not_be_read_back_is_refused() {
        let mut full = record();
        assert_eq!(full.set("a b", "c"), Err(RecordError::Character));
        assert_eq!(full.set("a", "b=c"), Err(RecordError::Character));
        let room = RECORD_BYTES_MAX - full.encode().len() - " a=".len();
        assert_eq!(full.set("a", &"x".repeat(room + 1)), Err(RecordError::TooLong));
        assert_eq!(full, record());
        full.set("a", &"x".repeat(room)).unwrap();
        assert_eq!(Record::decode(&full.encode()), Some(full));
    }
}
