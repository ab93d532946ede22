//! Fetches what the flight recorder of one node has.

use raft_server_protocol::wire::{Call, RecordedMoment, Reply};
use tokio::time::timeout;

use crate::error::Error;
use crate::exchange::other_reply;
use crate::handle::Client;

/// More than the three largest recordings that a node may be set to.
const FILE_BYTES_MAX: usize = 1 << 30;

impl Client {
    /// What the node at an address has recorded about a moment, as a file for `raft-testkit replay`. The files of several
    /// nodes may be written one after another.
    ///
    /// # Errors
    /// When the node does not respond in time, does not record or runs a release before 0.1.2, or the client may not
    /// administer the cluster.
    pub async fn recording(
        &self,
        endpoint: &str,
        moment: RecordedMoment,
    ) -> Result<Vec<u8>, Error> {
        let time_max = self.caller.disk_timeout();
        let (mut reply, mut stream) =
            self.caller.replies_at(endpoint, &Call::Recording(moment), time_max).await?;
        let unavailable = |reason| Error::Unavailable { reason };
        let mut file = Vec::new();
        loop {
            let Reply::Recording { part, is_last } = reply else { return Err(other_reply(&reply)) };
            file.extend_from_slice(&part);
            if is_last {
                return Ok(file);
            }
            if part.is_empty() || file.len() > FILE_BYTES_MAX {
                return Err(Error::Protocol("the recording does not end".to_owned()));
            }
            let next = timeout(time_max, stream.next()).await;
            reply = next
                .unwrap_or_else(|_| Err("the node has ceased to send".to_owned()))
                .map_err(unavailable)?;
        }
    }
}
