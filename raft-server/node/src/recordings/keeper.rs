//! Takes the recordings that the driver hands over, and writes them on threads of their own.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use raft_core::ClusterId;
use raft_core::recording::Recording;
use raft_storage::data_directory::shown;
use tokio::sync::{Semaphore, watch};

use super::directory::{self, Moment, SavedRecording};
use super::options::RecordingOptions;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::recordings";

const READERS_MAX: usize = 2;

/// What the driver and the handles of a node that records share.
#[derive(Debug)]
pub(crate) struct Keeper {
    options: RecordingOptions,
    cluster: ClusterId,
    started: SystemTime,
    /// A thread that reads the directory holds one, also after its caller has given up: the disk may never respond.
    pub(crate) readers: Arc<Semaphore>,
    /// How many files are being written or wait for that, for tasks and for threads.
    saves: watch::Sender<usize>,
    saves_ended: (Mutex<()>, Condvar),
    /// Held while a file is written.
    writing: Mutex<()>,
    pub(crate) has_alarm: AtomicBool,
    /// Set when the node stops.
    pub(crate) last: OnceLock<Recording>,
}

impl Keeper {
    pub(crate) fn new(options: RecordingOptions, cluster: ClusterId) -> Self {
        Self {
            options,
            cluster,
            started: SystemTime::now(),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            saves: watch::Sender::new(0),
            saves_ended: Default::default(),
            writing: Mutex::default(),
            has_alarm: AtomicBool::new(false),
            last: OnceLock::new(),
        }
    }

    pub(crate) fn take_alarm(&self) -> bool {
        self.has_alarm.load(Ordering::Relaxed) && self.has_alarm.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn is_saving(&self) -> bool {
        *self.saves.borrow() > 0
    }

    /// Begins to write a file, if there is a directory.
    pub(crate) fn save(self: &Arc<Self>, recording: Recording) {
        let Some(directory) = self.options.directory.clone() else { return };
        let (keeper, span) = (Arc::clone(self), tracing::Span::current());
        self.saves.send_modify(|saves| *saves += 1);
        let save = move || {
            let (_inside, _writing) = (span.enter(), lock(&keeper.writing));
            let cause = recording.label().cause.name();
            match directory::save(&directory, keeper.cluster, &keeper.options, &recording) {
                Ok(path) => {
                    tracing::info!(target: TARGET, file = %shown(&path).display(), cause, "recording saved")
                }
                Err(error) => {
                    let directory = shown(&directory);
                    tracing::warn!(target: TARGET, directory = %directory.display(), cause, %error, "a recording is not saved");
                }
            }
            keeper.end_save();
        };
        if let Err(error) = thread::Builder::new().name("raft-recording".to_owned()).spawn(save) {
            tracing::warn!(target: TARGET, %error, "a recording is not saved");
            self.end_save();
        }
    }

    /// Waits until all files are written, at most for this time.
    pub(crate) async fn saved(&self, time_max: Duration) {
        let mut saves = self.saves.subscribe();
        let _ = tokio::time::timeout(time_max, saves.wait_for(|&saves| saves == 0)).await;
    }

    /// The same outside of a task.
    pub(crate) fn block_until_saved(&self, time_max: Duration) {
        let (mutex, ended) = &self.saves_ended;
        drop(ended.wait_timeout_while(lock(mutex), time_max, |()| self.is_saving()));
    }

    /// The files about a moment, and whether the ring is needed too. Blocks.
    pub(crate) fn select(&self, moment: Moment) -> io::Result<(Vec<SavedRecording>, bool)> {
        let directory = self.options.directory.as_ref();
        directory.map_or(Ok((Vec::new(), true)), |directory| {
            directory::select(directory, self.cluster, moment)
        })
    }

    /// The same with the content of those files. Blocks.
    pub(crate) fn read(&self, moment: Moment) -> io::Result<(Vec<u8>, bool)> {
        let (files, needs_ring) = self.select(moment)?;
        let mut bytes = Vec::new();
        let directory = self.options.directory.as_ref().filter(|_| moment == Moment::Now);
        let previous =
            directory.and_then(|it| directory::before_start(it, self.cluster, self.started));
        for file in previous.filter(|it| !files.contains(it)).into_iter().chain(files) {
            match fs::File::open(&file.path) {
                Ok(mut file) => drop(io::Read::read_to_end(&mut file, &mut bytes)?),
                // It has just made room for another one.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let needs_ring = needs_ring || bytes.is_empty();
        Ok((bytes, needs_ring))
    }

    fn end_save(&self) {
        let (mutex, ended) = &self.saves_ended;
        let _waiters = lock(mutex);
        self.saves.send_modify(|saves| *saves -= 1);
        ended.notify_all();
    }
}

fn lock(mutex: &Mutex<()>) -> MutexGuard<'_, ()> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
