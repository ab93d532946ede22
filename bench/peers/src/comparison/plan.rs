//! What is measured: the command line, the servers with their clients, and the cases.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::path::PathBuf;
use std::time::Duration;

use bench_kit::{Location, Setup};
use clap::{Parser, ValueEnum};
use peers_bench::client::VALUE_BYTES;

/// Measures raft-server and etcd side by side.
#[derive(Parser, Debug)]
#[command(args_override_self = true)]
pub(crate) struct Args {
    /// A program beside which the default of --server is
    #[arg(long, hide = true)]
    load: Option<PathBuf>,
    /// The load generator on etcd's Go client; without it the system `go` is left out
    #[arg(long)]
    pub(crate) go_load: Option<PathBuf>,
    /// Program of the nodes [default: raft-server beside this program]
    #[arg(long)]
    server: Option<PathBuf>,
    /// Another raft-server, such as that of a release, which is measured in the same ways and turns
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// What is compared with etcd
    #[arg(long, value_delimiter = ',', default_value = "go,grpc,quic-rocksdb")]
    systems: Vec<System>,
    /// What the clients do [default: all]
    #[arg(long, value_delimiter = ',')]
    works: Vec<Work>,
    /// Numbers of clients of writes, reads and new keys; up to 256 share 16 connections, and more have one each
    #[arg(long, value_delimiter = ',', default_value = "1,256")]
    clients: Vec<NonZero<usize>>,
    /// Watchers of one key; 0 for none
    #[arg(long, default_value_t = 1000)]
    watchers: usize,
    /// Turns; each measures all
    #[arg(long, default_value = "3")]
    pub(crate) turns: NonZero<usize>,
    /// Measured time of each case, in seconds
    #[arg(long, default_value = "2", value_parser = seconds)]
    seconds: Duration,
    /// Measured time of the larger values and of Kubernetes, in seconds; 0 for none
    #[arg(long, default_value = "4", value_parser = seconds)]
    large_seconds: Duration,
    /// File for the figures, as JSON. The plot is written beside it, as SVG
    #[arg(long)]
    pub(crate) json: PathBuf,
}

/// A port and its client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum System {
    /// The etcd port, with etcd's Go client
    Go,
    /// The etcd port, with a client that needs little CPU time
    Grpc,
    /// The native protocol, with the log in RocksDB
    QuicRocksdb,
    /// The native protocol, with the log in files
    QuicFiles,
}

/// The program of the nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Program {
    Current,
    Baseline,
    Etcd,
}

/// A system with one of its programs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Subject {
    pub(crate) system: System,
    pub(crate) program: Program,
}

/// What the clients do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum Work {
    /// Nothing; with the system `go`
    Idle,
    /// Puts to keys that exist
    Writes,
    /// Linearizable gets
    Reads,
    /// Puts of a new key each
    NewKeys,
    /// Puts of 16 KiB, by 64 clients
    MediumValues,
    /// Puts of 1 MiB, by 4 clients
    LargeValues,
    /// They watch one key, each in a stream of its own
    OwnStreams,
    /// They watch one key, in one stream for each connection
    SharedStreams,
    /// The requests of Kubernetes, by 64 clients; with the system `go`
    Kubernetes,
}

/// One kind of load.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Case {
    pub(crate) work: Work,
    pub(crate) clients: usize,
    pub(crate) measured: Duration,
}

/// The keys of writes and reads. They are written before the measurement.
pub(crate) const KEYS: usize = 10_000;
/// Up to so many clients share so many connections.
const SHARING_CLIENTS_MAX: usize = 256;
const SHARED_CONNECTIONS: usize = 16;

impl Args {
    /// Each system with each of its programs.
    pub(crate) fn subjects(&self) -> Vec<Subject> {
        let mut subjects = BTreeSet::new();
        for &system in &self.systems {
            if system != System::Go || self.go_load.is_some() {
                let current = Subject { system, program: Program::Current };
                subjects.extend([current, current.of_etcd()]);
                let baseline = Subject { system, program: Program::Baseline };
                subjects.extend(self.baseline.is_some().then_some(baseline));
            }
        }
        subjects.into_iter().collect()
    }

    /// Whether a case is measured with this subject. etcd is measured where there is something to compare.
    pub(crate) fn measures(&self, subject: Subject, work: Work) -> bool {
        if subject.program != Program::Etcd {
            return subject.system.can(work);
        }
        self.subjects().iter().any(|other| {
            other.program == Program::Current
                && other.of_etcd() == subject
                && other.system.can(work)
        })
    }

    /// The cases, in groups that share a cluster.
    pub(crate) fn groups(&self) -> Vec<Vec<Case>> {
        let works = if self.works.is_empty() { Work::value_variants() } else { &self.works };
        let cases: BTreeSet<Case> = works.iter().flat_map(|&work| self.cases(work)).collect();
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for case in cases {
            let group = match case.work {
                Work::Writes | Work::Reads if case.clients <= SHARING_CLIENTS_MAX => {
                    (Work::Writes, 0)
                }
                Work::Writes | Work::Reads => (Work::Writes, case.clients),
                Work::Idle | Work::OwnStreams | Work::SharedStreams => (Work::Idle, 0),
                Work::NewKeys | Work::MediumValues | Work::LargeValues | Work::Kubernetes => {
                    (case.work, case.clients)
                }
            };
            groups.entry(group).or_default().push(case);
        }
        groups.into_values().collect()
    }

    /// `None` for etcd.
    pub(crate) fn setup(&self, program: Program) -> anyhow::Result<Option<Setup>> {
        let beside_load = self.load.as_ref().map(|load| load.with_file_name("raft-server"));
        let server = match program {
            Program::Current => self.server.clone().or(beside_load),
            Program::Baseline => self.baseline.clone(),
            Program::Etcd => return Ok(None),
        };
        Location { server, dir: None }.setup().map(Some)
    }

    fn cases(&self, work: Work) -> impl Iterator<Item = Case> {
        let (clients, measured) = match work {
            Work::Idle => (vec![0], self.seconds),
            Work::Writes | Work::Reads | Work::NewKeys => {
                (self.clients.iter().map(|clients| clients.get()).collect(), self.seconds)
            }
            Work::MediumValues | Work::Kubernetes => (vec![64], self.large_seconds),
            Work::LargeValues => (vec![4], self.large_seconds),
            Work::OwnStreams | Work::SharedStreams if self.watchers == 0 => (vec![], self.seconds),
            Work::OwnStreams | Work::SharedStreams => (vec![self.watchers], self.seconds),
        };
        let cases = clients.into_iter().map(move |clients| Case { work, clients, measured });
        cases.filter(|case| !case.measured.is_zero())
    }
}

impl System {
    /// The value of `log_store` of a system with the native protocol.
    pub(crate) const fn log_store(self) -> Option<&'static str> {
        match self {
            Self::QuicRocksdb => Some("rocksdb"),
            Self::QuicFiles => Some("files"),
            Self::Go | Self::Grpc => None,
        }
    }

    fn can(self, work: Work) -> bool {
        match work {
            Work::Idle | Work::Kubernetes => self == Self::Go,
            Work::OwnStreams | Work::SharedStreams => self.log_store().is_none(),
            Work::Writes | Work::Reads | Work::NewKeys | Work::MediumValues | Work::LargeValues => {
                true
            }
        }
    }
}

impl Subject {
    /// What it is compared with: etcd with the same client, or with the quicker one.
    pub(crate) fn of_etcd(self) -> Self {
        let system = if self.system == System::Go { System::Go } else { System::Grpc };
        Self { system, program: Program::Etcd }
    }

    pub(crate) fn title(self) -> String {
        let program = match self.program {
            Program::Current => "raft-server",
            Program::Baseline => "the baseline",
            Program::Etcd => "etcd",
        };
        let system = match self.system {
            System::Go => "with etcd's Go client",
            System::Grpc => "over gRPC",
            System::QuicRocksdb => "over QUIC with log_store = \"rocksdb\"",
            System::QuicFiles => "over QUIC with log_store = \"files\"",
        };
        format!("{program} {system}")
    }
}

impl Work {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Writes => "writes",
            Self::Reads => "reads",
            Self::NewKeys => "new keys",
            Self::MediumValues => "16 KiB values",
            Self::LargeValues => "1 MiB values",
            Self::OwnStreams => "watch, own streams",
            Self::SharedStreams => "watch, shared streams",
            Self::Kubernetes => "as Kubernetes",
        }
    }

    pub(crate) const fn value_bytes(self) -> usize {
        match self {
            Self::MediumValues => 16 << 10,
            Self::LargeValues => 1 << 20,
            Self::Idle
            | Self::Writes
            | Self::Reads
            | Self::NewKeys
            | Self::OwnStreams
            | Self::SharedStreams
            | Self::Kubernetes => VALUE_BYTES,
        }
    }

    /// Whether each request writes a key that did not exist.
    pub(crate) const fn creates_keys(self) -> bool {
        matches!(self, Self::NewKeys | Self::MediumValues | Self::LargeValues)
    }

    /// The time before the measurement. Larger values take until the write buffers are full for the first time.
    pub(crate) const fn warm_up(self) -> Duration {
        match self {
            Self::MediumValues | Self::LargeValues => Duration::from_secs(2),
            Self::Idle | Self::Kubernetes => Duration::from_secs(1),
            Self::Writes | Self::Reads | Self::NewKeys | Self::OwnStreams | Self::SharedStreams => {
                Duration::from_millis(500)
            }
        }
    }
}

impl Case {
    pub(crate) fn connections(self) -> usize {
        let is_watch = matches!(self.work, Work::OwnStreams | Work::SharedStreams);
        if is_watch || self.clients <= SHARING_CLIENTS_MAX {
            self.clients.min(SHARED_CONNECTIONS)
        } else {
            self.clients
        }
    }
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
