//! Clients that append numbers and read, each with one request at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{NodeId, ReadConsistency, Term};
use raft_server_node::typed::{RequestTypes, TypedHandle};
use raft_server_node::{Consistency, NodeHandle, ProposeError};
use tokio::time::{sleep, timeout};

use super::members::Members;
use super::observed::digest_of;
use super::shared::Shared;
use super::workload::Reader;
use crate::history::{History, Operation, Seen};
use crate::trace::record::CommandOutcome;

/// How long a client waits for a response.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(5);

/// One client.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) shared: Arc<Shared>,
    pub(super) nodes: Arc<dyn Members>,
    pub(super) history: Arc<History>,
    /// Its numbers begin with this; those of other clients do not.
    pub(super) number: u64,
}

/// The types of a read beside the state machine.
struct Beside;

impl RequestTypes for Beside {
    type Command = ();
    type Output = ();
    type Query = ();
    type Answer = Vec<u8>;
}

impl Client {
    /// The numbers that this client appends, ascending.
    pub(super) fn numbers(&self) -> std::ops::RangeFrom<u64> {
        (self.number << 32) + 1..
    }

    pub(super) async fn pause(&self) {
        sleep(self.shared.millis(0..100)).await;
    }

    /// Sends requests until the faults have ended.
    pub(super) async fn run(self) {
        let mut numbers = self.numbers();
        while !self.shared.faults_ended() {
            self.pause().await;
            self.request(&mut numbers).await;
        }
    }

    /// Reads, or appends the next of these numbers.
    pub(super) async fn request(&self, numbers: &mut std::ops::RangeFrom<u64>) {
        // Mostly the leader, as a client that remembers it does.
        let leader = if self.shared.one_in(4) { None } else { self.nodes.leader() };
        let any = || NodeId(1 + self.shared.below(self.nodes.ids().len() as u64));
        let node = leader.unwrap_or_else(any);
        match self.shared.below(8) {
            0 => self.read_local(node).await,
            1 | 2 => self.read(node).await,
            _ => {
                if let Some(number) = numbers.next() {
                    self.append(node, number).await;
                }
            }
        }
    }

    /// Returns whether the number was appended.
    pub(super) async fn append(&self, node: NodeId, number: u64) -> bool {
        let Some(handle) = self.nodes.handle(node) else { return false };
        let command = self.nodes.workload().write(number);
        let term = self.choose_term(&handle, &command);
        let recorded = self.nodes.observer().on_request(node, || {
            format!("write {} of client {}", number & u64::from(u32::MAX), self.number)
        });
        let id = self.history.begin(Operation::Append(number), self.shared.elapsed());
        let pauses = self.nodes.machine(node).pauses();
        let proposed = timeout(RESPONSE_TIME_MAX, async {
            match term {
                Some(term) => Ok(handle.propose_in_term(term, command).await?.output),
                None => handle.propose(command).await,
            }
        })
        .await;
        if proposed.is_err() && self.nodes.machine(node).has_run_since(pauses) {
            let observed = format!("node {node} does not respond to write {number}");
            self.shared.violate("requests end in time, whatever the ports do", &observed);
        }
        let seen = match proposed {
            Ok(Ok(output)) => self.writes_in(&output).map_or(Seen::Unknown, Seen::Done),
            Ok(Err(
                ProposeError::Refused(_) | ProposeError::Restoring { .. } | ProposeError::Stopped,
            )) => Seen::Refused,
            Ok(Err(ProposeError::OtherTerm { .. })) => {
                self.shared.count(|count| count.fenced_writes += 1);
                Seen::Refused
            }
            Ok(Err(_)) | Err(_) => Seen::Unknown,
        };
        self.history.end(id, seen, self.shared.elapsed());
        self.nodes.observer().on_response(node, recorded, || outcome_of(seen));
        self.shared.digest((number, self.shared.elapsed()));
        self.shared.count(|count| match seen {
            Seen::Done(_) => count.writes += 1,
            Seen::Refused => count.refused_writes += 1,
            Seen::Unknown => count.unknown_writes += 1,
        });
        matches!(seen, Seen::Done(_))
    }

    /// Some writes are fenced: by the term that their node has published, or by the one before.
    fn choose_term(&self, handle: &NodeHandle, command: &Bytes) -> Option<Term> {
        if self.shared.faults_ended() || !self.shared.one_in(3) {
            return None;
        }
        let term =
            Term(handle.leadership().term.0.saturating_sub(u64::from(self.shared.one_in(16))));
        self.shared.records(|all| all.required_terms.insert(digest_of(command), term));
        Some(term)
    }

    async fn read(&self, node: NodeId) {
        let Some(handle) = self.nodes.handle(node) else { return };
        let recorded = self.nodes.observer().on_request(node, || "read".to_owned());
        let id = self.history.begin(Operation::Length, self.shared.elapsed());
        let reader = self.nodes.workload().reader(handle.identity());
        let output = if let Some(reader) = reader.filter(|_| self.shared.one_in(2)) {
            read_beside(handle, reader).await
        } else {
            let read = handle.read(self.nodes.workload().read(), Consistency::Linearizable);
            timeout(RESPONSE_TIME_MAX, read).await.ok().and_then(|read| Some(read.ok()?.output))
        };
        let length = output.and_then(|output| self.writes_in(&output));
        let seen = length.map_or(Seen::Refused, Seen::Done);
        self.history.end(id, seen, self.shared.elapsed());
        self.nodes.observer().on_response(node, recorded, || outcome_of(seen));
        self.shared.count(|count| count.reads += u64::from(length.is_some()));
    }

    fn writes_in(&self, output: &Bytes) -> Option<u64> {
        let writes = self.nodes.workload().writes_in(output);
        if writes.is_none() {
            self.shared.violate("outputs count the writes", &format!("{output:?}"));
        }
        writes
    }

    /// Waits for a state that is at most so old, without a message to the leader.
    async fn read_local(&self, node: NodeId) {
        let Some(handle) = self.nodes.handle(node) else { return };
        let staleness_max = self.shared.millis(50..1_000);
        let read = handle.read_barrier(ReadConsistency::Local { staleness_max });
        let is_done = matches!(timeout(RESPONSE_TIME_MAX, read).await, Ok(Ok(_)));
        self.shared.count(|count| count.local_reads += u64::from(is_done));
    }
}

/// The handle repeats a refused read, so a short limit keeps the client at work.
async fn read_beside(handle: NodeHandle, reader: Reader) -> Option<Bytes> {
    let handle = TypedHandle::<Beside>::new(handle).time_max(Duration::from_millis(500));
    let handle = handle.queries_beside(1, move |()| Ok(reader().into()));
    handle.read(&()).await.ok().map(Bytes::from)
}

/// The outcome of a request as traces show it.
fn outcome_of(seen: Seen) -> CommandOutcome {
    match seen {
        Seen::Done(writes) => CommandOutcome::Applied(format!("{writes} writes")),
        Seen::Refused => CommandOutcome::Refused("no effect".to_owned()),
        Seen::Unknown => CommandOutcome::Unknown,
    }
}
