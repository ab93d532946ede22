//! Compares ways to store a log, with a sync for each batch of entries. All use the same disk and run
//! alternately.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bench_kit::report::Report;
use bench_kit::statistics::{alternate, median};
use bench_kit::{Usage, process_cpu, row};
use bytes::Bytes;
use clap::Parser;
use raft_core::ports::LogStore;
use raft_core::{ClusterId, Entry, LogId, LogIndex, NodeId, Payload, Persist, PersistId, Term};
use raft_storage::{FileLogOptions, FileLogStore, RocksLogStore, RocksOptions, new_identity};
use rocksdb::{DB, Options, WriteBatch, WriteOptions};

/// Entries that a log keeps at least.
const KEPT_ENTRIES: u64 = 100_000;
/// Entries in a batch where written bytes are measured.
const BYTES_BATCH: u64 = 64;

/// Measures how many entries a second become durable, and the bytes that this writes.
#[derive(Parser, Debug)]
struct Args {
    /// Entries in one batch
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    batches: Vec<u64>,
    /// Size of each entry, in bytes
    #[arg(long, default_value_t = 256)]
    entry_bytes: usize,
    /// Turns of each store
    #[arg(long, default_value_t = 15)]
    rounds: usize,
    /// Duration of a turn, in milliseconds
    #[arg(long, default_value_t = 200)]
    turn_ms: u64,
    /// Entries for which the written bytes are measured
    #[arg(long, default_value_t = 2_000_000)]
    bytes_entries: u64,
    /// Directory for the data [default: a temporary directory beside this program]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// File for the figures, as JSON [default: bench/storage.json in the target directory]
    #[arg(long)]
    json: Option<PathBuf>,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    ensure!(args.rounds > 0 && !args.batches.contains(&0), "nothing to measure");
    let own = std::env::current_exe().context("cannot find the path of this program")?;
    // The system's temporary directory is often in memory, where a sync costs nothing.
    let beside = own.parent().context("this program is in no directory")?;
    let directory = tempfile::tempdir_in(args.dir.as_deref().unwrap_or(beside))?;
    let mut report = Report::default();
    report.table(format!("Medians of {} turns, with a sync for each batch", args.rounds));
    for (number, &batch) in args.batches.iter().enumerate() {
        case(&args, batch, &directory.path().join(number.to_string()), &mut report)?;
    }
    report.table(format!("Bytes written to disk for an entry, in batches of {BYTES_BATCH}"));
    for store in Store::ALL {
        let written = written_bytes(&args, store, &directory.path().join("bytes"))?;
        report.row(row!["store" => store.name(), "bytes" => written]);
    }
    report.write("storage", args.json)
}

/// Measures all stores with one batch size, on new logs.
fn case(args: &Args, batch: u64, directory: &Path, report: &mut Report) -> anyhow::Result<()> {
    let open =
        |store: Store| Ok(Side::new(store.open(&directory.join(store.name()))?, args, batch));
    let mut sides = Store::ALL.into_iter().map(open).collect::<anyhow::Result<Vec<_>>>()?;
    let time = Duration::from_millis(args.turn_ms);
    let measured = alternate(1 + args.rounds, &mut sides, |side| side.turn(time))?;
    for (store, turns) in Store::ALL.into_iter().zip(measured) {
        // The first turn is the warm-up.
        let middle = |figure: fn(&Turn) -> f64| median(turns[1..].iter().map(figure));
        report.row(row![
            "store" => store.name(),
            "batch" => batch,
            "entries/s" => middle(|turn| turn.rate),
            "CPU us for an entry" => middle(|turn| turn.cpu_us),
            "p50 us of a batch" => middle(|turn| turn.p50_us),
        ]);
    }
    Ok(())
}

/// The bytes that a log writes for each entry, those of its background work included.
fn written_bytes(args: &Args, store: Store, directory: &Path) -> anyhow::Result<f64> {
    let mut side = Side::new(store.open(&directory.join(store.name()))?, args, BYTES_BATCH);
    let before = Usage::of(std::process::id())?;
    while side.last < args.bytes_entries {
        let change = side.next_change();
        side.log.append(&change)?;
        side.compact()?;
    }
    let written = Usage::of(std::process::id())?.written_bytes - before.written_bytes;
    Ok(written as f64 / side.last as f64)
}

/// The stores that are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Store {
    /// The log store in files of its own.
    Files,
    /// The log store in RocksDB.
    Rocks,
    /// The same, with buffers that hold the whole log.
    RocksLargeBuffers,
    /// RocksDB with default options, a key for each entry.
    Plain,
    /// The same, with values in blob files.
    PlainBlobs,
}

impl Store {
    const ALL: [Self; 5] =
        [Self::Files, Self::Rocks, Self::RocksLargeBuffers, Self::Plain, Self::PlainBlobs];

    const fn name(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Rocks => "rocksdb",
            Self::RocksLargeBuffers => "rocksdb-256-MiB-buffers",
            Self::Plain => "plain-rocksdb",
            Self::PlainBlobs => "plain-rocksdb-blob-files",
        }
    }

    fn open(self, directory: &Path) -> anyhow::Result<Box<dyn Log>> {
        let identity = new_identity(ClusterId(1), NodeId(1));
        let recovered = |mut store: Box<dyn LogStore>| {
            store.recover()?;
            anyhow::Ok(Box::new(Packed(store)) as Box<dyn Log>)
        };
        let rocks =
            |options| recovered(Box::new(RocksLogStore::open(directory, identity, options)?));
        match self {
            Self::Files => {
                let options = FileLogOptions::default();
                recovered(Box::new(FileLogStore::open(directory, identity, options)?))
            }
            Self::Rocks => rocks(RocksOptions::default()),
            Self::RocksLargeBuffers => {
                rocks(RocksOptions { write_buffer_bytes: 256 << 20, ..Default::default() })
            }
            Self::Plain | Self::PlainBlobs => {
                fs::create_dir_all(directory)?;
                let mut options = Options::default();
                options.create_if_missing(true);
                options.set_enable_blob_files(self == Self::PlainBlobs);
                Ok(Box::new(Plain(DB::open(&options, directory)?)))
            }
        }
    }
}

/// A log that makes entries durable.
trait Log {
    fn append(&mut self, change: &Persist) -> anyhow::Result<()>;

    /// Removes the entries up to this one.
    fn compact(&mut self, up_to: LogId) -> anyhow::Result<()>;
}

/// A log store of this project.
struct Packed(Box<dyn LogStore>);

impl Log for Packed {
    fn append(&mut self, change: &Persist) -> anyhow::Result<()> {
        Ok(self.0.persist(std::slice::from_ref(change))?)
    }

    fn compact(&mut self, up_to: LogId) -> anyhow::Result<()> {
        Ok(self.0.compact(up_to)?)
    }
}

/// Plain RocksDB: the index is the key, the command the value. It stores neither terms nor checksums of
/// its own, which a log needs.
struct Plain(DB);

impl Log for Plain {
    fn append(&mut self, change: &Persist) -> anyhow::Result<()> {
        let mut batch = WriteBatch::default();
        for entry in &change.entries {
            if let Payload::Command(command) = &entry.payload {
                batch.put(entry.index().get().to_be_bytes(), command);
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(true);
        Ok(self.0.write_opt(batch, &options)?)
    }

    fn compact(&mut self, up_to: LogId) -> anyhow::Result<()> {
        let end = up_to.index.get().to_be_bytes();
        Ok(self.0.delete_file_in_range(0_u64.to_be_bytes(), end)?)
    }
}

/// One of the stores, and how far its log is.
struct Side {
    log: Box<dyn Log>,
    command: Bytes,
    batch: u64,
    /// The last removed entry.
    base: u64,
    last: u64,
}

/// The figures of one turn.
struct Turn {
    /// Entries a second of the time in the log.
    rate: f64,
    /// CPU time of the process for each entry, background work included.
    cpu_us: f64,
    /// Median time of a batch.
    p50_us: f64,
}

impl Side {
    fn new(log: Box<dyn Log>, args: &Args, batch: u64) -> Self {
        let command = (0_u8..=u8::MAX).cycle().take(args.entry_bytes).collect();
        Self { log, command, batch, base: 0, last: 0 }
    }

    fn turn(&mut self, least: Duration) -> anyhow::Result<Turn> {
        let mut spent = Vec::new();
        let (mut total, mut cpu) = (Duration::ZERO, Duration::ZERO);
        while total < least {
            let change = self.next_change();
            let (begin, cpu_begin) = (Instant::now(), process_cpu());
            self.log.append(&change)?;
            cpu += process_cpu().saturating_sub(cpu_begin);
            let elapsed = begin.elapsed();
            total += elapsed;
            spent.push(micros(elapsed));
            self.compact()?;
        }
        let entries = f64::from(u32::try_from(self.batch * spent.len() as u64)?);
        Ok(Turn {
            rate: entries / total.as_secs_f64(),
            cpu_us: micros(cpu) / entries,
            p50_us: median(spent),
        })
    }

    /// Removes entries now and then, so that the log holds between one and two times what a node keeps.
    fn compact(&mut self) -> anyhow::Result<()> {
        if self.last < self.base + 2 * KEPT_ENTRIES {
            return Ok(());
        }
        self.base = self.last - KEPT_ENTRIES;
        self.log.compact(LogId::new(Term(1), LogIndex(self.base)))
    }

    /// The next entries, as a node passes them to its log.
    fn next_change(&mut self) -> Persist {
        let first = self.last + 1;
        self.last += self.batch;
        let entry =
            |index| Entry::command(LogId::new(Term(1), LogIndex(index)), self.command.clone());
        Persist {
            id: PersistId(first),
            hard_state: None,
            reset: None,
            truncate_from: None,
            entries: (first..=self.last).map(entry).collect(),
            broken: None,
        }
    }
}

fn micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}
