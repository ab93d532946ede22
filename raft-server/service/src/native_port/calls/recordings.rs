//! Sends what the flight recorder of this node has. That needs no leader.

use raft_server_protocol::wire::{RecordedMoment, Reply};
use raft_server_store::etcd_types::Code;

use super::console::permit_administration;
use super::replies::{Replies, invalid};
use crate::native_port::context::Context;
use crate::native_port::error::ConnectionError;
use crate::service::{Caller, RECORDING_PART_BYTES};

pub(super) async fn serve(
    context: &Context,
    caller: &Caller,
    moment: RecordedMoment,
    replies: &mut Replies<'_>,
) -> Result<(), ConnectionError> {
    if let Err(denied) = permit_administration(context, caller, "read recordings") {
        return replies.send(denied).await.map(drop);
    }
    let (mut rest, _place) = match context.service.services().backups().recording(moment).await {
        Ok(recording) => recording,
        Err(error) if error.code() == Code::Unavailable => {
            return replies.send(Reply::Unavailable(error.to_string())).await.map(drop);
        }
        Err(error) => return replies.send(invalid(&error)).await.map(drop),
    };
    loop {
        let part = rest.split_to(rest.len().min(RECORDING_PART_BYTES));
        let is_last = rest.is_empty();
        if !replies.send(Reply::Recording { part, is_last }).await? || is_last {
            return Ok(());
        }
    }
}
