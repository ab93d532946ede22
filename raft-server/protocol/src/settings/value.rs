//! Values of settings.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The value of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SettingValue {
    /// A length of time.
    Duration(Duration),
    /// A number of bytes.
    Bytes(u64),
    /// Another number.
    Number(u64),
    /// Whether something is on.
    Boolean(bool),
}

impl SettingValue {
    /// What kind of value it is, for messages.
    pub(super) const fn kind(self) -> &'static str {
        match self {
            Self::Duration(_) => "a duration",
            Self::Bytes(_) => "a number of bytes",
            Self::Number(_) => "a number",
            Self::Boolean(_) => "true or false",
        }
    }
}
