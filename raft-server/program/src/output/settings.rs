//! The settings of the cluster, as text and as JSON.

use raft_server_operations::config::{Written, is_of_node};
use raft_server_protocol::wire::{SettingReport, SettingsReport};
use serde_json::{Map, Value, json};

use super::text::table;

/// The node and the version, and a line for each setting.
pub(super) fn text(report: &SettingsReport) -> String {
    let SettingsReport { node, version, is_committed, settings } = report;
    let state = if *is_committed { "" } else { ", which is being changed" };
    format!("node {node}, version {version}{state}\n{}", rows(settings))
}

/// A line for each setting.
pub(super) fn rows(settings: &[SettingReport]) -> String {
    table(&["SETTING", "VALUE", "FROM"], settings.iter().map(row).collect())
}

fn row(setting: &SettingReport) -> Vec<String> {
    let from = match setting.replicated {
        None if is_of_node(&setting.name) => "configuration".to_owned(),
        None => "default".to_owned(),
        Some(replicated) if replicated == setting.value => "cluster".to_owned(),
        // A node follows the cluster as far as its transport and its memory permit.
        Some(replicated) => format!("cluster: {}, adjusted to the node", Written(replicated)),
    };
    vec![setting.name.clone(), Written(setting.value).to_string(), from]
}

/// The settings by name. Values are as in a configuration file; `cluster` is null for those that the
/// cluster does not replicate.
pub(super) fn values(settings: &[SettingReport]) -> Value {
    let setting = |setting: &SettingReport| {
        let (value, replicated) = (Written(setting.value), setting.replicated.map(Written));
        (setting.name.clone(), json!({ "value": value, "cluster": replicated }))
    };
    Value::Object(settings.iter().map(setting).collect::<Map<String, Value>>())
}

/// The node, the version and the settings.
pub(super) fn json(report: &SettingsReport) -> Value {
    json!({
        "node": report.node.get(),
        "version": report.version.get(),
        "committed": report.is_committed,
        "settings": values(&report.settings),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raft_core::{LogIndex, NodeId};
    use raft_server_protocol::settings::SettingValue;

    use super::*;

    fn report() -> SettingsReport {
        let timeout = SettingValue::Duration(Duration::from_millis(500));
        let bytes = |mib: u64| SettingValue::Bytes(mib << 20);
        let setting = |name: &str, value, replicated| {
            let name = name.to_owned();
            SettingReport { name, value, replicated }
        };
        let settings = vec![
            setting("election_timeout", timeout, Some(timeout)),
            setting("pre_vote", SettingValue::Boolean(true), None),
            setting("limit_command_bytes", bytes(2), Some(bytes(9))),
            setting("limit_sessions", SettingValue::Number(10_000), None),
        ];
        SettingsReport { node: NodeId(1), version: LogIndex(7), is_committed: true, settings }
    }

    #[test]
    fn settings_show_where_their_values_come_from() {
        let expected = "\
node 1, version 7
SETTING              VALUE  FROM
election_timeout     500ms  cluster
pre_vote             true   configuration
limit_command_bytes  2MiB   cluster: 9MiB, adjusted to the node
limit_sessions       10000  default
";
        assert_eq!(text(&report()), expected);
    }

    #[test]
    fn programs_read_values_as_in_a_configuration_file() {
        let expected = json!({
            "node": 1, "version": 7, "committed": true,
            "settings": {
                "election_timeout": { "value": "500ms", "cluster": "500ms" },
                "pre_vote": { "value": true, "cluster": null },
                "limit_command_bytes": { "value": 2_097_152, "cluster": 9_437_184 },
                "limit_sessions": { "value": 10_000, "cluster": null },
            },
        });
        assert_eq!(json(&report()), expected);
    }
}
