//! What the record says about a history. The format is in docs/internals/peer-protocol.md.

use std::collections::BTreeMap;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use raft_core::{LogIndex, Record, RecordError, Recovered};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const IDENTITY: &str = "history";
const ESTABLISHED: &str = "established";
const TOKEN: &str = "token";
const EARLIER: &str = "earlier";
const FIRST_STATE: &str = "first-state";
/// Precedes the name of what is agreed.
const SUPPORTS: &str = "supports.";

/// A node that joins can replay the identities of so many recoveries that no snapshot covers.
pub(crate) const EARLIER_MAX: usize = 4;

/// The random identity of a history. Each bootstrap, restore and recovery begins one. Displayed as 16 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct HistoryId(pub u64);

/// From an entry on, every member supports a version of something ([`NodeBuilder::supports`](crate::NodeBuilder::supports)).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Agreement {
    /// The highest version that is agreed.
    pub version: u64,
    /// The entry that has raised it to this version.
    pub since: LogIndex,
}

/// The identity of a history, and what its first leader has recorded with it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) id: u64,
    /// The first entry that has it.
    pub(crate) index: LogIndex,
    /// The identities that the log has before that entry, the latest first.
    pub(crate) earlier: Vec<u64>,
}

/// What a record has beside the origin and the agreements.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Recorded {
    pub(crate) history: History,
    pub(crate) is_established: bool,
    /// A hash of the token.
    pub(crate) token: Option<u64>,
    /// Identifies the bytes of the first state.
    pub(crate) first_state: Option<u64>,
}

impl Recorded {
    pub(crate) fn read(record: &Record) -> Option<Self> {
        let (id, index) = at_index(record.get(IDENTITY)?)?;
        let earlier = record.get(EARLIER).unwrap_or_default().split(',').filter_map(hex);
        Some(Self {
            history: History { id: hex(id)?, index, earlier: earlier.take(EARLIER_MAX).collect() },
            is_established: record.get(ESTABLISHED).is_some(),
            token: record.get(TOKEN).and_then(hex),
            first_state: record.get(FIRST_STATE).and_then(hex),
        })
    }

    pub(crate) fn write(&self, record: &mut Record) -> Result<(), RecordError> {
        let History { id, index, earlier } = &self.history;
        let digits = |number: u64| HistoryId(number).to_string();
        let earlier: Vec<_> = earlier.iter().copied().map(digits).collect();
        let values = [
            (IDENTITY, Some(format!("{}@{index}", digits(*id)))),
            (ESTABLISHED, self.is_established.then(String::new)),
            (TOKEN, self.token.map(digits)),
            (EARLIER, (!earlier.is_empty()).then(|| earlier.join(","))),
            (FIRST_STATE, self.first_state.map(digits)),
        ];
        for (name, value) in values {
            match value {
                Some(value) => record.set(name, &value)?,
                None => record.remove(name),
            }
        }
        Ok(())
    }
}

impl HistoryId {
    /// The identities in a log that does not run, the latest first. One in the last entry may still be replaced, unless it is
    /// committed.
    pub(crate) fn all_in(log: &Recovered) -> Vec<Self> {
        let record = log.memberships.last().and_then(|(_, membership)| membership.record());
        let Some(Recorded { history, .. }) = record.as_ref().and_then(Recorded::read) else {
            return Vec::new();
        };
        let binds = history.index < log.terms.last().index
            || history.index <= log.hard_state.commit.max(log.base.index);
        binds.then_some(history.id).into_iter().chain(history.earlier).map(Self).collect()
    }
}

impl Agreement {
    pub(crate) fn all_in(record: &Record) -> BTreeMap<String, Self> {
        let read = |(name, value): (&str, &str)| {
            let (version, since) = at_index(value)?;
            let agreement = Self { version: version.parse().ok()?, since };
            Some((name.strip_prefix(SUPPORTS)?.to_owned(), agreement))
        };
        record.iter().filter_map(read).collect()
    }

    pub(crate) fn write(self, name: &str, record: &mut Record) -> Result<(), RecordError> {
        record.set(&format!("{SUPPORTS}{name}"), &format!("{}@{}", self.version, self.since))
    }
}

impl fmt::Display for HistoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for HistoryId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// As text: JSON has no numbers of 64 bits.
impl Serialize for HistoryId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for HistoryId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

fn at_index(text: &str) -> Option<(&str, LogIndex)> {
    let (value, index) = text.split_once('@')?;
    Some((value, LogIndex(index.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_has_its_released_names_and_keeps_others() {
        let history = History { id: 0xa1, index: LogIndex(7), earlier: vec![2, 1] };
        let recorded =
            Recorded { history, is_established: true, token: Some(3), first_state: Some(4) };
        let agreement = Agreement { version: 4, since: LogIndex(9) };
        let mut record = Record::default();
        record.set("later", "x").unwrap();
        recorded.write(&mut record).unwrap();
        agreement.write("rules", &mut record).unwrap();
        let text: Vec<_> = record.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            text.join(" "),
            "earlier=0000000000000002,0000000000000001 established= first-state=0000000000000004 \
             history=00000000000000a1@7 later=x supports.rules=4@9 token=0000000000000003"
        );
        assert_eq!(Recorded::read(&record), Some(recorded));
        assert_eq!(Agreement::all_in(&record), [("rules".to_owned(), agreement)].into());
    }
}
