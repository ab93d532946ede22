//! State machines with files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex, Term};
use raft_testkit::{Cluster, Counter, MachineDisks, MachineOnDisk};

/// A counter that writes its file at every flush, and reports every fourth one as durable.
struct FileCounter {
    counter: Counter,
    file: PathBuf,
    flushes: u64,
    durable: LogIndex,
}

impl FileCounter {
    fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory.join("below"))?;
        let (file, mut counter) = (directory.join("below/counter"), Counter::default());
        if let Some((index, state)) = fs::read(&file).unwrap_or_default().split_first_chunk() {
            let applied = LogId::new(Term(1), LogIndex(u64::from_le_bytes(*index)));
            counter.restore(applied, &mut Bytes::copy_from_slice(state)).expect("its own state");
        }
        let durable = counter.applied().expect("it cannot fail");
        Ok(Self { counter, file, flushes: 0, durable })
    }
}

impl StateMachine for FileCounter {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.counter.applied()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.durable)
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.counter.apply(id, command)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        let state = self.counter.capture()?.read_to_end(64)?;
        let content = [&applied.index.get().to_le_bytes()[..], &state].concat();
        self.flushes += 1;
        if self.flushes.is_multiple_of(4) {
            self.durable = applied.index;
        }
        fs::write(&self.file, content).map_err(StorageFailure::of)
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.counter.query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.counter.capture()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.counter.restore(applied, source)?;
        self.flush(applied)
    }
}

/// Each node has flushed five times, and reported the total 3 as durable.
fn after_four_commands() -> Cluster<MachineOnDisk<FileCounter>> {
    let mut c = Cluster::on_disks(3, FileCounter::open);
    c.elect(1);
    for _ in 0..4 {
        c.propose(1, "add 1");
        c.deliver_all();
        c.heartbeat(1);
        c.deliver_all();
    }
    assert_eq!((c.machine(2).counter.total(), c.machine(2).flushes), (4, 5));
    c
}

#[test]
fn crash_loses_what_was_not_reported_as_durable() {
    let mut c = after_four_commands();
    c.apply_by_hand(2);
    c.restart(2);
    assert_eq!(c.machine(2).counter.total(), 3);
    c.apply_at_once(2);
    c.heartbeat(1);
    c.deliver_all();
    assert_eq!(c.machine(2).counter.total(), 4);
}

#[test]
fn wiped_node_has_an_empty_directory() {
    let mut c = after_four_commands();
    c.wipe(2);
    assert_eq!(c.machine(2).counter.total(), 0);
}

/// An engine would fail at its lock.
#[test]
fn directory_does_not_open_while_a_machine_or_its_captured_state_exists() {
    let disks: MachineDisks = MachineDisks::default();
    let mut machine = disks.open((), FileCounter::open).unwrap();
    assert!(disks.open((), FileCounter::open).is_err());
    let captured = machine.capture().unwrap();
    drop(machine);
    assert!(disks.open((), FileCounter::open).is_err());
    drop(captured);
    assert!(disks.open((), FileCounter::open).is_ok());
}

#[cfg(feature = "nodes")]
#[test]
fn whole_nodes_drop_a_machine_and_its_captured_states_before_they_open_the_next() {
    use raft_core::Identity;
    use raft_testkit::node_swarm::{NodeSwarm, Workload};

    struct Increments(MachineDisks<Identity>);

    impl Workload for Increments {
        fn open(&self, node: Identity) -> Result<Box<dyn StateMachine>, StorageFailure> {
            Ok(Box::new(self.0.open(node, |_| io::Result::Ok(Counter::default()))?))
        }

        fn write(&self, number: u64) -> Bytes {
            format!("add {}", (number << 16) + 1).into()
        }

        fn read(&self) -> Bytes {
            Bytes::new()
        }

        fn writes_in(&self, output: &Bytes) -> Option<u64> {
            u64::try_from(str::from_utf8(output).ok()?.parse::<i64>().ok()? & 0xffff).ok()
        }
    }

    let swarm = NodeSwarm::of_seeds(0..tidy::usual_or_thorough(4, 10))
        .workload(|| Increments(MachineDisks::default()));
    assert!(swarm.run().writes > 0);
}
