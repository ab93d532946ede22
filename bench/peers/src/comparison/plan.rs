//! What is measured: the command line, the servers with their clients, and the cases.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::path::PathBuf;
use std::time::Duration;

use bench_kit::{Location, Setup};
use clap::{Parser, ValueEnum};
use peers_bench::cluster::Environment;

use crate::case::{Case, Condition, Work};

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
    /// What the servers run under; all but `plain` need the system `go` [default: all, or `plain` with --works]
    #[arg(long, value_delimiter = ',')]
    conditions: Vec<Condition>,
    /// Connect all clients to the leader, and not to all members
    #[arg(long)]
    pub(crate) at_leader: bool,
    /// Start raft-server with `serve`, and not with etcd's flags; leaves out the cases with TLS or delays
    #[arg(long)]
    pub(crate) serve: bool,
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
    /// Measured time of the larger values, of Kubernetes and of the small store, in seconds; 0 for none
    #[arg(long, default_value = "4", value_parser = seconds)]
    large_seconds: Duration,
    /// Measured time of the overwrites of larger values, in seconds [default: 1.5 times --large-seconds]
    #[arg(long, value_parser = seconds)]
    overwrite_seconds: Option<Duration>,
    /// Measured time of each case under another condition than `plain`, in seconds [default: 0.75 times --seconds]
    #[arg(long, value_parser = seconds)]
    condition_seconds: Option<Duration>,
    /// Time after which the memory of the small store is read again, in seconds
    #[arg(long, default_value = "5", value_parser = seconds)]
    pub(crate) idle_seconds: Duration,
    /// File for the figures, as JSON. The plot is written beside it, as SVG
    #[arg(long)]
    pub(crate) json: PathBuf,
}

/// A port and its client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum System {
    /// The etcd port, with etcd's Go client
    Go,
    /// The same with the log in RocksDB
    GoRocksdb,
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

impl Args {
    /// Each system with each of its programs.
    pub(crate) fn subjects(&self) -> Vec<Subject> {
        let mut subjects = BTreeSet::new();
        for &system in &self.systems {
            if !system.is_go() || self.go_load.is_some() {
                let current = Subject { system, program: Program::Current };
                subjects.extend([current, current.of_etcd()]);
                let baseline = Subject { system, program: Program::Baseline };
                subjects.extend(self.baseline.is_some().then_some(baseline));
            }
        }
        subjects.into_iter().collect()
    }

    /// Whether a case is measured with this subject. etcd is measured where there is something to compare.
    pub(crate) fn measures(&self, subject: Subject, case: Case) -> bool {
        if subject.program != Program::Etcd {
            return subject.system.can(case);
        }
        self.subjects().iter().any(|other| {
            other.program == Program::Current
                && other.of_etcd() == subject
                && other.system.can(case)
        })
    }

    /// The cases, in groups that share a cluster.
    pub(crate) fn groups(&self) -> Vec<Vec<Case>> {
        let conditions = match (&self.conditions[..], &self.works[..]) {
            ([], []) => Condition::value_variants(),
            ([], _) => &[Condition::Plain],
            (chosen, _) => chosen,
        };
        let mut cases = BTreeSet::new();
        for &condition in conditions {
            let works = match (&self.works[..], condition) {
                ([], Condition::Plain) => Work::value_variants(),
                ([], _) => &[Work::Writes, Work::Reads, Work::Kubernetes],
                (chosen, _) => chosen,
            };
            cases.extend(works.iter().flat_map(|&work| self.cases(condition, work)));
        }
        cases.retain(|case| !self.serve || case.environment() == Environment::default());
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for case in cases {
            groups.entry(case.group()).or_default().push(case);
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

    fn cases(&self, condition: Condition, work: Work) -> impl Iterator<Item = Case> {
        let overwrites = self.overwrite_seconds.unwrap_or(self.large_seconds * 3 / 2);
        let (clients, mut measured) = match work {
            Work::Idle => (vec![0], self.seconds),
            Work::Writes | Work::Reads | Work::NewKeys => {
                (self.clients.iter().map(|clients| clients.get()).collect(), self.seconds)
            }
            Work::MediumValues | Work::Kubernetes => (vec![64], self.large_seconds),
            Work::LargeValues => (vec![4], self.large_seconds),
            Work::OwnStreams | Work::SharedStreams if self.watchers == 0 => (vec![], self.seconds),
            Work::OwnStreams | Work::SharedStreams => (vec![self.watchers], self.seconds),
            Work::FollowerEvent | Work::Mutex => (vec![1], self.seconds),
            Work::BelowHalfMib | Work::AboveHalfMib => (vec![1], self.large_seconds / 2),
            Work::SmallStore => (vec![50], self.large_seconds),
            Work::MediumOverwrites => (vec![64], overwrites),
            Work::LargeOverwrites => (vec![4], overwrites),
        };
        if condition != Condition::Plain && !measured.is_zero() {
            measured = self.condition_seconds.unwrap_or(self.seconds * 3 / 4);
        }
        let cases =
            clients.into_iter().map(move |clients| Case { condition, work, clients, measured });
        cases.filter(|case| !case.measured.is_zero())
    }
}

impl System {
    /// The value of `log_store` of a system with the native protocol.
    pub(crate) const fn log_store(self) -> Option<&'static str> {
        match self {
            Self::QuicRocksdb => Some("rocksdb"),
            Self::QuicFiles => Some("files"),
            Self::Go | Self::GoRocksdb | Self::Grpc => None,
        }
    }

    pub(crate) const fn is_go(self) -> bool {
        matches!(self, Self::Go | Self::GoRocksdb)
    }

    fn can(self, case: Case) -> bool {
        let has_client = match case.work.shape().go_work {
            "put" | "get" => true,
            "watch" | "shared-watch" => self == Self::Grpc,
            _ => false,
        };
        self.is_go() || (has_client && case.environment() == Environment::default())
    }
}

impl Subject {
    /// What it is compared with: etcd with the same client, or with the quicker one.
    pub(crate) fn of_etcd(self) -> Self {
        let system = if self.system.is_go() { System::Go } else { System::Grpc };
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
            System::GoRocksdb => "with etcd's Go client and the log in RocksDB",
            System::Grpc => "over gRPC",
            System::QuicRocksdb => "over QUIC with log_store = \"rocksdb\"",
            System::QuicFiles => "over QUIC with log_store = \"files\"",
        };
        format!("{program} {system}")
    }
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
