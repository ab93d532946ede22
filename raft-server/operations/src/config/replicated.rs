//! Values of the settings that the cluster can replicate, as in a configuration file.

use std::fmt;

use raft_server_protocol::settings::{Retention, SettingValue, names, names_and_kinds, nearest};
use serde::{Serialize, Serializer};

use super::quantity::{QuantityError, Size, Span};
use super::settings::KEYS;

/// A text that names no setting of the cluster, or is no value of it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum ReplicatedError {
    #[error("the cluster has no setting `{name}`; did you mean `{nearest}`?")]
    Similar { name: String, nearest: &'static str },
    #[error("the cluster has no setting `{name}`; it has {}", names().join(", "))]
    Unknown { name: String },
    #[error(
        "{0} is a setting of each node: change it in the node's configuration, and start the node \
         again"
    )]
    OfNode(&'static str),
    #[error(
        "{0} is a setting of each node: for the whole cluster, set auto_compaction_period=8h or \
         auto_compaction_revisions=1000"
    )]
    RetentionOfNode(&'static str),
    #[error("{name}: {error}")]
    Quantity { name: &'static str, error: QuantityError },
    #[error("{name}: `{text}` is not a number")]
    Number { name: &'static str, text: String },
    #[error("{name}: `{text}` is neither true nor false")]
    Boolean { name: &'static str, text: String },
}

/// The name of a setting that the cluster can replicate.
pub fn replicated_name(name: &str) -> Result<&'static str, ReplicatedError> {
    kind(name).map(|(name, _)| name)
}

/// Whether a node has a value of its own, in its configuration.
pub fn is_of_node(name: &str) -> bool {
    KEYS.contains(&name) || Retention::NAMES.contains(&name)
}

/// The value of a setting that the cluster can replicate, from its text.
pub fn replicated_value(name: &str, text: &str) -> Result<SettingValue, ReplicatedError> {
    let (name, kind) = kind(name)?;
    let text = text.trim();
    let value = match kind {
        SettingValue::Duration(_) => text.parse().map(|Span(span)| SettingValue::Duration(span)),
        SettingValue::Bytes(_) => text.parse().map(|Size(bytes)| SettingValue::Bytes(bytes)),
        SettingValue::Number(_) => {
            let error = |_| ReplicatedError::Number { name, text: text.to_owned() };
            return text.parse().map(SettingValue::Number).map_err(error);
        }
        SettingValue::Boolean(_) => {
            let error = |_| ReplicatedError::Boolean { name, text: text.to_owned() };
            return text.parse().map(SettingValue::Boolean).map_err(error);
        }
    };
    value.map_err(|error| ReplicatedError::Quantity { name, error })
}

/// The name of a setting, and a value of its kind.
fn kind(name: &str) -> Result<(&'static str, SettingValue), ReplicatedError> {
    if let Some(found) = names_and_kinds().find(|(valid, _)| *valid == name) {
        return Ok(found);
    }
    if let Some(own) = KEYS.iter().find(|own| **own == name) {
        if own.starts_with("auto_compaction_") {
            return Err(ReplicatedError::RetentionOfNode(own));
        }
        return Err(ReplicatedError::OfNode(own));
    }
    let name = name.escape_debug().to_string();
    Err(match nearest(&name, &names()) {
        Some(nearest) => ReplicatedError::Similar { name, nearest },
        None => ReplicatedError::Unknown { name },
    })
}

/// A value as it is written in a configuration file.
#[derive(Debug)]
pub struct Written(pub SettingValue);

impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            SettingValue::Duration(duration) => Span(duration).fmt(f),
            SettingValue::Bytes(bytes) => Size(bytes).fmt(f),
            SettingValue::Number(number) => number.fmt(f),
            SettingValue::Boolean(is_on) => is_on.fmt(f),
        }
    }
}

/// Sizes are numbers, which is valid in a file, too.
impl Serialize for Written {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            SettingValue::Duration(duration) => serializer.collect_str(&Span(duration)),
            SettingValue::Bytes(number) | SettingValue::Number(number) => {
                serializer.serialize_u64(number)
            }
            SettingValue::Boolean(is_on) => serializer.serialize_bool(is_on),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterSettings, Settings as RaftSettings};
    use raft_server_protocol::settings::settings;

    use super::super::setting::DefaultValue;
    use super::super::settings::groups;
    use super::*;

    /// The library and the configuration file must have the same names, kinds and defaults.
    #[test]
    fn each_replicated_setting_is_a_key_of_the_file_with_the_same_default() {
        for setting in settings(&RaftSettings::default(), &ClusterSettings::NONE) {
            let written = Written(setting.value).to_string();
            assert_eq!(replicated_value(setting.name, &written), Ok(setting.value));
            let own = groups().into_iter().flat_map(|group| group.settings);
            let own = own.into_iter().find(|own| own.key == setting.name).expect("a key");
            if let DefaultValue::Value(default) = own.default {
                assert_eq!(written, default, "{}", setting.name);
            }
        }
    }

    #[test]
    fn refusals_state_what_to_write() {
        let refusal = |name, text| replicated_value(name, text).expect_err("refused").to_string();
        assert_eq!(
            refusal("election-timout", "1s"),
            "the cluster has no setting `election-timout`; did you mean `election_timeout`?"
        );
        assert!(refusal("zzz", "1").contains("it has election_timeout, heartbeat_interval"));
        assert!(refusal("limit_tail_bytes", "1MiB").contains("is a setting of each node"));
        assert!(refusal("election_timeout", "500").contains("write a number with a unit"));
        assert!(refusal("pre_vote", "yes").contains("neither true nor false"));
        assert!(refusal("limit_append_entries", "1KiB").contains("is not a number"));
    }
}
