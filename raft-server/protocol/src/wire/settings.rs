//! The settings of the cluster in the client protocol.

use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use crate::settings::{ReplicatedSetting, SettingValue};

/// The settings that the cluster can replicate, as they are in force at one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingsReport {
    /// The node.
    pub node: NodeId,
    /// The version of the membership in force, which has the settings of the cluster.
    pub version: LogIndex,
    /// Whether that membership is known to be committed. Until it is, nodes may have different
    /// values.
    pub is_committed: bool,
    /// Every setting.
    pub settings: Vec<SettingReport>,
}

/// One setting.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingReport {
    /// Its name in a configuration file.
    pub name: String,
    /// The value in force at the node.
    pub value: SettingValue,
    /// The value in the log of the cluster. Absent if each node has the value of its configuration,
    /// or the key-value store its default.
    pub replicated: Option<SettingValue>,
}

impl From<ReplicatedSetting> for SettingReport {
    fn from(setting: ReplicatedSetting) -> Self {
        let ReplicatedSetting { name, value, replicated } = setting;
        Self { name: name.to_owned(), value, replicated }
    }
}
