//! Calls of every kind, each with random fields.

use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_server_client::{Client, Error};
use raft_server_protocol::commands::{DeleteRange, KeyRange, Op, RangeRequest, StoreRefusal};
use raft_server_protocol::wire::{Consistency, RequestBody, SnapshotRequest};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::callers::Caller;
use super::effects::Observation;
use super::nodes::{NODES, client_address};
use super::requests::{self, MANY, many};

/// More than a call takes, in milliseconds.
const CALL_MILLIS: u64 = 30_000;
/// About what a deletion in steps takes, in milliseconds.
const DELETION_MILLIS: u64 = 300;

/// The class of the revision of a request by how the request ended; `None` if that shows nothing.
fn revision_class<T>(result: &Result<T, Error>, is_newest: bool) -> Option<&'static str> {
    match result {
        Ok(_) if is_newest => Some("newest"),
        Ok(_) => Some("past"),
        Err(Error::Refused(StoreRefusal::Compacted { .. })) => Some("compacted"),
        Err(Error::Refused(StoreRefusal::FutureRevision { .. })) => Some("future"),
        Err(_) => None,
    }
}

impl Caller {
    /// Makes calls of all kinds until the faults have ended.
    pub(super) async fn run_any(mut self) {
        while !self.run.shared.faults_ended() {
            self.pause().await;
            if self.prng.one_in(3) {
                self.administrate().await;
            } else {
                self.call_any().await;
            }
        }
    }

    /// Makes a call of a random kind. Errors are part of the run.
    pub(super) async fn call_any(&mut self) {
        match self.prng.below(20) {
            0..6 => self.range().await,
            6..8 => self.delete().await,
            8..11 => self.txn().await,
            11..13 => self.compact().await,
            13..15 => self.write_many().await,
            15 => self.delete_many().await,
            _ => self.administrate().await,
        }
    }

    async fn range(&mut self) {
        let request = requests::range(&mut self.prng, self.newest);
        let consistency = requests::consistency(&mut self.prng);
        let body = RequestBody::Range { request: request.clone(), consistency };
        self.run.coverage.request(&body);
        let client = self.client.clone();
        let call = client.range(request.clone(), consistency);
        // Only these reads are of the newest state.
        let result = match consistency {
            Consistency::Linearizable | Consistency::Leased => {
                self.at_revision(call, |read| read.revision).await
            }
            Consistency::Serializable | Consistency::Bounded { .. } => call.await,
        };
        if let Some(class) = revision_class(&result, request.revision.is_none()) {
            self.run.coverage.add("range: revision", class);
        }
        if let Ok(read) = result {
            let revision = request.revision.or(Some(read.revision));
            let request = RangeRequest { revision, ..request };
            self.run.observations.add(Observation::Range { request, result: read.value });
        }
    }

    async fn delete(&mut self) {
        let delete = requests::delete(&mut self.prng);
        self.count_command(&Op::DeleteRange(delete.clone()));
        let client = self.client.clone();
        let _ = self.at_revision(client.delete(delete), |deleted| deleted.revision).await;
    }

    async fn txn(&mut self) {
        let txn = requests::txn(&mut self.prng, self.newest);
        self.count_command(&Op::Txn(txn.clone()));
        let client = self.client.clone();
        if let Ok(done) = self.at_revision(client.txn(txn), |done| done.revision).await {
            let held = if done.value.succeeded { "yes" } else { "no" };
            self.run.coverage.add("txn: comparisons hold", held);
        }
    }

    async fn compact(&mut self) {
        let revision = requests::revision(&mut self.prng, self.newest);
        self.count_command(&Op::Compact(revision));
        let (all_run, is_newest) = (self.run.nodes.all_run(), revision == self.newest);
        let client = self.client.clone();
        let compacted = self.at_revision(client.compact(revision), |newest| *newest).await;
        if let Some(class) = revision_class(&compacted, is_newest) {
            self.run.coverage.add("compact: revision", class);
        }
        if compacted.is_ok() {
            let nodes = if all_run { "all run" } else { "one is down" };
            self.run.coverage.add("compact: nodes", nodes);
        }
    }

    async fn write_many(&mut self) {
        for txn in many() {
            let client = self.client.clone();
            let _ = self.at_revision(client.txn(txn), |done| done.revision).await;
        }
    }

    /// The process of a client may end at any time, also between two steps.
    async fn delete_many(&mut self) {
        let ends_after_a_step = self.prng.one_in(2);
        let mut time = self.prng.below(DELETION_MILLIS);
        if ends_after_a_step {
            self.write_many().await;
            time = CALL_MILLIS;
        }
        let delete = DeleteRange { range: KeyRange::Prefix(MANY.into()), prev_kv: false };
        let (mut steps, step) = (0, Notify::new());
        let deletion = self.client.delete_in_steps(delete, |_| {
            steps += 1;
            if ends_after_a_step {
                step.notify_one();
            }
        });
        let is_complete = tokio::select! {
            biased;
            ended = timeout(Duration::from_millis(time), deletion) => matches!(ended, Ok(Ok(()))),
            () = step.notified() => false,
        };
        let class = match (is_complete, steps) {
            (true, _) => "complete",
            (false, 0) => "ended before the first step",
            (false, _) => "ended between steps",
        };
        self.run.coverage.add("deletion in steps", class);
    }

    /// Requests of operators. None of them changes which nodes are members.
    async fn administrate(&mut self) {
        let (client, coverage) = (self.client.clone(), &self.run.coverage);
        let prng = &mut self.prng;
        let node = NodeId(1 + prng.below(NODES));
        let endpoint = client_address(node).to_string();
        let count = |body| coverage.request(&body);
        let kind = prng.below(16);
        match kind {
            0 => {
                count(RequestBody::Status);
                let _ = client.status_of(&endpoint).await;
            }
            1 => {
                count(RequestBody::Members);
                let _ = client.members().await;
            }
            2 | 3 => {
                let to = (kind == 2).then_some(node);
                count(RequestBody::Transfer { to });
                let _ = client.transfer(to).await;
            }
            4 => {
                count(RequestBody::Explain);
                let _ = client.explain(&endpoint).await;
            }
            5 => {
                count(RequestBody::Snapshot(SnapshotRequest::CompactLog));
                let _ = client.compact_log(&endpoint).await;
            }
            6 => {
                count(RequestBody::Snapshot(SnapshotRequest::Begin));
                count(RequestBody::Snapshot(SnapshotRequest::Read { id: 0, offset: 0 }));
                let _ = save(&client, &endpoint).await;
            }
            7 => {
                count(RequestBody::Membership);
                let _ = client.membership().await;
            }
            8..12 => {
                let (change, if_version) = requests::refused_change(prng);
                count(RequestBody::ChangeMembership { change: change.clone(), if_version });
                let _ = client.change_membership(change, if_version).await;
            }
            12 => {
                count(RequestBody::Settings);
                let _ = client.settings().await;
            }
            13..15 => {
                let changes = requests::setting(prng);
                let if_version = prng.one_in(2).then_some(LogIndex(1));
                count(RequestBody::ChangeSettings { changes: changes.clone(), if_version });
                let _ = client.change_settings(changes, if_version).await;
            }
            _ => {
                let changes = requests::session_limits(prng);
                self.count_command(&Op::ChangeSessionLimits(changes.clone()));
                let _ = client.change_session_limits(changes).await;
            }
        }
    }
}

/// Reads the state of a node to its end.
async fn save(client: &Client, endpoint: &str) -> Result<(), Error> {
    let mut snapshot = client.save_snapshot(endpoint).await?;
    while snapshot.next().await?.is_some() {}
    Ok(())
}
