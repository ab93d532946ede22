//! The recordings of a node.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_storage::data_directory::shown;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::node_handle::{NodeHandle, STATUS_TIME_MAX};
use crate::recordings::{Keeper, Moment, SavedRecording};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::recordings";

const DIRECTORY_TIME_MAX: Duration = Duration::from_secs(3);

/// Why a node returns no recording.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordingError {
    /// The node was built without [`NodeBuilder::recording`](crate::NodeBuilder::recording).
    #[error("the node does not record")]
    Off,
    /// The task of the node has not run in time.
    #[error("the node does not respond; try again")]
    Silent,
    /// Its directory cannot be read.
    #[error("the saved recordings cannot be read: {0}")]
    Directory(#[from] io::Error),
}

impl NodeHandle {
    /// A file for `raft-testkit replay`, of what this node has [recorded](raft_core::recording) about a moment. It has the
    /// [saved recordings](Self::saved_recordings) of that moment, and what is in memory unless one of them is later or they cannot
    /// be read. The files
    /// of several nodes may be written one after another. A node that has stopped still has its recording.
    ///
    /// # Errors
    /// When the node does not record or does not respond.
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn recording(&self, moment: Moment) -> Result<Vec<u8>, RecordingError> {
        let (keeper, (request, taken)) = (self.keeper()?, oneshot::channel());
        self.shared().mailbox.request_recording(request);
        let ring = timeout(STATUS_TIME_MAX, taken).await.ok().and_then(Result::ok);
        let ring = ring.or_else(|| keeper.last.get().cloned()).ok_or(RecordingError::Silent)?;
        let (mut file, needs_ring) =
            self.in_directory(move |it| it.read(moment)).await.unwrap_or_else(|error| {
                tracing::warn!(target: TARGET, %error, "only the recording in memory is returned");
                (Vec::new(), true)
            });
        if !needs_ring {
            return Ok(file);
        }
        let add_ring = move || {
            file.reserve_exact(ring.file_bytes());
            ring.write(|part| file.write_all(part)).map(|()| file)
        };
        self.blocking(add_ring).await
    }

    /// The files that the node has saved about a moment: the first one after it, and that of a stop in the hour before.
    ///
    /// # Errors
    /// When the node does not record, or its directory cannot be read.
    pub async fn saved_recordings(
        &self,
        moment: Moment,
    ) -> Result<Vec<SavedRecording>, RecordingError> {
        let mut files = self.in_directory(move |keeper| Ok(keeper.select(moment)?.0)).await?;
        for file in &mut files {
            file.path = shown(&file.path);
        }
        Ok(files)
    }

    /// Has the node save its recording within a few seconds, because the embedder has raised an alarm. No effect unless the node
    /// has a [directory](crate::RecordingOptions::in_directory) for that.
    pub fn record_alarm(&self) {
        self.keeper().iter().for_each(|keeper| keeper.has_alarm.store(true, Ordering::Relaxed));
    }

    fn keeper(&self) -> Result<Arc<Keeper>, RecordingError> {
        self.shared().recordings.clone().ok_or(RecordingError::Off)
    }

    /// Reads the directory within a time limit.
    async fn in_directory<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Keeper) -> io::Result<T> + Send + 'static,
    ) -> Result<T, RecordingError> {
        let keeper = self.keeper()?;
        let reading = async {
            let place = Arc::clone(&keeper.readers).acquire_owned().await;
            self.blocking(move || read(&keeper).inspect(|_| drop(place))).await
        };
        timeout(DIRECTORY_TIME_MAX, reading)
            .await
            .map_err(|_| io::Error::from(ErrorKind::TimedOut))?
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, RecordingError> {
        if self.shared().is_simulated {
            return Ok(work()?);
        }
        Ok(spawn_blocking(work).await.map_err(|_| RecordingError::Silent)??)
    }
}
