//! The rows of the comparison: what the clients do, and under which condition.

use std::time::Duration;

use clap::ValueEnum;
use peers_bench::client::VALUE_BYTES;
use peers_bench::cluster::Environment;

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
    /// From the acknowledgement of a put to its event at a follower, in a quiet cluster; with `go`, as are the next ones
    FollowerEvent,
    /// Overwrites and compactions of 0.8 MB, by 50 clients, and then idle time
    SmallStore,
    /// Overwrites and compactions of 128 MiB in values of 16 KiB, by 64 clients
    MediumOverwrites,
    /// The same in values of 1 MiB, by 4 clients
    LargeOverwrites,
    /// Puts of 500 KiB with syncs of 50 ms, by one client
    #[value(name = "500-kib")]
    BelowHalfMib,
    /// The same with 520 KiB
    #[value(name = "520-kib")]
    AboveHalfMib,
    /// A mutex whose prefix has 200,000 deleted keys
    Mutex,
}

/// What both servers run under.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum Condition {
    /// The machine as it is
    Plain,
    /// Mutual TLS for clients and peers
    Tls,
    /// Each sync takes 10 ms more
    SlowDisk,
    /// A round trip between nodes takes 20 ms more
    Distant,
}

/// The constants of a work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) name: &'static str,
    /// Its name in the load generator.
    pub(crate) go_work: &'static str,
    pub(crate) value_bytes: usize,
    /// The keys that are written before the measurement.
    pub(crate) keys: usize,
    /// The time before the measurement. Larger values take until the write buffers are full for the first time.
    pub(crate) warm_up: Duration,
}

/// One kind of load.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Case {
    pub(crate) condition: Condition,
    pub(crate) work: Work,
    pub(crate) clients: usize,
    pub(crate) measured: Duration,
}

/// The keys of writes and reads. They are written before the measurement.
pub(crate) const KEYS: usize = 10_000;
/// Up to so many clients share so many connections.
const SHARING_CLIENTS_MAX: usize = 256;
const SHARED_CONNECTIONS: usize = 16;

impl Work {
    pub(crate) const fn shape(self) -> Shape {
        let (name, go_work, value_bytes, keys, warm_up_ms) = match self {
            Self::Idle => ("idle", "", 0, 0, 1_000),
            Self::Writes => ("writes", "put", VALUE_BYTES, KEYS, 500),
            Self::Reads => ("reads", "get", VALUE_BYTES, KEYS, 500),
            Self::NewKeys => ("new keys", "put", VALUE_BYTES, 0, 500),
            Self::MediumValues => ("16 KiB values", "put", 16 << 10, 0, 2_000),
            Self::LargeValues => ("1 MiB values", "put", 1 << 20, 0, 2_000),
            Self::OwnStreams => ("watch, own streams", "watch", VALUE_BYTES, 0, 500),
            Self::SharedStreams => ("watch, shared streams", "shared-watch", VALUE_BYTES, 0, 500),
            Self::Kubernetes => ("as Kubernetes", "kubernetes", VALUE_BYTES, 0, 1_000),
            Self::FollowerEvent => ("event at a follower", "event-delay", VALUE_BYTES, 0, 200),
            Self::SmallStore => ("0.8 MB of live data", "overwrite", 4 << 10, 200, 500),
            Self::MediumOverwrites => ("16 KiB overwrites", "overwrite", 16 << 10, 8_192, 3_000),
            Self::LargeOverwrites => ("1 MiB overwrites", "overwrite", 1 << 20, 128, 3_000),
            Self::BelowHalfMib => ("500 KiB, syncs of 50 ms", "put", 500 << 10, 0, 200),
            Self::AboveHalfMib => ("520 KiB, syncs of 50 ms", "put", 520 << 10, 0, 200),
            Self::Mutex => ("mutex, deleted keys", "mutex", VALUE_BYTES, 200_000, 500),
        };
        Shape { name, go_work, value_bytes, keys, warm_up: Duration::from_millis(warm_up_ms) }
    }

    /// Whether each request writes a key that did not exist.
    pub(crate) fn creates_keys(self) -> bool {
        matches!(self.shape(), Shape { go_work: "put", keys: 0, .. })
    }

    /// Whether the requests a second depend on the server.
    pub(crate) const fn has_rate(self) -> bool {
        !matches!(self, Self::Idle | Self::FollowerEvent)
    }
}

impl Case {
    pub(crate) fn name(self) -> String {
        let condition = match self.condition {
            Condition::Plain => "",
            Condition::Tls => ", TLS",
            Condition::SlowDisk => ", slow disk",
            Condition::Distant => ", 20 ms apart",
        };
        format!("{}{condition}", self.work.shape().name)
    }

    pub(crate) fn environment(self) -> Environment {
        let mut environment = Environment::default();
        match self.condition {
            Condition::Plain => {}
            Condition::Tls => environment.has_tls = true,
            Condition::SlowDisk => environment.sync_delay = Duration::from_millis(10),
            Condition::Distant => environment.round_trip = Duration::from_millis(20),
        }
        if matches!(self.work, Work::BelowHalfMib | Work::AboveHalfMib) {
            environment.sync_delay = Duration::from_millis(50);
        }
        environment
    }

    /// Cases with the same value share a cluster.
    pub(crate) fn group(self) -> (Condition, Work, usize) {
        let (work, clients) = match (self.work, self.clients) {
            (Work::Writes | Work::Reads, ..=SHARING_CLIENTS_MAX) => (Work::Writes, 0),
            (Work::Kubernetes, _) if self.condition != Condition::Plain => (Work::Writes, 0),
            (Work::Reads, clients) => (Work::Writes, clients),
            (Work::OwnStreams | Work::SharedStreams, _) => (Work::Idle, 0),
            own => own,
        };
        (self.condition, work, clients)
    }

    pub(crate) fn connections(self) -> usize {
        let is_watch = matches!(self.work, Work::OwnStreams | Work::SharedStreams);
        if is_watch || self.clients <= SHARING_CLIENTS_MAX {
            self.clients.min(SHARED_CONNECTIONS)
        } else {
            self.clients
        }
    }
}
