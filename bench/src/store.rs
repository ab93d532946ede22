//! Measures a large key-value store: the time and the memory of its start, of reads, and of the capture and the
//! restore of a snapshot.
//!
//! `store-bench [KEYS] [SESSIONS]`: 10,000,000 keys and 100,000 sessions if they are absent. Each session
//! keeps an output of 4 KiB.

use std::path::Path;
use std::process::Command as Process;
use std::time::Instant;

use bench_kit::report::Report;
use bench_kit::{Footprint, row};
use bytes::Bytes;
use raft_core::ports::StateMachine;
use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_server::BoxError;
use raft_server::kv::state_machine::{
    Command, KeyRange, KvOptions, KvStateMachine, Op, Put, RangeRequest, SessionId, SessionLimit,
    SessionLimitChange, SessionSerial,
};

const IDENTITY: Identity = Identity {
    cluster: ClusterId(1),
    group: GroupId(0),
    node: NodeId(1),
    incarnation: Incarnation(1),
};
const VALUE_BYTES: usize = 32;
const OUTPUT_BYTES: usize = 4 << 10;
const READS: u64 = 300_000;
const BATCH: u64 = 1_000;

fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize, default: u64| arguments.get(at).map_or(Ok(default), |it| it.parse());
    if let Some("measure") = arguments.first().map(String::as_str) {
        return measure(Path::new(&arguments[1]), number(2, 0)?);
    }
    let (keys, sessions) = (number(0, 10_000_000)?, number(1, 100_000)?);
    let directory = tempfile::tempdir()?;
    fill(directory.path(), keys, sessions)?;
    // A process of its own: the memory of this one contains what the writes have left.
    let mut measuring = Process::new(std::env::current_exe()?);
    measuring.arg("measure").arg(directory.path()).arg(keys.to_string());
    if measuring.status()?.success() { Ok(()) } else { Err("the measurement failed".into()) }
}

fn fill(directory: &Path, keys: u64, sessions: u64) -> Result<(), BoxError> {
    let mut writer = Writer { machine: open(directory)?, last: 0 };
    let limit = SessionLimitChange { limit: SessionLimit::Sessions, value: Some(sessions.max(1)) };
    writer.apply(None, Op::ChangeSessionLimits(vec![limit]))?;
    let output = Bytes::from(vec![b'o'; OUTPUT_BYTES]);
    let put = |key: Bytes, value: Bytes| Op::Put(Put { key, value, prev_kv: true });
    writer.apply(None, put("output".into(), output.clone()))?;
    for _ in 0..sessions {
        let session = SessionId(writer.apply(None, Op::OpenSession)?);
        let session = SessionSerial { session, serial: 1 };
        writer.apply(Some(session), put("output".into(), output.clone()))?;
    }
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    for number in 0..keys {
        writer.apply(None, put(key(number), value.clone()))?;
    }
    writer.flush()
}

/// Each number has another key; they are in no order.
fn key(number: u64) -> Bytes {
    format!("key/{:016x}", number.wrapping_mul(0x9E37_79B9_7F4A_7C15)).into()
}

struct Writer {
    machine: KvStateMachine,
    last: u64,
}

impl Writer {
    /// Applies a command. Returns its index.
    fn apply(&mut self, session: Option<SessionSerial>, op: Op) -> Result<u64, BoxError> {
        self.last += 1;
        let id = LogId::new(Term(1), LogIndex(self.last));
        self.machine.apply(id, &Command { session, op }.encode())?;
        if self.last.is_multiple_of(BATCH) {
            self.flush()?;
        }
        Ok(self.last)
    }

    fn flush(&mut self) -> Result<(), BoxError> {
        Ok(self.machine.flush(LogId::new(Term(1), LogIndex(self.last)))?)
    }
}

fn measure(directory: &Path, keys: u64) -> Result<(), BoxError> {
    let mut report = Report::default();
    report.table(format!("A key-value store with {keys} keys"));
    let mut show = |step: &str, begun: Instant, mib: u64| {
        let ms = begun.elapsed().as_secs_f64() * 1e3;
        report.row(row!["step" => step, "ms" => ms, "memory MiB" => mib]);
        Instant::now()
    };
    let (begun, mut machine) = (Instant::now(), open(directory)?);
    let (begun, reader) = (show("start", begun, resident_mib()?), machine.reader());
    for number in 0..READS {
        let number = number.wrapping_mul(7_919) % keys.max(1);
        reader.range(&RangeRequest::new(KeyRange::Key(key(number))))?;
    }
    let begun = show(&format!("{READS} reads"), begun, resident_mib()?);
    let mut captured = machine.capture()?;
    let begun = show("capture, which holds up the state machine", begun, resident_mib()?);
    let (mut buffer, mut bytes, mut highest) = (vec![0; 1 << 20], 0, 0);
    while let read @ 1.. = captured.read(&mut buffer)? {
        bytes += read;
        highest = highest.max(resident_mib()?);
    }
    show(&format!("reading its {} MiB", bytes >> 20), begun, highest);
    drop(captured);
    let (other, last) = (tempfile::tempdir()?, LogId::new(Term(1), machine.applied()?));
    let (mut captured, mut restored) = (machine.capture()?, open(other.path())?);
    let begun = Instant::now();
    restored.restore(last, &mut *captured)?;
    show("reading and restoring them", begun, resident_mib()?);
    Ok(report.write("store", None)?)
}

fn open(directory: &Path) -> Result<KvStateMachine, BoxError> {
    Ok(KvStateMachine::open(directory, IDENTITY, &KvOptions::default())?)
}

fn resident_mib() -> anyhow::Result<u64> {
    Ok(Footprint::of(std::process::id())?.resident_bytes >> 20)
}
