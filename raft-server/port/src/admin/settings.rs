//! The settings of the cluster: reports about them, and changes.

use raft_core::LogIndex;
use raft_server_node::{ChangeMembershipError, NodeHandle};
use raft_server_protocol::settings;
use raft_server_protocol::settings::{SettingChange, SettingError};
use raft_server_protocol::wire::{SettingReport, SettingsReport};

/// The settings in force at this node.
pub async fn report(node: &NodeHandle) -> SettingsReport {
    let raft = node.status().await.raft;
    let of_nodes = settings::settings(&raft.settings, &raft.membership.settings);
    SettingsReport {
        node: raft.node,
        version: raft.membership_version,
        is_committed: raft.membership_version <= raft.commit_index,
        settings: of_nodes.into_iter().map(SettingReport::from).collect(),
    }
}

/// Makes the changes, all or none, and waits until they are committed.
pub(super) async fn change(
    node: &NodeHandle,
    changes: &[SettingChange],
    if_version: Option<LogIndex>,
) -> Result<Result<LogIndex, ChangeMembershipError>, SettingError> {
    let mut applied = Ok(());
    let changed = node
        .change_settings(
            |in_force, cluster| applied = settings::change(changes, in_force, cluster),
            if_version,
        )
        .await;
    match (applied, changed) {
        // Settings that stay as they are are a success. Another refusal comes first: the leader, or
        // a later state, may accept the changes.
        (Err(error), Ok(_)) => Err(error),
        (_, changed) => Ok(changed),
    }
}
