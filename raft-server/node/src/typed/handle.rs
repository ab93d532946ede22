//! Requests in the types of a state machine.

use std::fmt;
use std::marker::PhantomData;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{LogIndex, Refusal, Term};
use tokio::time::{Instant, timeout};

use super::readers::Readers;
use super::requests::{RequestTypes, answer_encoded};
use super::stream::TypedStream;
use crate::encoding::{EncodingError, decode, encode};
use crate::handle::Attempts;
use crate::{
    BoxError, CommandError, Consistency, NodeHandle, Position, ProposeError, ReadError, WaitError,
};

/// How long a request may take by default.
const TIME_MAX: Duration = Duration::from_secs(10);

/// A handle to a node whose state machine is an `M`. Its requests wait through elections.
pub struct TypedHandle<M> {
    node: NodeHandle,
    time_max: Duration,
    readers: Option<Readers>,
    machine: PhantomData<fn(M)>,
}

/// Why a typed request returned no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum TypedError<E> {
    /// The error of the node, which states whether a command may have taken effect.
    #[error(transparent)]
    Node(E),
    /// The request was not made, because of its type.
    #[error(transparent)]
    Request(EncodingError),
    /// The request was executed, and its result cannot be decoded.
    #[error("the request was executed, but its result is lost: {0}")]
    Response(EncodingError),
}

impl<M: RequestTypes> TypedHandle<M> {
    /// A handle whose requests take at most 10 seconds.
    #[must_use]
    pub const fn new(node: NodeHandle) -> Self {
        Self { node, time_max: TIME_MAX, readers: None, machine: PhantomData }
    }

    /// Sets how long a request may take, with all its attempts. One attempt takes at most
    /// [`NodeBuilder::response_time_max`](crate::NodeBuilder::response_time_max).
    #[must_use]
    pub const fn time_max(mut self, time_max: Duration) -> Self {
        self.time_max = time_max;
        self
    }

    /// Answers the queries of this handle and its clones with `answer`, on at most `threads_max` of Tokio's
    /// blocking threads, while the state machine applies commands. Reads keep their consistency.
    ///
    /// `answer` reads the storage of this node's state machine. It must see every commit and restore that
    /// has returned, and no part of a command. A query that exceeds the time limit keeps its thread until it
    /// returns. What `answer` holds is freed with the last handle, not by the shutdown of the node. In a
    /// [simulated](crate::NodeBuilder::simulated) node it runs in the task of the caller.
    ///
    /// # Panics
    /// If `threads_max` is zero.
    #[must_use]
    pub fn queries_beside(
        mut self,
        threads_max: u16,
        answer: impl Fn(M::Query) -> Result<M::Answer, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let answer = move |query: &[u8]| answer_encoded(query, |query| Ok(answer(query)?));
        self.readers = Some(Readers::new(threads_max, answer));
        self
    }

    /// The node, for members, events, status and shutdown.
    #[must_use]
    pub const fn node(&self) -> &NodeHandle {
        &self.node
    }

    /// Replicates a command, and returns its output. It takes effect at most once.
    ///
    /// # Errors
    /// Those of [`NodeHandle::propose_within`], and when postcard does not support a type.
    pub async fn propose(
        &self,
        command: &M::Command,
    ) -> Result<M::Output, TypedError<ProposeError>> {
        Ok(self.propose_for(None, command).await?.1)
    }

    /// As [`propose`](Self::propose), and also returns the index of the command, for
    /// [`NodeHandle::wait_for_applied`] or [`NodeHandle::position_of`].
    ///
    /// # Errors
    /// Those of `propose`.
    pub async fn propose_entry(
        &self,
        command: &M::Command,
    ) -> Result<(LogIndex, M::Output), TypedError<ProposeError>> {
        self.propose_for(None, command).await
    }

    /// As [`propose`](Self::propose), for a command that takes effect only in this term
    /// ([`NodeHandle::propose_in_term`]).
    ///
    /// # Errors
    /// Those of `propose`, and [`ProposeError::OtherTerm`] when the term is over.
    pub async fn propose_in_term(
        &self,
        term: Term,
        command: &M::Command,
    ) -> Result<M::Output, TypedError<ProposeError>> {
        Ok(self.propose_for(Some(term), command).await?.1)
    }

    /// The committed commands from this index on ([`NodeHandle::commands`]).
    #[must_use]
    pub fn commands(&self, from: LogIndex) -> TypedStream<M::Command> {
        self.node.commands(from).into()
    }

    /// Waits for a leader, and proposes several commands as [`NodeHandle::propose_all`] does. None is
    /// repeated: that would change their order.
    pub async fn propose_all(
        &self,
        commands: &[M::Command],
    ) -> Vec<Result<M::Output, TypedError<ProposeError>>> {
        let all = |error: TypedError<_>| commands.iter().map(|_| Err(error.clone())).collect();
        let began = Instant::now();
        let encoded = match commands.iter().map(encode).collect::<Result<Vec<_>, _>>() {
            Ok(encoded) => self.entries(&encoded, self.time_max).await,
            Err(error) => Err(TypedError::Request(error)),
        };
        let encoded = match encoded {
            Ok(encoded) => encoded,
            Err(error) => return all(error),
        };
        match self.node.wait_for_leader(self.time_max.saturating_sub(began.elapsed())).await {
            Ok(_) => {}
            Err(WaitError::Stopped) => return all(TypedError::Node(ProposeError::Stopped)),
            Err(WaitError::TimedOut { .. } | WaitError::NotApplied { .. }) => {
                return all(TypedError::Node(Refusal::NoLeader.into()));
            }
        }
        let left = self.time_max.saturating_sub(began.elapsed());
        let outcomes = self.node.propose_all_for(encoded.clone(), Some(left)).await;
        encoded.iter().zip(outcomes).map(|(entry, outcome)| self.output(entry, outcome)).collect()
    }

    /// Answers a query linearizably.
    ///
    /// # Errors
    /// Those of [`NodeHandle::read_within`], and when postcard does not support a type.
    pub async fn read(&self, query: &M::Query) -> Result<M::Answer, TypedError<ReadError>> {
        self.read_with(query, Consistency::Linearizable).await
    }

    /// Answers a query once the state is as fresh as `consistency` requires.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn read_with(
        &self,
        query: &M::Query,
        consistency: Consistency,
    ) -> Result<M::Answer, TypedError<ReadError>> {
        let query = encode(query).map_err(TypedError::Request)?;
        let answer = self.read_encoded(query, consistency).await;
        decode(&answer.map_err(TypedError::Node)?).map_err(TypedError::Response)
    }

    /// Answers a query from a state that is at least as new as a [position](NodeHandle::position), which may be from
    /// another member.
    ///
    /// # Errors
    /// As [`read`](Self::read), and [`ReadError::OtherHistory`].
    pub async fn read_at_least(
        &self,
        query: &M::Query,
        position: Position,
    ) -> Result<M::Answer, TypedError<ReadError>> {
        self.node.wait_for_position(position, self.time_max).await.map_err(TypedError::Node)?;
        self.read_with(query, Consistency::Local { staleness_max: None }).await
    }

    /// As [`read_with`](Self::read_with), with the query and the answer [encoded](encode).
    ///
    /// # Errors
    /// Those of [`NodeHandle::read_within`].
    pub async fn read_encoded(
        &self,
        query: Bytes,
        consistency: Consistency,
    ) -> Result<Bytes, ReadError> {
        let (node, time_max) = (&self.node, self.time_max);
        let answer = match &self.readers {
            // The future is large, and its allocation is small beside the wake of a thread.
            Some(readers) => Box::pin(readers.read(node, query, consistency, time_max)).await?,
            None => node.read_within(query, consistency, time_max).await?.output,
        };
        if let Some(view) = &node.shared().managed {
            view.queries.fetch_add(1, Ordering::Relaxed);
        }
        Ok(answer)
    }

    async fn propose_for(
        &self,
        term: Option<Term>,
        command: &M::Command,
    ) -> Result<(LogIndex, M::Output), TypedError<ProposeError>> {
        let (began, command) = (Instant::now(), [encode(command).map_err(TypedError::Request)?]);
        let left = || self.time_max.saturating_sub(began.elapsed());
        loop {
            let entry = self.entries(&command, left()).await?.remove(0);
            let applied = self.node.propose_entry_within(entry.clone(), term, left()).await;
            let applied = applied.map_err(TypedError::Node)?;
            match self.output(&entry, Ok(applied.output)) {
                // The cluster has switched to another version or another leader meanwhile.
                Err(TypedError::Node(_)) => {}
                output => return Ok((applied.index, output?)),
            }
        }
    }

    /// A command in the log that cannot be decoded would stop every node. An error means that nothing was proposed.
    async fn entries(
        &self,
        commands: &[Bytes],
        time_max: Duration,
    ) -> Result<Vec<Bytes>, TypedError<ProposeError>> {
        let Some(view) = self.node.shared().managed.as_deref() else {
            let checked = |command: &Bytes| decode::<M::Command>(command).map(|_| command.clone());
            return commands
                .iter()
                .map(checked)
                .collect::<Result<_, _>>()
                .map_err(TypedError::Request);
        };
        let (mut attempts, mut may_be_behind) = (Attempts::within(time_max), true);
        loop {
            let entries = self.node.entries(view, (None, None), commands);
            let error = match timeout(attempts.left(), entries).await {
                Ok(Ok(entries)) => return Ok(entries),
                Ok(Err(CommandError::Undecodable(error))) => {
                    if !std::mem::take(&mut may_be_behind)
                        || view.state().version == view.version_max
                    {
                        return Err(TypedError::Request(error));
                    }
                    self.node.catch_up().await.map_err(TypedError::Node)?;
                    continue;
                }
                Ok(Err(CommandError::Node(error))) => error,
                // The members have not all stated their versions yet.
                Ok(Err(_)) | Err(_) => Refusal::NotReady.into(),
            };
            if !self.node.proposal_passes(&error).await || !attempts.pause().await {
                return Err(TypedError::Node(error));
            }
        }
    }

    fn output(
        &self,
        entry: &[u8],
        outcome: Result<Bytes, ProposeError>,
    ) -> Result<M::Output, TypedError<ProposeError>> {
        let output = self.node.output_of(entry, outcome.map_err(TypedError::Node)?);
        decode(&output.map_err(|_| TypedError::Node(Refusal::NotReady.into()))?)
            .map_err(TypedError::Response)
    }
}

impl<M> Clone for TypedHandle<M> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), readers: self.readers.clone(), ..*self }
    }
}

impl<M> fmt::Debug for TypedHandle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedHandle").field(&self.node).finish()
    }
}
