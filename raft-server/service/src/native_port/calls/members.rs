//! Serves the call that changes the members without the check of the quorum.

use raft_core::{LogIndex, Refusal};
use raft_server_node::ChangeMembershipError;
use raft_server_protocol::wire::{MemberChange, Reply};
use tokio::time::Instant;

use super::replies::{failure, invalid};
use crate::native_port::members::change_of;
use crate::service::{Caller, Services};

pub(super) async fn force(
    services: &Services,
    caller: &Caller,
    change: MemberChange,
    if_version: Option<LogIndex>,
) -> Reply {
    if let MemberChange::Add { .. } | MemberChange::Update { .. } = change {
        return invalid(&"a change of addresses cannot be forced: request it as usual");
    }
    // The leader checks no rights, and this node may lag.
    let permitted = async {
        services.readiness().read_barrier().await?;
        services.auth().permit_administration(caller, "change the members").await
    };
    if let Err(error) = permitted.await {
        return failure(&error, false);
    }
    let time_max = services.replica().deadline() - Instant::now();
    let change = change_of(change);
    match services
        .replica()
        .node()
        .force_membership_change_within(change, if_version, time_max)
        .await
    {
        Ok(version) => Reply::MembershipChanged(version),
        Err(ChangeMembershipError::Refused(Refusal::Membership(refusal))) => invalid(&refusal),
        Err(error @ (ChangeMembershipError::Refused(_) | ChangeMembershipError::Stopped)) => {
            Reply::Unavailable(error.to_string())
        }
        Err(_) => Reply::Unknown("no quorum has committed the change".to_owned()),
    }
}
