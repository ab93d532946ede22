//! The client of a typed state machine.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use raft_server_node::typed::{RequestTypes, decode, encode};
use raft_server_protocol::commands::{Outcome, SessionSerial, StoreRefusal};
use raft_server_protocol::wire::{
    Consistency, NO_SESSIONS, Response, ResponseBody, TYPED_VARIANT, TypedRequest,
};
use serde::de::DeserializeOwned;

use crate::config::Retry;
use crate::connection::{NodeConnection, RequestError};
use crate::error::Error;
use crate::exchange::{Exchange, on_response};
use crate::handle::Client;
use crate::nodes::{NodeIndex, Nodes, Target};
use crate::outputs::{mismatch, output};
use crate::progress::{Progress, RetrySafety};
use crate::session::in_session;

/// A [`Client`] of a cluster whose state machine is an `M`. Its clones share the connections and the sessions.
pub struct TypedClient<M>(Client, PhantomData<fn(M)>);

impl<M: RequestTypes> TypedClient<M> {
    /// Sends the requests of `M` through this client.
    #[must_use]
    pub const fn new(client: Client) -> Self {
        Self(client, PhantomData)
    }

    /// The client, for status, members and backups.
    #[must_use]
    pub const fn client(&self) -> &Client {
        &self.0
    }

    /// Replicates a command, and returns its output. It is sent until the timeout, and executed once.
    ///
    /// # Errors
    /// After [`Error::Unknown`] it may have been executed, and after [`Error::OutputNotKept`] or [`Error::Failed`] it was. A
    /// further call is another command.
    pub async fn propose(&self, command: &M::Command) -> Result<M::Output, Error> {
        let command = encoded(command)?;
        decoded(&self.execute(|session| TypedRequest::Command(session, command.clone())).await?)
    }

    /// Answers a query linearizably.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the query is not permitted, or has failed.
    pub async fn read(&self, query: &M::Query) -> Result<M::Answer, Error> {
        self.read_with(query, Consistency::Linearizable).await
    }

    /// Answers a query at a node whose state is as fresh as `consistency` requires.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn read_with(
        &self,
        query: &M::Query,
        consistency: Consistency,
    ) -> Result<M::Answer, Error> {
        let request = TypedRequest::Query(consistency, encoded(query)?);
        self.call(Target::of_read(consistency), request, RetrySafety::Idempotent).await
    }

    /// Switches the cluster to the latest version that its leader contains, and returns that version.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a member is down or lacks that version.
    pub async fn upgrade(&self) -> Result<u32, Error> {
        self.call(Target::Leader, TypedRequest::Upgrade, RetrySafety::Idempotent).await
    }

    /// Sends a command, in a session if the cluster has them.
    pub(crate) async fn execute<T, E: Exchange<Result = Result<T, StoreRefusal>>>(
        &self,
        request: impl Fn(Option<SessionSerial>) -> E,
    ) -> Result<T, Error> {
        let caller = &self.0.caller;
        if caller.retry() == Retry::ExactlyOnce {
            let send = |id, deadline| {
                caller.call(Target::Leader, request(Some(id)), RetrySafety::Deduplicated, deadline)
            };
            match in_session(caller, send).await {
                Err(Error::Invalid { reason }) if reason == NO_SESSIONS => {}
                output => return output,
            }
        }
        let once =
            caller.call(Target::Leader, request(None), RetrySafety::Unsafe, caller.deadline());
        once.await?.0.map_err(Error::Refused)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        target: Target,
        request: TypedRequest,
        safety: RetrySafety,
    ) -> Result<T, Error> {
        let (result, _) =
            self.0.caller.call(target, request, safety, self.0.caller.deadline()).await?;
        decoded(&result.map_err(Error::Refused)?)
    }
}

impl Exchange for TypedRequest {
    type Received = (Response, Bytes);
    type Result = Result<Bytes, StoreRefusal>;

    async fn send(&self, connection: &Arc<NodeConnection>) -> Result<Self::Received, RequestError> {
        connection.request(&(TYPED_VARIANT, self)).await
    }

    fn conclude(
        nodes: &Nodes,
        (target, node): (Target, NodeIndex),
        (response, result): Self::Received,
        progress: &mut Progress,
    ) -> Result<Option<Self::Result>, Error> {
        let outcome = match on_response(nodes, target, node, response, progress)? {
            None => return Ok(None),
            Some(ResponseBody::Pong) => return Ok(Some(Ok(result))),
            Some(other) => output(other)?.outcome,
        };
        // A node may have lost it in a crash.
        if outcome == Outcome::OutputNotKept && progress.asks_another_node() {
            nodes.avoid(node);
            return Ok(None);
        }
        let Outcome::Refused(refusal) = outcome else { return Err(mismatch(outcome)) };
        Ok(Some(Err(refusal)))
    }
}

pub(crate) fn encoded(request: &impl serde::Serialize) -> Result<Bytes, Error> {
    encode(request).map_err(|error| Error::Invalid { reason: error.to_string() })
}

pub(crate) fn decoded<T: DeserializeOwned>(result: &[u8]) -> Result<T, Error> {
    decode(result).map_err(|error| Error::Failed {
        reason: format!("the request was executed, but this client {error}"),
    })
}

impl<M> Clone for TypedClient<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<M> std::fmt::Debug for TypedClient<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
