//! Sends what the flight recorder of this node has. That needs no leader.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use raft_server_node::{Moment, RecordingError};
use raft_server_protocol::wire::{RecordedMoment, Reply};

use super::console::permit_administration;
use super::replies::{Replies, invalid};
use crate::native_port::context::Context;
use crate::native_port::error::ConnectionError;
use crate::service::Caller;

/// The bytes of a recording in one reply.
const PART_BYTES: usize = 256 << 10;

pub(super) async fn serve(
    context: &Context,
    caller: &Caller,
    moment: RecordedMoment,
    replies: &mut Replies<'_>,
) -> Result<(), ConnectionError> {
    let place = context.recording_calls.try_acquire();
    let file = match permit_administration(context, caller, "read recordings") {
        Ok(()) if place.is_ok() => read(context, moment).await,
        Ok(()) => Err(Reply::Unavailable("the node sends its recording to others".to_owned())),
        Err(denied) => Err(denied),
    };
    let mut rest = match file {
        Ok(file) => file,
        Err(refusal) => {
            drop(place);
            return replies.send(refusal).await.map(drop);
        }
    };
    loop {
        let part = rest.split_to(rest.len().min(PART_BYTES));
        let is_last = rest.is_empty();
        if !replies.send(Reply::Recording { part, is_last }).await? || is_last {
            return Ok(());
        }
    }
}

async fn read(context: &Context, moment: RecordedMoment) -> Result<Bytes, Reply> {
    let moment = if let RecordedMoment::Election(term) = moment {
        Moment::Election(term)
    } else if let RecordedMoment::UnixMilliseconds(millis) = moment {
        UNIX_EPOCH.checked_add(Duration::from_millis(millis)).map_or(Moment::Now, Moment::Time)
    } else {
        Moment::Now
    };
    match context.service.services().node().recording(moment).await {
        Ok(file) => Ok(file.into()),
        Err(RecordingError::Off) => {
            Err(invalid(&"the node does not record: its recording_bytes is 0"))
        }
        Err(error) => Err(Reply::Unavailable(error.to_string())),
    }
}
