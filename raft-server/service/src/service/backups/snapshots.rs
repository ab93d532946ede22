//! The method Snapshot: the store as a file that etcd restores.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt, stream};
use raft_server_node::Origin;
use raft_server_port::budgets::Fit;
use raft_server_store::access::{Denied, Grants};
use raft_server_store::etcd_types::etcd::{Empty, FullSnapshotResponse, SnapshotResponse};
use raft_server_store::etcd_types::{Code, ETCD_CLUSTER_VERSION, Error};
use raft_server_store::{EtcdSnapshotError, ExportedFile, Waiting};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Backups;
use crate::service::auth::caller::{Authorized, Caller};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::snapshots";

/// How long a file is kept for a client that receives nothing.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// The storage version on which every release of etcd starts. Those before 3.6 ignore it.
const EARLIEST_VERSION: &str = "3.6.0";

type Parts = mpsc::Sender<SnapshotResponse>;

impl Backups {
    pub(crate) async fn snapshot(
        self: &Arc<Self>,
        caller: &Caller,
        _: Empty,
    ) -> Result<impl Stream<Item = Result<SnapshotResponse, Error>> + Send + use<>, Error> {
        self.freshness.prepare_read(true).await?;
        let (authorized, is_confirmed) = self.permit_and_confirm(caller).await?;
        if !is_confirmed {
            tracing::warn!(
                target: TARGET,
                "no leader has confirmed the snapshot for a client of etcd, so it may lack acknowledged writes"
            );
        }
        let place = Arc::clone(&self.snapshots).wait(1, Fit::Whole).await;
        let (parts, receiver) = mpsc::channel(1);
        let (backups, caller) = (Arc::clone(self), caller.clone());
        // A task of its own removes the file, also while the stream is not read.
        let task = tokio::spawn(async move {
            let _place = place;
            let client = caller.identity(authorized.account.as_ref());
            tracing::info!(target: TARGET, client, "writing a snapshot for a client of etcd to a temporary file");
            let sent = async {
                let mut file = Some(backups.write_snapshot(&parts).await?);
                let sent = backups.send_snapshot(&mut file, (&caller, &authorized), &parts).await;
                backups.replica.threads.block_on(move || drop(file)).await;
                sent
            };
            let sent = sent.await;
            match &sent {
                Ok(()) => {
                    tracing::info!(target: TARGET, client, "sent a snapshot to a client of etcd")
                }
                Err(error) => {
                    tracing::warn!(target: TARGET, client, "a client of etcd got no snapshot: {error}")
                }
            }
            sent
        });
        Ok(parts_of(receiver, task))
    }

    /// Catches up if that is possible, and checks that a caller may save the state of this member.
    pub(crate) async fn permit_saving(&self, caller: &Caller) -> Result<Authorized, Error> {
        self.permit_and_confirm(caller).await.map(|(authorized, _)| authorized)
    }

    /// Also returns whether a leader has confirmed that this member has every acknowledged write.
    async fn permit_and_confirm(&self, caller: &Caller) -> Result<(Authorized, bool), Error> {
        // A member that cannot catch up may hold the last copy of the data.
        let is_confirmed =
            self.node.leadership().leader.is_some() && self.readiness.read_barrier().await.is_ok();
        Ok((self.auth.permit(caller, may_save).await?, is_confirmed))
    }

    /// etcd refuses a storage version above its own, and a rollback needs it to start. So only a cluster that is known
    /// to have begun empty names the newest one. A cluster that release 0.1.2 has served records no such origin.
    fn version_of_snapshots(&self) -> &'static str {
        let origin = Origin::read(&self.node.committed_membership());
        if origin == Some(Origin::EMPTY) { ETCD_CLUSTER_VERSION } else { EARLIEST_VERSION }
    }

    async fn write_snapshot(&self, parts: &Parts) -> Result<ExportedFile, Error> {
        let space = self.config.space.as_ref();
        let reserve_bytes = space.map_or(0, |space| space.kept_from_temporary_files());
        let (reader, waiting) = (self.reader.clone(), Waiting::default());
        let (version, observed) = (self.version_of_snapshots(), waiting.clone());
        let mut written =
            pin!(self.threads.block_on(move || reader.export(version, reserve_bytes, &observed)));
        let written = tokio::select! {
            file = &mut written => file,
            () = parts.closed() => {
                waiting.end();
                written.await
            }
        };
        written.ok_or(Error::STOPPED)?.map_err(|error| failure(&error))
    }

    /// Leaves the file to the caller, unless the runtime shuts down.
    async fn send_snapshot(
        &self,
        file: &mut Option<ExportedFile>,
        (caller, authorized): (&Caller, &Authorized),
        parts: &Parts,
    ) -> Result<(), Error> {
        while let Some(mut taken) = file.take() {
            let read = self.threads.block_on(move || (taken.next_part(), taken));
            let (part, taken) = read.await.ok_or(Error::STOPPED)?;
            *file = Some(taken);
            let Some((blob, remaining_bytes)) = part.map_err(|error| failure(&error))? else {
                break;
            };
            may_save(&self.auth.authorize_again(caller, authorized)?.grants)?;
            let response = SnapshotResponse { header: None, remaining_bytes, blob };
            send_part(parts, response).await?;
        }
        Ok(())
    }

    pub(crate) async fn full_snapshot(
        self: &Arc<Self>,
        caller: &Caller,
        request: Empty,
    ) -> Result<impl Stream<Item = Result<FullSnapshotResponse, Error>> + Send + use<>, Error> {
        let parts = self.snapshot(caller, request).await?;
        Ok(parts.map_ok(|SnapshotResponse { header, remaining_bytes, blob }| {
            let version = ETCD_CLUSTER_VERSION.to_owned();
            FullSnapshotResponse { header, remaining_bytes, blob, version }
        }))
    }
}

/// The parts that a task sends, followed by its error if it fails.
pub(super) fn parts_of<T: Send + 'static>(
    receiver: mpsc::Receiver<T>,
    task: JoinHandle<Result<(), Error>>,
) -> impl Stream<Item = Result<T, Error>> + Send {
    stream::try_unfold((receiver, task), |(mut receiver, task)| async move {
        match receiver.recv().await {
            Some(part) => Ok(Some((part, (receiver, task)))),
            None => task.await.unwrap_or(Err(Error::STOPPED)).map(|()| None),
        }
    })
}

/// Waits a limited time until the client has room for a part.
pub(super) async fn send_part<T>(parts: &mpsc::Sender<T>, part: T) -> Result<(), Error> {
    if matches!(timeout(IDLE_TIME_MAX, parts.send(part)).await, Ok(Ok(()))) {
        return Ok(());
    }
    let seconds = IDLE_TIME_MAX.as_secs();
    let text = format!("the client has left, or has read nothing for {seconds}s");
    Err(Error::new(Code::DeadlineExceeded, text))
}

/// The file has all keys, and the hashes of all passwords.
pub(super) fn may_save(grants: &Grants) -> Result<(), Denied> {
    grants.permit_administration("save a snapshot").and_then(|()| grants.permit_snapshot())
}

fn failure(error: &EtcdSnapshotError) -> Error {
    let is_full = matches!(error, EtcdSnapshotError::NoSpace { .. });
    let code = if is_full { Code::ResourceExhausted } else { Code::Unavailable };
    Error::new(code, format!("the snapshot was not saved: {error}"))
}
