//! Backups in the native format, and recordings. Both ports share their limits.

use bytes::Bytes;
use futures_util::Stream;
use raft_server_port::admin::{NoRecording, RECORDING_PART_BYTES, Saves};
use raft_server_port::budgets::Share;
use raft_server_protocol::wire::{RecordedMoment, SnapshotRequest, SnapshotResponse};
use raft_server_store::etcd_types::{Code, Error};
use raft_transport_quic::tls::PeerIdentity;
use tokio::sync::mpsc;

use super::Backups;
use super::snapshots::{may_save, parts_of, send_part};
use crate::service::auth::caller::{Authorized, Caller};

impl Backups {
    pub(crate) fn saves(&self) -> &Saves {
        &self.saves
    }

    /// Begins or continues a backup for a client of the etcd port. Each part needs the rights of the method Snapshot.
    pub(crate) async fn back_up(
        &self,
        caller: &Caller,
        request: SnapshotRequest,
    ) -> Result<SnapshotResponse, Error> {
        self.corruption.check_state().await?;
        let client = |authorized: Authorized| PeerIdentity::Client {
            cluster: self.config.cluster,
            name: caller.identity(authorized.account.as_ref()),
        };
        match request {
            SnapshotRequest::Begin => {
                // A founder that starts late passes through the first states of its cluster, without keys or users.
                self.readiness.check_access_is_known().await?;
                let client = client(self.permit_saving(caller).await?);
                Ok(self.saves.begin(&client, &self.node).await)
            }
            SnapshotRequest::Read { id, offset } => {
                let client = client(self.auth.permit(caller, may_save).await?);
                Ok(self.saves.read(&client, id, offset).await)
            }
            SnapshotRequest::CompactLog => {
                Err(Error::new(Code::Unimplemented, "only the native port compacts the log"))
            }
        }
    }

    /// The file of a recording, and its place among those that are being sent. The caller checks the rights.
    pub(crate) async fn recording(&self, moment: RecordedMoment) -> Result<(Bytes, Share), Error> {
        self.saves.recording(&self.node, moment).await.map_err(|refusal| match refusal {
            NoRecording::Off => Error::new(Code::FailedPrecondition, refusal.to_string()),
            NoRecording::Unavailable(reason) => Error::unavailable(&reason),
        })
    }
}

/// A recording in parts. A task of its own gives up the recording and its place, also while the stream is not read.
pub(crate) fn recording_parts(
    file: Bytes,
    place: Share,
) -> impl Stream<Item = Result<Vec<u8>, Error>> + Send {
    let (parts, receiver) = mpsc::channel(1);
    let task = tokio::spawn(async move {
        let _place = place;
        for part in file.chunks(RECORDING_PART_BYTES) {
            send_part(&parts, part.to_vec()).await?;
        }
        Ok(())
    });
    parts_of(receiver, task)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::TryStreamExt;
    use raft_server_port::budgets::{Budget, Fit};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn recording_that_is_not_read_gives_up_its_place_and_ends_with_an_error() {
        let (places, file) = (Budget::new(1), Bytes::from(vec![7; 3 * RECORDING_PART_BYTES + 1]));
        let read = recording_parts(file.clone(), places.take(1).unwrap());
        assert_eq!(read.try_concat().await.unwrap(), &file[..]);

        let unread = recording_parts(file, places.take(1).unwrap());
        assert!(places.take(1).is_none());
        timeout(Duration::from_secs(60), places.wait(1, Fit::Whole)).await.unwrap();
        assert_eq!(unread.try_concat().await.unwrap_err().code(), Code::DeadlineExceeded);
    }
}
