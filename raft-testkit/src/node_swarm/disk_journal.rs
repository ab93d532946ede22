//! The list of numbers as a typed state machine in a simulated storage engine.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{StateDigest, StateMachine, StorageFailure};
use raft_core::{Identity, Incarnation, LogId, LogIndex, NodeId, Prng};
use raft_server_node::BoxError;
use raft_server_node::typed::{Capture, DiskMachine, IncomingState, OnDisk, RequestTypes};

use super::captured_files;
use super::journal::{JournalWorkload, decode, digest, encode};
use super::workload::{Reader, Workload};

/// The entries between two syncs: enough that most crashes lose some.
const UNSYNCED_ENTRIES_MAX: u64 = 40;

/// A number in the form that it has in a [`JournalWorkload`].
type Number = [u8; 8];

/// That of a state machine and its readers.
type SharedDisk = Arc<Mutex<Disk>>;

/// Appends numbers to a [`DiskJournal`].
struct DiskWorkload {
    /// Those of the latest process of each node.
    disks: Mutex<BTreeMap<(NodeId, Incarnation), SharedDisk>>,
    /// Decides whether the power has failed since the last process of a node.
    prng: Mutex<Prng>,
}

#[derive(Default)]
struct DiskJournal {
    disk: SharedDisk,
    /// The numbers since the last commit.
    staged: Vec<u64>,
}

#[derive(Clone, Default)]
struct Disk {
    /// Survives the end of a process.
    written: Stored,
    /// Survives a power failure.
    synced: Stored,
}

#[derive(Clone, Default)]
struct Stored {
    applied: LogIndex,
    numbers: Vec<u64>,
}

/// The workload of a run, unless another one is set. A third of the runs without files are on disk.
pub(super) fn workload_of(seed: u64) -> Arc<dyn Workload> {
    if seed % 3 == 2 && captured_files::files_format(seed, NodeId(1)).is_none() {
        Arc::new(DiskWorkload { disks: Mutex::default(), prng: Mutex::new(Prng::new(seed)) })
    } else {
        Arc::new(JournalWorkload { seed })
    }
}

impl Workload for DiskWorkload {
    fn open(&self, identity: Identity) -> Result<Box<dyn StateMachine>, StorageFailure> {
        let mut disks = lock(&self.disks);
        let latest = disks.entry((identity.node, identity.incarnation)).or_default();
        // A copy: the readers of the earlier process must not see this one.
        let mut disk = lock(latest).clone();
        if lock(&self.prng).one_in(2) {
            disk.written = disk.synced.clone();
        }
        *latest = Arc::new(Mutex::new(disk));
        let journal = DiskJournal { disk: Arc::clone(latest), staged: Vec::new() };
        Ok(Box::new(OnDisk::new(journal).sync_after(UNSYNCED_ENTRIES_MAX, u64::MAX)))
    }

    fn write(&self, number: u64) -> Bytes {
        encode(number)
    }

    fn read(&self) -> Bytes {
        Bytes::new()
    }

    fn writes_in(&self, output: &Bytes) -> Option<u64> {
        decode(output)
    }

    fn first_state(&self) -> Option<Bytes> {
        let captured = OnDisk::new(DiskJournal::default()).capture();
        let state = captured.and_then(|mut source| source.read_to_end(usize::MAX));
        Some(state.expect("an empty list can be captured").into())
    }

    fn reader(&self, identity: Identity) -> Option<Reader> {
        let disk = Arc::clone(lock(&self.disks).get(&(identity.node, identity.incarnation))?);
        Some(Box::new(move || encode(lock(&disk).written.numbers.len() as u64)))
    }
}

impl DiskJournal {
    fn length(&self) -> Number {
        ((lock(&self.disk).written.numbers.len() + self.staged.len()) as u64).to_be_bytes()
    }
}

impl RequestTypes for DiskJournal {
    type Command = Number;
    type Output = Number;
    type Query = ();
    type Answer = Number;
}

impl DiskMachine for DiskJournal {
    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(lock(&self.disk).written.applied)
    }

    fn execute(&mut self, _id: LogId, number: Number) -> Result<Number, BoxError> {
        self.staged.push(u64::from_be_bytes(number));
        Ok(self.length())
    }

    fn commit(&mut self, applied: LogIndex, sync: bool) -> Result<(), BoxError> {
        let disk = &mut *lock(&self.disk);
        disk.written.numbers.append(&mut self.staged);
        disk.written.applied = applied;
        if sync {
            disk.synced = disk.written.clone();
        }
        Ok(())
    }

    fn answer(&mut self, (): ()) -> Result<Number, BoxError> {
        Ok(self.length())
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let numbers = lock(&self.disk).written.numbers.clone();
        Ok(Capture::stream(move |out| numbers.iter().try_for_each(|number| out.value(number))))
    }

    fn restore(&mut self, applied: LogIndex, state: IncomingState<'_>) -> Result<(), BoxError> {
        let (mut stream, mut numbers) = (state.stream()?, Vec::new());
        while let Some(number) = stream.value()? {
            numbers.push(number);
        }
        lock(&self.disk).written = Stored { applied, numbers };
        Ok(())
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, BoxError> {
        Ok(Some(digest(&lock(&self.disk).written.numbers)))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
