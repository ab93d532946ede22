//! A place in the log of one history.

use std::fmt;
use std::str::FromStr;

use raft_core::LogIndex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::history::HistoryId;

/// The place of a write or of an answer in the log. A read at any member can ask for a state that is at least this new.
///
/// Its text and its serde form are a string such as `9f3c51d20a7be844-1702`. A restore or a recovery begins another history,
/// whose members refuse it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Position {
    /// `None` if the node knew no identity of its history yet. A read at such a position is linearizable.
    pub history: Option<HistoryId>,
    /// The index of the entry.
    pub index: LogIndex,
}

/// A text is no [`Position`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this is no position: pass on the text of a response, such as `9f3c51d20a7be844-1702`")]
#[non_exhaustive]
pub struct InvalidPosition;

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.history {
            Some(history) => write!(f, "{history}-{}", self.index),
            None => write!(f, "none-{}", self.index),
        }
    }
}

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let (history, index) = text.split_once('-').ok_or(InvalidPosition)?;
        let history = (history != "none").then(|| history.parse()).transpose();
        let index = LogIndex(index.parse().map_err(|_| InvalidPosition)?);
        Ok(Self { history: history.map_err(|_| InvalidPosition)?, index })
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}
