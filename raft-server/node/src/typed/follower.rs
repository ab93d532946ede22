//! Follows the answer to a query within the process.

use std::fmt;

use bytes::Bytes;
use serde::Serialize;

use super::handle::{TypedError, TypedHandle};
use super::requests::RequestTypes;
use crate::digest::{of_answer, of_unordered_bytes};
use crate::encoding::{EncodingError, decode, encode};
use crate::{Consistency, Position, ReadError};

/// The answers to one query, as they change ([`TypedHandle::follow`]).
pub struct Follower<M> {
    handle: TypedHandle<M>,
    query: Result<Bytes, EncodingError>,
    /// The digest and the position of the last answer that was returned.
    last: Option<(u64, Position)>,
}

impl<M: RequestTypes> TypedHandle<M> {
    /// Follows a query of a [managed](super::Managed) state machine, instead of polling it.
    #[must_use]
    pub fn follow(&self, query: &M::Query) -> Follower<M> {
        Follower { handle: self.clone(), query: encode(query), last: None }
    }
}

impl<M: RequestTypes> Follower<M> {
    /// The first call returns the answer at once. Each further call waits until the answer differs from the last one. It may
    /// skip answers, and never returns an older one. A call that is dropped misses nothing.
    ///
    /// # Errors
    /// Those of [`TypedHandle::read`], also when the node has no leader for its time limit. The follower stays usable.
    pub async fn next(&mut self) -> Result<M::Answer, TypedError<ReadError>> {
        let query = self.query.clone().map_err(TypedError::Request)?;
        let mut waiter = self.handle.node().waiter(query.clone()).map_err(TypedError::Node)?;
        let (mut consistency, mut _turn) = (Consistency::Linearizable, None);
        loop {
            let bytes = self.handle.read_encoded(query.clone(), consistency).await;
            let bytes = bytes.map_err(TypedError::Node)?;
            if let Some(answer) = self.if_new(&bytes).map_err(TypedError::Response)? {
                return Ok(answer);
            }
            _turn = None;
            _turn = waiter.changed().await.ok();
            // A linearizable read waits through an election.
            let local = Consistency::Local { staleness_max: None };
            consistency = if _turn.is_some() { local } else { Consistency::Linearizable };
        }
    }

    /// The position of the last answer.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.last.map(|(_, position)| position)
    }

    fn if_new(&mut self, encoded: &[u8]) -> Result<Option<M::Answer>, EncodingError> {
        let answer = decode(encoded)?;
        let digest = answer_digest(&answer, encoded);
        let last = self.last.replace((digest, self.handle.node().position()));
        Ok(last.is_none_or(|(last, _)| last != digest).then_some(answer))
    }
}

/// Tells answers apart. It is equal on all members, although a hash map is encoded differently on each.
#[must_use]
pub fn answer_digest(answer: &impl Serialize, encoded: &[u8]) -> u64 {
    of_answer(answer).unwrap_or_else(|| of_unordered_bytes(encoded))
}

impl<M> fmt::Debug for Follower<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").field("last", &self.last).finish_non_exhaustive()
    }
}
