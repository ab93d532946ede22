//! Makes a backup from the data of a member. The registry has marked its group as changing.

use std::sync::Arc;

use raft_core::Identity;
use raft_core::ports::StateMachine;
use raft_server_node::{BoxError, CapturedState, NodeThread, SnapshotRequestError, Survivor};

use crate::error::GroupError;
use crate::life::{check_workers, is_witness, stop, with_snapshots};
use crate::parts::Parts;
use crate::registry::Phase;

pub(crate) const REASON: &str = "it was stopped to salvage its data";

pub(crate) async fn salvage<M: StateMachine>(
    parts: Arc<Parts>,
    identity: Identity,
    phase: Phase,
    open: impl FnOnce(Identity) -> Result<M, BoxError> + Send + 'static,
    scratch: M,
) -> Result<CapturedState, GroupError> {
    let Identity { group, incarnation, .. } = identity;
    stop(&parts, group, &phase).await;
    let salvaged = async {
        check_workers(&parts, group).await?;
        let recovered = parts.log.recovered(group).await?.ok_or(GroupError::Unknown(group))?;
        let reader = parts.log.reader(group).await?;
        let snapshots =
            with_snapshots(&parts, identity, move |it| it.of_group(group, incarnation)).await?;
        if is_witness(&*snapshots, &recovered, identity) {
            return Err(GroupError::Salvage(SnapshotRequestError::Witness.into()));
        }
        let salvage = move || {
            let machine = open(identity).map_err(GroupError::Open)?;
            Ok(Survivor::hosted(recovered, reader, snapshots).salvage(machine, scratch)?)
        };
        let called = parts.machine.call(NodeThread::Snapshot, Some(group), salvage).await;
        called.map_err(|panic| GroupError::Open(panic.into()))?
    };
    let salvaged = salvaged.await;
    parts.registry.end_change(identity, Phase::Stored(Some(REASON.to_owned())));
    salvaged
}
