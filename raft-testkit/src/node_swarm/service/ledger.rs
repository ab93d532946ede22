//! What the replicas, the clients and the tasks of a run have done and seen.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::StateDigest;
use raft_core::{LogId, LogIndex, NodeId, Term};
use raft_server_node::typed::Context;
use tokio::time::Instant;

use super::types::{Encoded, Outcome, Request, Types};

/// How many different queries are asked where a state is examined.
const PROBES_MAX: usize = 8;

/// How long a run of a machine with a context goes on after the last call. A member sends its waiters away within 2 seconds.
pub(super) const QUIET_TIME: Duration = Duration::from_secs(4);

/// No two are equal, although much happens in one millisecond of virtual time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Moment {
    number: u64,
    pub(super) time: Duration,
}

#[derive(Clone, Default)]
pub(super) struct SharedLedger(Arc<Mutex<Ledger>>);

#[derive(Default)]
pub(super) struct Ledger {
    /// The time zero of the plan.
    pub(super) begun: Option<Instant>,
    moments: u64,
    /// The entries that have reached a state machine.
    pub(super) log: BTreeMap<LogIndex, Entry>,
    pub(super) observations: Vec<Observation>,
    pub(super) calls: Vec<Call>,
    pub(super) proposals: Vec<Proposal>,
    /// Faults, in words.
    pub(super) notes: Vec<(Moment, String)>,
    /// How long the next node whose task proposes is paused.
    pub(super) task_pause: Option<Duration>,
    /// The highest rate of a clock in percent, and how far the clocks may have got ahead of each other beside that.
    pub(super) clock_gain: (u32, Duration),
    /// Describes the first entry for which two replicas had different contexts.
    pub(super) other_context: Option<String>,
    /// The last answer that the follower of each query has got.
    pub(super) followed: BTreeMap<Bytes, Bytes>,
    /// Since when the cluster has had no faults and no clients, if the run has then waited for timers and followers.
    pub(super) quiet: Option<Moment>,
}

/// An entry, as the first replica has executed it.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) id: LogId,
    /// `None` for timers, and for the switch to the next version.
    pub(super) command: Option<Bytes>,
    /// `None` for that switch, and in a version without a context.
    pub(super) context: Option<Context>,
    pub(super) output: Option<Bytes>,
    pub(super) at: Moment,
}

/// What an [`Entry`] asks of a state machine.
#[derive(Clone, Copy)]
pub(super) struct Work<'a> {
    pub(super) id: LogId,
    pub(super) command: Option<&'a Bytes>,
    pub(super) context: Option<&'a Context>,
}

/// Something that the state machine of a node did when it had reached an index.
pub(super) struct Observation {
    pub(super) node: NodeId,
    pub(super) index: LogIndex,
    pub(super) at: Moment,
    pub(super) seen: Seen,
}

#[derive(Clone, PartialEq)]
pub(super) enum Seen {
    Opened,
    Restored,
    Result(Encoded, Outcome),
    Digest(StateDigest),
}

/// One request of a client, with all its attempts.
pub(super) struct Call {
    pub(super) node: NodeId,
    pub(super) request: Encoded,
    pub(super) begun: Moment,
    pub(super) ended: Moment,
    pub(super) outcome: Outcome,
    /// Whether it is a step of the plan. The others prepare the state, or read it at the end.
    pub(super) is_planned: bool,
}

/// A command that the user's code has passed to a node.
pub(super) struct Proposal {
    pub(super) by: Proposer,
    pub(super) command: Bytes,
    pub(super) at: Moment,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Proposer {
    /// The call with this number.
    Client(usize),
    Task(NodeId),
    /// With the term that the node believed to lead.
    LeaderTask(NodeId, Option<Term>),
}

impl Moment {
    pub(super) const NEVER: Self = Self { number: u64::MAX, time: Duration::MAX };
}

impl SharedLedger {
    pub(super) fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ledger {
    pub(super) fn now(&mut self) -> Moment {
        self.moments += 1;
        Moment { number: self.moments, time: self.begun.map(|it| it.elapsed()).unwrap_or_default() }
    }

    pub(super) fn note(&mut self, text: String) {
        let now = self.now();
        self.notes.push((now, text));
    }

    /// Some of the clients' queries, each once.
    pub(super) fn probes(&self) -> Vec<Bytes> {
        probes(self.calls.iter().map(|call| &call.request))
    }
}

impl Entry {
    pub(super) fn show(&self, types: &Types) -> String {
        match (&self.command, &self.context) {
            (Some(command), _) => types.command.show(command),
            (None, Some(_)) => "`on_timers`".to_owned(),
            (None, None) => "the upgrade".to_owned(),
        }
    }

    /// Whether it is a switch to the next version that the plan has made, after the setup.
    pub(super) const fn is_planned_switch(&self) -> bool {
        self.command.is_none() && self.context.is_none() && !self.at.time.is_zero()
    }

    pub(super) const fn work(&self) -> Work<'_> {
        Work { id: self.id, command: self.command.as_ref(), context: self.context.as_ref() }
    }
}

impl Work<'_> {
    /// Its context after that of an earlier entry. The time does not fall when entries are tried in another order.
    pub(super) fn context_after(&self, earlier: Option<&Context>) -> Context {
        let latest = earlier.into_iter().chain(self.context).max_by_key(|it| it.time());
        let context = Context::new(self.id, latest.map(Context::time).unwrap_or_default());
        let date = self.context.or(earlier).map_or_else(|| context.date(), Context::date);
        context.with_date(date).with_caller(self.context.and_then(Context::caller))
    }
}

impl Call {
    pub(super) const fn command(&self) -> Option<&Bytes> {
        match &self.request {
            Request::Command(command) => Some(command),
            Request::Query(_) => None,
        }
    }
}

pub(super) fn probes<'a>(requests: impl Iterator<Item = &'a Encoded>) -> Vec<Bytes> {
    let mut queries = Vec::new();
    for request in requests {
        if let Request::Query(query) = request
            && queries.len() < PROBES_MAX
            && !queries.contains(query)
        {
            queries.push(query.clone());
        }
    }
    queries
}
