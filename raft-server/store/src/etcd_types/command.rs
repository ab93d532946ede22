//! The binary form of commands of version 3 and of their outputs: the version byte, then protocol buffers.

use bytes::Bytes;
use prost::Message;
use raft_server_protocol::space::SpaceUse;

use super::error::Error;
use super::generated::etcd::TxnResponse;
use super::generated::etcd::request_op::Request;
use super::generated::etcd::response_op::Response;
use super::generated::released;
use super::generated::store::command::Op;
use super::generated::store::output::Outcome;
use super::generated::store::{Command, Output};

/// The version of the command rules: the first byte of a command and of its output.
pub const VERSION: u8 = 3;

impl Command {
    /// The entry of the log.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes an entry of the log; `None` if it is no command of version 3. Keys and values are slices of it.
    #[must_use]
    pub fn from_bytes(bytes: &Bytes) -> Option<Self> {
        decode(bytes)
    }
}

impl released::Command {
    /// The entry of the log.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes an entry of the log; `None` if it is no command of version 3. An operation that is newer than release
    /// 0.1.1 is absent.
    #[must_use]
    pub fn from_bytes(bytes: &Bytes) -> Option<Self> {
        decode(bytes)
    }
}

impl Output {
    /// The binary form.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes the output of a command.
    ///
    /// # Errors
    /// When the command has failed, or the bytes are no output.
    pub fn from_bytes(bytes: &Bytes) -> Result<Self, Error> {
        match decode(bytes) {
            Some(Self { outcome: Some(Outcome::Failure(failure)), .. }) => Err(failure.into()),
            Some(output) => Ok(output),
            None => Err(Error::unavailable(&"the output of the command does not decode")),
        }
    }

    /// The keys that a deletion or a transaction has deleted.
    pub fn deleted_keys(&self) -> u64 {
        match &self.outcome {
            Some(Outcome::DeleteRange(delete)) => delete.deleted.unsigned_abs(),
            Some(Outcome::Txn(txn)) => deleted_keys(txn),
            Some(_) | None => 0,
        }
    }
}

impl Op {
    /// What the operation does to the disk, for a node that is short of space.
    pub fn space_use(&self) -> SpaceUse {
        match self {
            Self::Put(_) | Self::Grant(_) | Self::Checked(_) => SpaceUse::Writes,
            Self::Txn(txn) if txn.any(&|op| matches!(op, Request::RequestPut(_))) => {
                SpaceUse::Writes
            }
            Self::Txn(_) | Self::DeleteRange(_) | Self::Revoke(_) | Self::Expire(_) => {
                SpaceUse::Deletes
            }
            // An operator may need these to free space.
            Self::Begin(_)
            | Self::Compact(_)
            | Self::Publish(_)
            | Self::Check(_)
            | Self::Differs(_)
            | Self::Alarm(_)
            | Self::Login(_)
            | Self::Auth(_) => SpaceUse::Compacts,
        }
    }
}

fn deleted_keys(txn: &TxnResponse) -> u64 {
    let of_op = |response: &Response| match response {
        Response::ResponseDeleteRange(delete) => delete.deleted.unsigned_abs(),
        Response::ResponseTxn(nested) => deleted_keys(nested),
        Response::ResponseRange(_) | Response::ResponsePut(_) => 0,
    };
    let counts = txn.responses.iter().filter_map(|op| op.response.as_ref()).map(of_op);
    counts.fold(0, u64::saturating_add)
}

fn encode(message: &impl Message) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + message.encoded_len());
    bytes.push(VERSION);
    message.encode(&mut bytes).expect("a vector grows as needed");
    bytes.into()
}

fn decode<M: Message + Default>(bytes: &Bytes) -> Option<M> {
    (bytes.first() == Some(&VERSION)).then(|| M::decode(bytes.slice(1..)).ok()).flatten()
}
