//! Replicated state that belongs to the host of a core, and to no state machine.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};

use super::change::MembershipChange;
use super::configuration::{MemberInfo, Membership};
use crate::types::NodeId;

/// The most bytes of an encoded [`Record`].
pub const RECORD_BYTES_MAX: usize = 2048;

/// The id under which a configuration has its record. No node has it.
pub(super) const HOLDER: NodeId = NodeId(0);

/// The beginning of an encoded record, with the version of its format.
const TITLE: &str = "raft-record-1";

/// Values by name that the hosts of a cluster replicate beside the commands.
///
/// A record is part of a [`Membership`], as the peer address of node 0. So it is in force, truncated and kept by
/// snapshots like the members, every store and transport carries it, and no state machine receives it. The core keeps it
/// through changes of the members, and reads none of its values. A host keeps the names that it does not know.
///
/// Releases up to 0.1.2 refuse a configuration that has one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record(BTreeMap<String, String>);

/// Why a value cannot be part of a [`Record`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The name is empty, or the name or the value has a character that separates them.
    #[error("the names and values of a record are printable ASCII without spaces and `=`")]
    Character,
    /// The record would be too long.
    #[error("a record has at most {RECORD_BYTES_MAX} bytes")]
    TooLong,
}

impl Record {
    /// The value of this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The names and their values, ascending by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Sets the value of a name.
    ///
    /// # Errors
    /// When the name or the value has other characters than permitted, or does not fit. The record is unchanged then.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), RecordError> {
        if name.is_empty() || !is_word(name) || !is_word(value) {
            return Err(RecordError::Character);
        }
        let others = self.iter().filter(|&(other, _)| other != name);
        let bytes: usize =
            others.chain([(name, value)]).map(|it| it.0.len() + it.1.len() + 2).sum();
        if TITLE.len() + bytes > RECORD_BYTES_MAX {
            return Err(RecordError::TooLong);
        }
        self.0.insert(name.to_string(), value.to_string());
        Ok(())
    }

    /// Removes a name and its value.
    pub fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    fn encode(&self) -> String {
        let parts = self.iter().flat_map(|(name, value)| [" ", name, "=", value]);
        [TITLE].into_iter().chain(parts).collect()
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        if text.len() > RECORD_BYTES_MAX {
            return None;
        }
        let mut words = text.split(' ');
        words.next().filter(|&title| title == TITLE)?;
        let pair = |word: &str| {
            let (name, value) = word.split_once('=')?;
            (!name.is_empty() && is_word(name) && is_word(value))
                .then(|| (name.to_string(), value.to_string()))
        };
        words.map(pair).collect::<Option<_>>().map(Self)
    }
}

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

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'=')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::{MembershipError, MembershipRefusal};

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
