//! Positions and waits of a typed client.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raft_server_node::Position;
use raft_server_node::typed::{EncodingError, RequestTypes, encode};
use raft_server_protocol::commands::StoreRefusal;
use raft_server_protocol::wire::{
    POSITIONED_VARIANT, Positioned, PositionedRequest, Refusal, Response, ResponseBody,
    TypedRequest,
};
use tokio::time::Instant;

use crate::connection::{NodeConnection, RequestError};
use crate::error::Error;
use crate::exchange::Exchange;
use crate::handle::Client;
use crate::nodes::{NodeIndex, Nodes, Target};
use crate::progress::{Progress, RetrySafety};
use crate::typed::{TypedClient, decoded, encoded};

/// After this time a node responds that nothing has changed, and the follower asks again.
const WAIT_TIME: Duration = Duration::from_secs(20);

/// The answers to one query, as they change ([`TypedClient::follow`]).
pub struct Follower<M> {
    client: Client,
    types: PhantomData<fn(M)>,
    query: Result<Bytes, EncodingError>,
    /// The digest and the position of the last answer that was returned.
    last: Option<(u64, Position)>,
    /// The wait of a call that was dropped. The node still holds it, so the next call goes on with it.
    pending: Option<BoxFuture<'static, Result<(Positioned, Bytes), Error>>>,
}

/// A request, and for a wait the time at which it ends at whichever node it has reached.
struct Until(PositionedRequest, Option<Instant>);

impl<M: RequestTypes> TypedClient<M> {
    /// As [`propose`](Self::propose), and also returns the position of the command, for [`read_at_least`](Self::read_at_least).
    ///
    /// # Errors
    /// As `propose`.
    pub async fn propose_with_position(
        &self,
        command: &M::Command,
    ) -> Result<(M::Output, Position), Error> {
        let command = encoded(command)?;
        let request = |session| Until(PositionedRequest::Command(session, command.clone()), None);
        let (head, output) = self.execute(request).await?;
        Ok((decoded(&output)?, position_in(&head)?))
    }

    /// Answers a query at any member, from a state that is at least as new as this position. It needs no leader. Returns the
    /// position of the answer too: with that, a further read never goes back.
    ///
    /// # Errors
    /// As [`read`](Self::read), and [`Error::Invalid`] for a position from before a restore, or of another cluster.
    pub async fn read_at_least(
        &self,
        query: &M::Query,
        position: Position,
    ) -> Result<(M::Answer, Position), Error> {
        let request = PositionedRequest::Query(position.to_string(), encoded(query)?);
        let (head, answer) = at_any_node(self.client().clone(), request, Duration::ZERO).await?;
        Ok((decoded(&answer)?, position_in(&head)?))
    }

    /// Follows a query, instead of polling it.
    #[must_use]
    pub fn follow(&self, query: &M::Query) -> Follower<M> {
        Follower {
            client: self.client().clone(),
            types: PhantomData,
            query: encode(query),
            last: None,
            pending: None,
        }
    }
}

impl<M: RequestTypes> Follower<M> {
    /// The first call returns the answer at once. Each further call waits until the answer differs from the last one, at
    /// whichever member serves it. It may skip answers, and never returns an older one. A call that is dropped misses nothing.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no member has served it for the client's timeout and up to 20 seconds more: call it again.
    /// [`Error::Invalid`] if the access has ended or the cluster was restored: a further call begins anew.
    pub async fn next(&mut self) -> Result<M::Answer, Error> {
        let query = self.query.clone().map_err(|it| Error::Invalid { reason: it.to_string() })?;
        loop {
            let known = self.last.map(|(digest, position)| (digest, position.to_string()));
            let wait = if known.is_some() { WAIT_TIME } else { Duration::ZERO };
            let request = PositionedRequest::Wait { known, milliseconds: 0, query: query.clone() };
            let begin = || Box::pin(at_any_node(self.client.clone(), request, wait)) as _;
            let waited = self.pending.get_or_insert_with(begin).await;
            self.pending = None;
            if matches!(waited, Err(Error::Invalid { .. })) {
                self.last = None;
            }
            let (head, answer) = waited?;
            let (digest, position) = (head.digest.unwrap_or_default(), position_in(&head)?);
            if self.last.replace((digest, position)).is_none_or(|(last, _)| last != digest) {
                return decoded(&answer);
            }
        }
    }

    /// The position of the last answer.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.last.map(|(_, position)| position)
    }
}

impl Exchange for Until {
    type Received = (Response, Bytes);
    type Result = Result<(Positioned, Bytes), StoreRefusal>;

    async fn send(&self, connection: &Arc<NodeConnection>) -> Result<Self::Received, RequestError> {
        let mut request = self.0.clone();
        if !connection.has_positions() {
            let PositionedRequest::Command(session, command) = request else {
                let reason = "the node serves no waits and no positions: upgrade it";
                return Err(RequestError::NotSent(reason.to_owned()));
            };
            // A read at this position is linearizable, so it sees the command.
            let (response, output) =
                TypedRequest::Command(session, command).send(connection).await?;
            return Ok((response, Positioned::new("none-0".to_owned(), None).before(&output)));
        }
        if let (PositionedRequest::Wait { milliseconds, .. }, Some(end)) = (&mut request, self.1) {
            let left = end.saturating_duration_since(Instant::now());
            *milliseconds = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
            return connection.request_beyond_limit(&(POSITIONED_VARIANT, request)).await;
        }
        connection.request(&(POSITIONED_VARIANT, request)).await
    }

    fn conclude(
        nodes: &Nodes,
        at: (Target, NodeIndex),
        received: Self::Received,
        progress: &mut Progress,
    ) -> Result<Option<Self::Result>, Error> {
        // Any other member may serve it, also one that this one would not name.
        let is_unfit = matches!(
            received.0.body,
            ResponseBody::Refused(
                Refusal::NotReady | Refusal::NoLeader | Refusal::NotLeader { .. }
            )
        );
        if is_unfit && matches!(at.0, Target::AnyNode) {
            nodes.avoid(at.1);
        }
        Ok(match TypedRequest::conclude(nodes, at, received, progress)? {
            Some(Ok(result)) => {
                Some(Ok(Positioned::of(&result).map_err(|it| Error::Protocol(it.to_string()))?))
            }
            Some(Err(refusal)) => Some(Err(refusal)),
            None => None,
        })
    }
}

async fn at_any_node(
    client: Client,
    request: PositionedRequest,
    wait: Duration,
) -> Result<(Positioned, Bytes), Error> {
    let (request, deadline) =
        (Until(request, Some(Instant::now() + wait)), client.caller.deadline() + wait);
    let (result, _) =
        client.caller.call(Target::AnyNode, request, RetrySafety::Idempotent, deadline).await?;
    result.map_err(Error::Refused)
}

fn position_in(head: &Positioned) -> Result<Position, Error> {
    head.position.parse().map_err(|error| Error::Protocol(format!("{error}")))
}

impl<M> fmt::Debug for Follower<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").field("last", &self.last).finish_non_exhaustive()
    }
}
