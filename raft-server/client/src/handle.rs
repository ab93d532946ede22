//! The client as programs use it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId};
use raft_server_protocol::commands::{
    Command, DeleteRange, Deleted, KeyRange, KeyValue, Op, Outcome, Output, Put, QueryResult,
    QueryResultBody, RangeRequest, RangeResult, Revision, Txn, TxnOp, TxnOpResult, TxnResult,
};
use raft_server_protocol::wire::{
    Call, Consistency, ExplanationReport, MemberChange, MemberReport, MembershipReport,
    QUORUM_AT_RISK, Reply, RequestBody, ResponseBody, StatusReport,
};

use crate::call::Caller;
use crate::config::{ClientConfig, Retry};
use crate::error::Error;
use crate::exchange::other_reply;
use crate::nodes::Target;
use crate::outputs::{mismatch, output, unexpected};
use crate::pages::{Applied, RESTARTS_MAX, append, may_restart, next_page};
use crate::progress::RetrySafety;
use crate::snapshots::SnapshotDownload;
use crate::{session, snapshots};

/// A client of one cluster. Clones share connections and sessions; a clone is cheap.
///
/// A write whose future is dropped may still be applied, as after [`Error::Unknown`].
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) caller: Arc<Caller>,
}

/// A result, and the revision of the store that it belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Revisioned<T> {
    /// The revision of the store after a write, or of the state that a read returned.
    pub revision: Revision,
    /// The result.
    pub value: T,
}

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Read<T> {
    /// The revision of the state that was read.
    pub revision: Revision,
    /// What was read.
    pub value: T,
    /// How old the state was at most when the read arrived at the node; zero if the read was
    /// linearizable. `None` if it permitted any age.
    pub staleness: Option<Duration>,
}

impl Client {
    /// Creates a client. Connections are established when they are first needed: a cluster that is
    /// unreachable is not an error here. The calls need a Tokio runtime with timers.
    ///
    /// # Errors
    /// When the configuration is invalid.
    pub fn new(config: ClientConfig) -> Result<Self, Error> {
        Ok(Self { caller: Arc::new(Caller::new(config)?) })
    }

    /// Creates a client and waits for the first response of a node.
    ///
    /// # Errors
    /// As [`Client::new`], and when no node responds in time.
    pub async fn connect(config: ClientConfig) -> Result<Self, Error> {
        let client = Self::new(config)?;
        client.members().await?;
        Ok(client)
    }

    /// Closes the connections of this client and of its clones: call it before the process ends. Nodes then
    /// free what they keep for them at once, and not after 10 seconds. Returns as soon as the closes are
    /// sent, without waiting for a response.
    ///
    /// Requests in flight lose their responses, and later ones fail.
    pub async fn close(&self) {
        self.caller.close().await;
    }

    /// Sets a key. Returns its previous version if `prev_kv` requests it.
    ///
    /// # Errors
    /// See [`Error`] for what each variant states about the outcome.
    pub async fn put(&self, put: Put) -> Result<Revisioned<Option<KeyValue>>, Error> {
        let output = self.command(Op::Put(put)).await?;
        let Output { revision, outcome: Outcome::Put { prev_kv } } = output else {
            return Err(mismatch(output.outcome));
        };
        Ok(Revisioned { revision, value: prev_kv })
    }

    /// Deletes one key or many.
    ///
    /// # Errors
    /// See [`Error`] for what each variant states about the outcome.
    pub async fn delete(&self, delete: DeleteRange) -> Result<Revisioned<Deleted>, Error> {
        let output = self.command(Op::DeleteRange(delete)).await?;
        let Output { revision, outcome: Outcome::DeleteRange(deleted) } = output else {
            return Err(mismatch(output.outcome));
        };
        Ok(Revisioned { revision, value: deleted })
    }

    /// Compares, then applies one of two lists of operations. A range without a limit has all its keys, as the
    /// operation has seen them.
    ///
    /// # Errors
    /// See [`Error`] for what each variant states about the outcome. Comparisons that do not hold
    /// are not an error. [`Error::OutputNotKept`] if a transaction has written, and the rest of such a range cannot be
    /// read: for example because the transaction changes those keys both before and after it reads them.
    pub async fn txn(&self, txn: Txn) -> Result<Revisioned<TxnResult>, Error> {
        let is_unlimited = |op: &TxnOp| matches!(op, TxnOp::Range(it) if it.limit.is_none());
        let kept = txn.then.iter().chain(&txn.otherwise).any(is_unlimited).then(|| txn.clone());
        let output = self.command(Op::Txn(txn)).await?;
        let Output { revision, outcome: Outcome::Txn(mut result) } = output else {
            return Err(mismatch(output.outcome));
        };
        if let Some(txn) = kept {
            let operations = if result.succeeded { txn.then } else { txn.otherwise };
            self.complete_ranges(&operations, &mut result.results, revision).await?;
        }
        Ok(Revisioned { revision, value: result })
    }

    /// Reads the pages that the output of a transaction lacks.
    async fn complete_ranges(
        &self,
        operations: &[TxnOp],
        results: &mut [TxnOpResult],
        revision: Revision,
    ) -> Result<(), Error> {
        for (place, operation) in operations.iter().enumerate() {
            let (TxnOp::Range(request), Some(TxnOpResult::Range(first))) =
                (operation, results.get(place))
            else {
                continue;
            };
            let Some(rest) = next_page(request, revision, first) else { continue };
            let applied = Applied { operations, results, revision };
            let seen = request.revision.or_else(|| applied.revision_seen(place, &rest.range));
            let rest = RangeRequest { revision: Some(seen.ok_or(Error::OutputNotKept)?), ..rest };
            // Any other error would state that the transaction was not applied.
            let has_written = applied.has_written();
            let failed = |error| if has_written { Error::OutputNotKept } else { error };
            // It would enlarge the future of every transaction.
            let rest =
                Box::pin(self.range(rest, Consistency::Linearizable)).await.map_err(failed)?;
            if let TxnOpResult::Range(first) = &mut results[place] {
                append(first, rest.value).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Removes the versions that were superseded at this revision or before. Returns the revision
    /// of the store.
    ///
    /// # Errors
    /// See [`Error`] for what each variant states about the outcome.
    pub async fn compact(&self, revision: Revision) -> Result<Revision, Error> {
        let output = self.command(Op::Compact(revision)).await?;
        let Output { revision, outcome: Outcome::Compact } = output else {
            return Err(mismatch(output.outcome));
        };
        Ok(revision)
    }

    /// Reads one key; `None` if it does not exist. Linearizable.
    ///
    /// # Errors
    /// When no node responds in time, or the request is refused.
    pub async fn get(&self, key: Bytes) -> Result<Revisioned<Option<KeyValue>>, Error> {
        let request = RangeRequest::new(KeyRange::Key(key));
        let Read { revision, mut value, .. } =
            self.range(request, Consistency::Linearizable).await?;
        Ok(Revisioned { revision, value: value.kvs.pop() })
    }

    /// Reads a range of keys. Without a limit it returns all of them at one revision, with as many requests as that
    /// takes, each within the timeout. With a limit it returns one page, and [`RangeResult::more`] says whether keys remain.
    ///
    /// # Errors
    /// When no node responds in time, or the request is refused. A read that permits a bounded age
    /// is tried at one node after another until one knows that its state is recent enough. A read of the newest state
    /// begins again, a few times, if its revision is compacted between two pages.
    pub async fn range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<Read<RangeResult>, Error> {
        let mut restarts = 0;
        loop {
            match self.read_pages(&request, consistency).await {
                Err(error) if may_restart(&request, &error) && restarts < RESTARTS_MAX => {
                    restarts += 1;
                }
                ended => return ended,
            }
        }
    }

    async fn read_pages(
        &self,
        request: &RangeRequest,
        consistency: Consistency,
    ) -> Result<Read<RangeResult>, Error> {
        let page = |request| self.read_range(request, consistency, RetrySafety::Idempotent);
        let mut read = page(request.clone()).await?;
        while let Some(next) = next_page(request, read.revision, &read.value) {
            append(&mut read.value, page(next).await?.value)?;
        }
        Ok(read)
    }

    /// Reads one page, and fails as [`Error::Busy`] at once.
    pub(crate) async fn range_turn(
        &self,
        request: RangeRequest,
        consistency: Consistency,
    ) -> Result<Read<RangeResult>, Error> {
        self.read_range(request, consistency, RetrySafety::InTurns).await
    }

    async fn read_range(
        &self,
        request: RangeRequest,
        consistency: Consistency,
        safety: RetrySafety,
    ) -> Result<Read<RangeResult>, Error> {
        let body = RequestBody::Range { request, consistency };
        let target = Target::of_read(consistency);
        let (response, _) = self.caller.call(target, body, safety, self.caller.deadline()).await?;
        let ResponseBody::Range { result, staleness_ms } = response else {
            return Err(unexpected(&response));
        };
        let QueryResult { revision, body } = result;
        let staleness = staleness_ms.map(Duration::from_millis);
        match body {
            QueryResultBody::Range(value) => Ok(Read { revision, value, staleness }),
            QueryResultBody::Refused(refusal) => Err(Error::Refused(refusal)),
            QueryResultBody::Hash(_) => {
                Err(Error::Protocol("the response to a range is a hash".to_owned()))
            }
        }
    }

    /// The status of the node at one of the endpoints.
    ///
    /// # Errors
    /// When it does not respond in time.
    pub async fn status_of(&self, endpoint: &str) -> Result<StatusReport, Error> {
        let response = self.caller.call_at(endpoint, RequestBody::Status).await?;
        let ResponseBody::Status(report) = response else { return Err(unexpected(&response)) };
        Ok(*report)
    }

    /// When the certificate expires that the node at an endpoint has presented; `None` while there is no
    /// connection to it. A connection keeps the certificate with which it was opened.
    #[must_use]
    pub fn certificate_expiry_of(&self, endpoint: &str) -> Option<std::time::SystemTime> {
        let nodes = self.caller.nodes();
        let connection = nodes.established(nodes.index_of(endpoint))?;
        raft_transport_quic::tls::peer_not_after(connection.quic())
    }

    /// Whether the node at an endpoint is reached over TCP now, because UDP does not get through; `None` while there
    /// is no connection to it.
    #[must_use]
    pub fn is_over_tcp(&self, endpoint: &str) -> Option<bool> {
        self.caller.nodes().is_over_tcp(endpoint)
    }

    /// What the node at one of the endpoints waits for, and why.
    ///
    /// # Errors
    /// When it does not respond in time.
    pub async fn explain(&self, endpoint: &str) -> Result<ExplanationReport, Error> {
        let response = self.caller.call_at(endpoint, RequestBody::Explain).await?;
        let ResponseBody::Explanation(report) = response else { return Err(unexpected(&response)) };
        Ok(*report)
    }

    /// The members of the cluster, from any node that responds.
    ///
    /// # Errors
    /// When no node responds in time.
    pub async fn members(&self) -> Result<Vec<MemberReport>, Error> {
        let response = self.caller.call_any(RequestBody::Members).await?;
        let ResponseBody::Members(members) = response else { return Err(unexpected(&response)) };
        Ok(members)
    }

    /// Transfers the leadership to a voter, or to one that the leader chooses, and returns the new
    /// leader. Writes wait or are redirected meanwhile.
    ///
    /// # Errors
    /// [`Error::NotTransferred`] when the node is no voter, is too far behind or does not respond,
    /// and when the response was lost; [`Client::status_of`] then shows which node leads.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, Error> {
        // A transfer to a named node has the same effect when it is repeated.
        let safety = if to.is_some() { RetrySafety::Idempotent } else { RetrySafety::Unsafe };
        let deadline = self.caller.deadline();
        let body = RequestBody::Transfer { to };
        let called = self.caller.call_leader(body, safety, deadline).await;
        if let Err(Error::Unknown { reason }) = called {
            let reason = format!("{reason}; the status of the nodes shows which one leads");
            return Err(Error::NotTransferred { reason });
        }
        let (response, _) = called?;
        let ResponseBody::Transferred { leader } = response else {
            return Err(unexpected(&response));
        };
        Ok(leader)
    }

    /// Captures the state of the node at an endpoint, to read it in parts: a backup. Any member
    /// serves it. The state of one without a leader may lack acknowledged writes.
    ///
    /// # Errors
    /// When the node does not respond in time, or cannot capture its state.
    pub async fn save_snapshot(&self, endpoint: &str) -> Result<SnapshotDownload, Error> {
        let caller = Arc::clone(&self.caller);
        SnapshotDownload::begin(caller, endpoint).await
    }

    /// Compacts the log of the node at an endpoint now, whatever its settings keep, and returns the
    /// index of its first entry.
    ///
    /// # Errors
    /// When the node does not respond in time, or cannot make its state durable.
    pub async fn compact_log(&self, endpoint: &str) -> Result<LogIndex, Error> {
        snapshots::compact_log(&self.caller, endpoint).await
    }

    /// Whether no node can be reached, and another attempt would fail in the same way, as with a certificate that the
    /// nodes refuse.
    #[must_use]
    pub fn cannot_connect(&self) -> bool {
        self.caller.cannot_connect()
    }

    /// The membership with its version, from any node that responds: it may be an earlier one.
    ///
    /// # Errors
    /// When no node responds in time.
    pub async fn membership(&self) -> Result<MembershipReport, Error> {
        let response = self.caller.call_any(RequestBody::Membership).await?;
        let ResponseBody::Membership(report) = response else { return Err(unexpected(&response)) };
        Ok(report)
    }

    /// The membership as the node at an endpoint knows it. Only the leader knows which entries the
    /// members have acknowledged.
    ///
    /// # Errors
    /// When it does not respond in time.
    pub async fn membership_of(&self, endpoint: &str) -> Result<MembershipReport, Error> {
        let response = self.caller.call_at(endpoint, RequestBody::Membership).await?;
        let ResponseBody::Membership(report) = response else { return Err(unexpected(&response)) };
        Ok(report)
    }

    /// Changes the membership, and returns its version once the final configuration is committed.
    /// With `if_version` only if the membership has that version. Waits while another change is in
    /// progress.
    ///
    /// # Errors
    /// [`Error::MembershipNotChanged`] and [`Error::Lagging`] when the change is refused,
    /// [`Error::Unknown`] when the response was lost: [`Client::membership`] then shows whether it
    /// was made.
    pub async fn change_membership(
        &self,
        change: MemberChange,
        if_version: Option<LogIndex>,
    ) -> Result<LogIndex, Error> {
        let body = RequestBody::ChangeMembership { change, if_version };
        let deadline = self.caller.deadline();
        let (response, _) = self.caller.call_leader(body, RetrySafety::Unsafe, deadline).await?;
        let ResponseBody::MembershipChanged { version } = response else {
            return Err(unexpected(&response));
        };
        Ok(version)
    }

    /// As [`change_membership`](Self::change_membership), even if the voters that respond are no quorum afterwards.
    /// The cluster then stops until enough of them are back.
    ///
    /// # Errors
    /// The same, except for that refusal.
    pub async fn force_membership_change(
        &self,
        change: MemberChange,
        if_version: Option<LogIndex>,
    ) -> Result<LogIndex, Error> {
        match self.change_membership(change.clone(), if_version).await {
            Err(Error::MembershipNotChanged { reason }) if reason.contains(QUORUM_AT_RISK) => {}
            ended => return ended,
        }
        self.change_by_call(Call::ForceMembershipChange { change, if_version }).await
    }

    /// As [`change_membership`](Self::change_membership) with [`MemberChange::Add`], for a node that runs as a witness. It
    /// votes once it is promoted.
    ///
    /// # Errors
    /// [`Error::Invalid`] when the change is refused. [`Error::Unknown`] when the response was lost, or the request has reached
    /// a node of release 0.1.2 or earlier.
    pub async fn add_witness(
        &self,
        change: MemberChange,
        if_version: Option<LogIndex>,
    ) -> Result<LogIndex, Error> {
        self.change_by_call(Call::AddWitness { change, if_version }).await
    }

    async fn change_by_call(&self, call: Call) -> Result<LogIndex, Error> {
        let (reply, _) = self.reply(call, RetrySafety::Unsafe).await?;
        let Reply::MembershipChanged(version) = reply else { return Err(other_reply(&reply)) };
        Ok(version)
    }

    /// Sends a command, in a session if it writes and the configuration requires it.
    pub(crate) async fn command(&self, op: Op) -> Result<Output, Error> {
        let output = match self.caller.retry() {
            Retry::ExactlyOnce if op.writes() => {
                session::command(&self.caller, session::Write::Op(op)).await?
            }
            Retry::ExactlyOnce | Retry::WhenSafe => {
                let retry_safety =
                    if op.writes() { RetrySafety::Unsafe } else { RetrySafety::Idempotent };
                let body = RequestBody::Command(Command::without_session(op));
                let deadline = self.caller.deadline();
                output(self.caller.call_leader(body, retry_safety, deadline).await?.0)?
            }
        };
        if let Outcome::Refused(refusal) = output.outcome {
            return Err(Error::Refused(refusal));
        }
        Ok(output)
    }
}
