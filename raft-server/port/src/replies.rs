//! Writes the replies to a call.

use std::sync::Arc;
use std::time::Duration;

use quinn::{SendStream, VarInt};
use raft_server_protocol::wire::{Reply, write_frame};
use tokio::time::timeout;

use crate::budgets::Budget;
use crate::error::ConnectionError;

/// The most time that the write of a reply may take. Its stream is reset then, and a watch continues on a new one.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The largest reply that does not count for the budget.
const UNCHARGED_BYTES_MAX: usize = 8 << 10;

/// The stream of a call, towards the client.
#[derive(Debug)]
pub struct Replies<'a> {
    pub(super) stream: SendStream,
    /// Of the large replies that are being written to clients with this identity.
    pub(super) budget: &'a Arc<Budget>,
    /// How many streams the connection may have now.
    pub streams_max: usize,
}

impl Replies<'_> {
    /// Writes a reply. Returns false if the stream has ended instead.
    pub async fn send(&mut self, reply: Reply) -> Result<bool, ConnectionError> {
        let mut frame = Vec::new();
        let encoded = write_frame(&mut frame, &reply);
        drop(reply);
        let is_charged = frame.len() > UNCHARGED_BYTES_MAX;
        let share = is_charged.then(|| self.budget.take(frame.len()));
        let instead = match (encoded, &share) {
            (Err(error), _) => Some(Reply::Invalid(format!("the reply is too large: {error}"))),
            (Ok(()), Some(None)) => {
                Some(Reply::Unknown("too many replies wait for this client".to_owned()))
            }
            (Ok(()), Some(Some(_)) | None) => None,
        };
        if let Some(instead) = &instead {
            frame = Vec::new();
            write_frame(&mut frame, instead)?;
        }
        let Ok(written) = timeout(WRITE_TIMEOUT, self.stream.write_all(&frame)).await else {
            // It fails only if the client has stopped the stream.
            let _ = self.stream.reset(VarInt::from_u32(0));
            return Ok(false);
        };
        written?;
        Ok(instead.is_none())
    }
}
