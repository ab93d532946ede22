//! States the roles of a node to its peers, and remembers whether it has joined without theirs.

use raft_server_node::{HeldDirectory, NodeBuilder, NodeHandle, RolesStanding, StatedRoles};
use raft_server_protocol::roles::digest;

use crate::config::Config;
use crate::data::node_record::NodeRecord;
use crate::process::exit::{Exit, Failure};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::roles";

/// Has a node state its roles. A node without a membership joins: that is recorded before it can get one.
pub(super) async fn configure(
    builder: NodeBuilder,
    config: &Config,
    data_dir: &HeldDirectory,
    record: &mut NodeRecord,
    has_membership: bool,
) -> Result<NodeBuilder, Failure> {
    let roles = digest(&config.roles).map_or(StatedRoles::None, StatedRoles::Digest);
    // A witness serves no clients anyway.
    let joins = !has_membership && roles == StatedRoles::None && !config.is_witness();
    if joins && record.roles == RolesStanding::Settled {
        record.roles = RolesStanding::Joining;
        store(data_dir, record.roles).await?;
    }
    Ok(builder.state_roles(roles, record.roles))
}

/// Records each change of the standing.
pub(super) async fn keep(node: NodeHandle, mut stored: RolesStanding, data_dir: HeldDirectory) {
    let mut history = node.history();
    loop {
        let changed =
            history.wait_for(|it| it.roles.standing != stored).await.map(|it| it.roles.standing);
        let Ok(standing) = changed else { return };
        stored = standing;
        if let Err(failure) = store(&data_dir, standing).await {
            tracing::warn!(target: TARGET, "the next start compares the roles again: {failure}");
        }
    }
}

async fn store(data_dir: &HeldDirectory, standing: RolesStanding) -> Result<(), Failure> {
    // The write may outlive its caller, and its path must stay valid.
    let data_dir = data_dir.clone();
    let write = move || NodeRecord::update(&data_dir, |record| record.roles = standing);
    match tokio::task::spawn_blocking(write).await {
        Ok(written) => written.map_err(|error| Failure::with_sources(Exit::Storage, &error)),
        Err(error) => Err(Failure::new(Exit::Halted, error)),
    }
}
