//! Which requests the runs have generated: each field of each kind, in classes of values.
//!
//! A new kind or field does not compile here until it has its classes, and a run fails that counts a class which
//! is not in the table. So what the table contains is everything that clients can send, apart from pings, which
//! the client library sends by itself.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use raft_server_protocol::commands::{
    Command, Compare, DeleteRange, Expected, KeyRange, Limits, Op, Projection, Put, RangeRequest,
    Relation, Rules, SessionLimit, SessionLimitChange, Txn, TxnOp,
};
use raft_server_protocol::settings::SettingChange;
use raft_server_protocol::wire::{Consistency, MemberChange, RequestBody, SnapshotRequest};

const SIZES: &[&str] = &["empty", "small", "16 KiB", "512 KiB", "the greatest", "too large"];
const OPTIONAL: &[&str] = &["none", "some"];
const RANGES: &[&str] = &["key", "prefix", "span", "from", "all", "empty"];
const OPERATIONS: &[&str] = &["put", "delete", "range"];
/// How requests that name a revision end.
const REVISIONS: &[&str] = &["newest", "past", "compacted", "future"];

/// Every field with its classes.
const TABLE: &[(&str, &[&str])] = &[
    (
        "request",
        &[
            "command",
            "range",
            "status",
            "members",
            "transfer",
            "explain",
            "snapshot",
            "membership",
            "change membership",
            "settings",
            "change settings",
        ],
    ),
    ("session", OPTIONAL),
    ("command", &["put", "delete", "txn", "compact", "session limits"]),
    ("key", &["empty", "hot", "other", "the longest", "too long"]),
    ("value", SIZES),
    ("put: previous version", OPTIONAL),
    ("delete: range", RANGES),
    ("delete: previous versions", OPTIONAL),
    ("txn: comparisons", &["none", "some", "too many"]),
    ("txn: property", &["value", "version", "create revision", "mod revision"]),
    ("txn: relation", &["=", "!=", "<", ">"]),
    ("txn: then", OPERATIONS),
    ("txn: otherwise", OPERATIONS),
    ("txn: comparisons hold", &["no", "yes"]),
    ("compact: revision", REVISIONS),
    ("compact: nodes", &["all run", "one is down"]),
    ("session limits", &["sessions", "idle entries"]),
    ("session limits: value", OPTIONAL),
    ("range: range", RANGES),
    ("range: revision", REVISIONS),
    ("range: limit", &["none", "0", "some", "more than any range returns"]),
    ("range: projection", &["keys and values", "keys", "count"]),
    ("range: consistency", &["linearizable", "leased", "serializable", "bounded"]),
    ("range: versions of a key", &["1", "some", "more than are stepped over"]),
    ("deletion in steps", &["complete", "ended before the first step", "ended between steps"]),
    ("transfer: to", OPTIONAL),
    ("snapshot", &["compact the log", "begin", "read"]),
    (
        "change membership",
        &["add", "promote", "demote", "remove", "replace", "update", "set priority"],
    ),
    ("change membership: version", OPTIONAL),
    ("change settings: value", OPTIONAL),
    ("change settings: version", OPTIONAL),
];

/// How often each class was generated.
#[derive(Default)]
pub(super) struct Coverage(Mutex<Counts>);

/// The counts of runs, by field and class.
pub(super) type Counts = BTreeMap<String, u64>;

fn name(field: &str, class: &str) -> String {
    format!("{field}: {class}")
}

/// Adds the counts of another run.
pub(super) fn merge(total: &mut Counts, counts: &Counts) {
    for (name, count) in counts {
        *total.entry(name.clone()).or_default() += count;
    }
}

/// The classes that were never generated.
pub(super) fn missing(counts: &Counts) -> Vec<String> {
    let all =
        TABLE.iter().flat_map(|(field, classes)| classes.iter().map(|class| name(field, class)));
    all.filter(|name| !counts.contains_key(name)).collect()
}

/// The table with its counts.
pub(super) struct Table<'a>(pub(super) &'a Counts);

impl fmt::Display for Table<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (field, classes) in TABLE {
            write!(f, "{field:28}")?;
            for class in *classes {
                let count = self.0.get(&name(field, class)).copied().unwrap_or_default();
                write!(f, " {class} {count},")?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

fn optional<T>(value: Option<&T>) -> &'static str {
    OPTIONAL[usize::from(value.is_some())]
}

fn range_class(range: &KeyRange) -> &'static str {
    match range {
        KeyRange::Key(_) => "key",
        KeyRange::Prefix(prefix) if prefix.is_empty() => "all",
        KeyRange::Prefix(_) => "prefix",
        KeyRange::Span { start, end } if start >= end => "empty",
        KeyRange::Span { .. } => "span",
        KeyRange::From(_) => "from",
    }
}

fn value_class(bytes: usize) -> &'static str {
    let greatest = Limits::default().value_bytes_max;
    let is_near = |bound: usize| (bound - 1..=bound + 1).contains(&bytes);
    match bytes {
        0 => "empty",
        _ if bytes > greatest => "too large",
        _ if is_near(greatest) => "the greatest",
        _ if is_near(Rules::CURRENT.kept_output_bytes_max) => "16 KiB",
        _ if is_near(512 << 10) => "512 KiB",
        _ => "small",
    }
}

fn key_class(key: &[u8]) -> &'static str {
    let longest = Limits::default().key_bytes_max;
    match key.len() {
        0 => "empty",
        length if length > longest => "too long",
        length if length == longest => "the longest",
        _ if key.starts_with(b"key ") => "hot",
        _ => "other",
    }
}

impl Coverage {
    /// Counts a class.
    ///
    /// # Panics
    /// When it is not in the table.
    pub(super) fn add(&self, field: &str, class: &str) {
        let is_known = TABLE.iter().any(|(known, all)| *known == field && all.contains(&class));
        assert!(is_known, "the table has no class `{class}` of `{field}`");
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(name(field, class)).or_default() += 1;
    }

    pub(super) fn counts(&self) -> Counts {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Counts the classes of a request.
    pub(super) fn request(&self, body: &RequestBody) {
        let kind = match body {
            RequestBody::Command(Command { session, op }) => {
                self.add("session", optional(session.as_ref()));
                self.op(op);
                "command"
            }
            RequestBody::Range { request, consistency } => {
                self.range(request);
                self.add(
                    "range: consistency",
                    match consistency {
                        Consistency::Linearizable => "linearizable",
                        Consistency::Leased => "leased",
                        Consistency::Serializable => "serializable",
                        Consistency::Bounded { staleness_ms_max: _ } => "bounded",
                    },
                );
                "range"
            }
            RequestBody::Status => "status",
            RequestBody::Members => "members",
            RequestBody::Ping => unreachable!("the client library sends pings by itself"),
            RequestBody::Transfer { to } => {
                self.add("transfer: to", optional(to.as_ref()));
                "transfer"
            }
            RequestBody::Explain => "explain",
            RequestBody::Snapshot(request) => {
                self.add(
                    "snapshot",
                    match request {
                        SnapshotRequest::CompactLog => "compact the log",
                        SnapshotRequest::Begin => "begin",
                        SnapshotRequest::Read { id: _, offset: _ } => "read",
                    },
                );
                "snapshot"
            }
            RequestBody::Membership => "membership",
            RequestBody::ChangeMembership { change, if_version } => {
                self.add("change membership: version", optional(if_version.as_ref()));
                self.add("change membership", change_class(change));
                "change membership"
            }
            RequestBody::Settings => "settings",
            RequestBody::ChangeSettings { changes, if_version } => {
                self.add("change settings: version", optional(if_version.as_ref()));
                for SettingChange { name: _, value } in changes {
                    self.add("change settings: value", optional(value.as_ref()));
                }
                "change settings"
            }
        };
        self.add("request", kind);
    }

    fn op(&self, op: &Op) {
        let kind = match op {
            Op::Put(put) => {
                self.put(put);
                "put"
            }
            Op::DeleteRange(delete) => {
                self.delete(delete);
                "delete"
            }
            Op::Txn(txn) => {
                self.txn(txn);
                "txn"
            }
            // How it ends depends on its revision.
            Op::Compact(_) => "compact",
            Op::OpenSession => unreachable!("the client library opens sessions by itself"),
            Op::ChangeSessionLimits(changes) => {
                for SessionLimitChange { limit, value } in changes {
                    self.add("session limits: value", optional(value.as_ref()));
                    self.add(
                        "session limits",
                        match limit {
                            SessionLimit::Sessions => "sessions",
                            SessionLimit::IdleEntries => "idle entries",
                        },
                    );
                }
                "session limits"
            }
        };
        self.add("command", kind);
    }

    fn put(&self, Put { key, value, prev_kv }: &Put) {
        self.add("key", key_class(key));
        self.add("value", value_class(value.len()));
        self.add("put: previous version", OPTIONAL[usize::from(*prev_kv)]);
    }

    fn delete(&self, DeleteRange { range, prev_kv }: &DeleteRange) {
        self.add("delete: range", range_class(range));
        self.add("delete: previous versions", OPTIONAL[usize::from(*prev_kv)]);
    }

    fn txn(&self, Txn { compare, then, otherwise }: &Txn) {
        self.add(
            "txn: comparisons",
            match compare.len() {
                0 => "none",
                count if count <= Limits::default().txn_ops_max => "some",
                _ => "too many",
            },
        );
        for Compare { key: _, relation, expected } in compare {
            self.add(
                "txn: property",
                match expected {
                    Expected::Value(_) => "value",
                    Expected::Version(_) => "version",
                    Expected::CreateRevision(_) => "create revision",
                    Expected::ModRevision(_) => "mod revision",
                },
            );
            self.add(
                "txn: relation",
                match relation {
                    Relation::Equal => "=",
                    Relation::NotEqual => "!=",
                    Relation::Less => "<",
                    Relation::Greater => ">",
                },
            );
        }
        for (field, ops) in [("txn: then", then), ("txn: otherwise", otherwise)] {
            for op in ops {
                self.add(
                    field,
                    match op {
                        TxnOp::Put(_) => "put",
                        TxnOp::DeleteRange(_) => "delete",
                        TxnOp::Range(_) => "range",
                    },
                );
            }
        }
    }

    /// How the request ends depends on its revision.
    fn range(&self, RangeRequest { range, revision: _, limit, projection }: &RangeRequest) {
        self.add("range: range", range_class(range));
        self.add(
            "range: limit",
            match limit {
                None => "none",
                Some(0) => "0",
                Some(limit) if *limit > Rules::CURRENT.range.keys_max => {
                    "more than any range returns"
                }
                Some(_) => "some",
            },
        );
        self.add(
            "range: projection",
            match projection {
                Projection::KeysAndValues => "keys and values",
                Projection::KeysOnly => "keys",
                Projection::CountOnly => "count",
            },
        );
    }
}

fn change_class(change: &MemberChange) -> &'static str {
    match change {
        MemberChange::Add { node: _, peer_address: _, client_address: _, incarnation: _ } => "add",
        MemberChange::Promote { node: _ } => "promote",
        MemberChange::Demote { node: _ } => "demote",
        MemberChange::Remove { node: _ } => "remove",
        MemberChange::Replace { node: _, incarnation: _ } => "replace",
        MemberChange::Update { node: _, peer_address: _, client_address: _ } => "update",
        MemberChange::SetPriority { node: _, priority: _ } => "set priority",
    }
}
