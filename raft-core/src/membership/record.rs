//! Replicated state that belongs to the host of a core, and to no state machine.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};

use crate::types::NodeId;

/// The most bytes of an encoded [`Record`].
pub const RECORD_BYTES_MAX: usize = 2048;

/// The id under which a configuration has its record. No node has it.
pub(super) const HOLDER: NodeId = NodeId(0);

/// The beginning of an encoded record, with the version of its format.
const TITLE: &str = "raft-record-1";

/// Values by name that the hosts of a cluster replicate beside the commands.
///
/// A record is part of a [`Membership`](crate::Membership), as the peer address of node 0. So it is in force, truncated and kept by
/// snapshots like the members, and every store and transport carries it. The core keeps it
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

    pub(super) fn encode(&self) -> String {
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

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'=')
}
