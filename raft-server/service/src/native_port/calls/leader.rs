//! A node without a leader gives its calls up, so that their clients go on to another node.

use std::time::Duration;

use raft_server_store::etcd_types::Error;

use crate::service::Parts;

/// Does some work, unless the node has no leader now or before its end, or its store differs.
pub(super) async fn while_led<T>(
    services: &Parts,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    services.shared.corruption.check_state().await?;
    if !services.readiness.has_leader() {
        return Err(Error::NO_LEADER);
    }
    tokio::select! {
        biased;
        done = work => done,
        () = services.readiness.without_leader(Duration::ZERO) => Err(Error::LEADER_FAILED),
    }
}
