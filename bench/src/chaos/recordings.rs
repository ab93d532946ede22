//! Keeps what the processes of a run have recorded, and replays it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::bail;
use raft_server::kv::client::Client;
use raft_server::kv::protocol::RecordedMoment;
use raft_testkit::replay::Replay;
use tokio::time::timeout;

/// A process that is stopped sends nothing.
const FETCH_TIME_MAX: Duration = Duration::from_millis(500);
/// The recordings of so many killed processes are kept: the last ones.
const FILES_MAX: usize = 30;

/// The recordings of the processes that were killed. The others save theirs.
#[derive(Debug)]
pub(crate) struct Recordings {
    directory: PathBuf,
    count: AtomicUsize,
}

impl Recordings {
    pub(crate) const fn new(directory: PathBuf) -> Self {
        Self { directory, count: AtomicUsize::new(0) }
    }

    /// Keeps the recording of a node, if it responds.
    pub(crate) async fn fetch(&self, client: &Client, address: &str) -> anyhow::Result<()> {
        let fetched = timeout(FETCH_TIME_MAX, client.recording(address, RecordedMoment::Now)).await;
        let Ok(Ok(recording)) = fetched else { return Ok(()) };
        let number = self.count.fetch_add(1, Ordering::Relaxed) % FILES_MAX;
        fs::create_dir_all(&self.directory)?;
        Ok(fs::write(self.directory.join(format!("{number}.recording")), recording)?)
    }

    /// Those that were fetched, and those in these data directories.
    pub(crate) fn places<'a>(&self, data: impl Iterator<Item = &'a Path>) -> Vec<PathBuf> {
        let saved = data.map(|directory| directory.join("recordings"));
        let has_files = |it: &PathBuf| it.read_dir().is_ok_and(|mut files| files.next().is_some());
        saved.chain([self.directory.clone()]).filter(has_files).collect()
    }
}

/// The summary of the replay of these directories, unless it differs or violates a rule.
pub(crate) fn replay(places: &[PathBuf]) -> anyhow::Result<String> {
    let replay = Replay::open(places)?;
    if let Some(defect) = replay.defect() {
        bail!("{}", defect.answer);
    }
    Ok(replay.summary().trim_end().to_owned())
}
