//! Committed commands in the type of a state machine.

use std::marker::PhantomData;

use raft_core::LogId;
use serde::de::DeserializeOwned;

use crate::encoding::decode;
use crate::{CommandStream, StreamError};

/// A [`CommandStream`] that decodes its commands.
#[derive(Debug)]
pub struct TypedStream<C> {
    stream: CommandStream,
    command: PhantomData<fn() -> C>,
}

impl<C: DeserializeOwned> TypedStream<C> {
    /// As [`CommandStream::kept_bytes_max`].
    #[must_use]
    pub fn kept_bytes_max(self, bytes_max: u64) -> Self {
        self.stream.kept_bytes_max(bytes_max).into()
    }

    /// As [`CommandStream::next`].
    ///
    /// # Errors
    /// Those of `CommandStream::next`, and [`StreamError::Undecodable`]: the next call continues after that
    /// command.
    pub async fn next(&mut self) -> Result<(LogId, C), StreamError> {
        let (id, command) = self.stream.next().await?;
        let command = decode(&command).map_err(|error| StreamError::Undecodable { id, error })?;
        Ok((id, command))
    }
}

impl<C> From<CommandStream> for TypedStream<C> {
    fn from(stream: CommandStream) -> Self {
        Self { stream, command: PhantomData }
    }
}
