//! Writes replies, and makes them of the results of the services.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use quinn::{SendStream, VarInt};
use raft_server_protocol::commands::{KeyValue, Revision};
use raft_server_protocol::wire::{Reply, write_frame};
use raft_server_store::etcd_types::etcd::ResponseHeader;
use raft_server_store::etcd_types::{Code, Error, etcd, revision_of};
use tokio::time::timeout;

use crate::native_port::error::ConnectionError;
use crate::service::Budget;

/// The most time that the write of a reply may take. Its stream is reset then, and a watch continues on a new one.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest reply that does not count for the budget.
const UNCHARGED_BYTES_MAX: usize = 8 << 10;

/// The stream of a call, towards the client.
pub(super) struct Replies<'a> {
    pub(super) stream: SendStream,
    /// Of the large replies that are being written to clients with this identity.
    pub(super) budget: &'a Arc<Budget>,
}

impl Replies<'_> {
    /// Writes a reply. Returns false if the stream has ended instead.
    pub(super) async fn send(&mut self, reply: Reply) -> Result<bool, ConnectionError> {
        let mut frame = Vec::new();
        let encoded = write_frame(&mut frame, &reply);
        drop(reply);
        let is_charged = frame.len() > UNCHARGED_BYTES_MAX;
        let share = is_charged.then(|| self.budget.take(frame.len()));
        let instead = match (encoded, &share) {
            (Err(error), _) => Some(invalid(&format_args!("the reply is too large: {error}"))),
            (Ok(()), Some(None)) => {
                Some(Reply::Unknown("too many replies wait for this client".to_owned()))
            }
            (Ok(()), Some(Some(_)) | None) => None,
        };
        if let Some(instead) = &instead {
            frame = Vec::new();
            write_frame(&mut frame, instead)?;
        }
        let Ok(written) = timeout(WRITE_TIMEOUT, self.stream.write_all(&frame)).await else {
            // It fails only if the client has stopped the stream.
            let _ = self.stream.reset(VarInt::from_u32(0));
            return Ok(false);
        };
        written?;
        Ok(instead.is_none())
    }
}

pub(super) fn invalid(reason: &dyn Display) -> Reply {
    Reply::Invalid(reason.to_string())
}

/// The reply to a call that has failed. `may_have_effect`: the call has proposed a command.
pub(super) fn failure(error: &Error, may_have_effect: bool) -> Reply {
    let reason = explained(error.text());
    let is_refused = [Error::NO_LEADER, Error::TOO_MANY_REQUESTS].contains(error);
    let lasting = [
        Code::InvalidArgument,
        Code::OutOfRange,
        Code::PermissionDenied,
        Code::ResourceExhausted,
        Code::FailedPrecondition,
    ];
    if lasting.contains(&error.code()) {
        Reply::Invalid(reason)
    } else if may_have_effect && !is_refused {
        Reply::Unknown(reason)
    } else {
        Reply::Unavailable(reason)
    }
}

/// A text of etcd, which its clients compare, as one for people.
pub(super) fn explained(text: &str) -> String {
    let text = text.split_once(" desc = ").map_or(text, |(_, description)| description);
    let explained = if text == Error::PERMISSION_DENIED.text() {
        "permission denied: grant this client the right in [[roles]] of the configuration, or to its user if \
         authentication is enabled"
    } else if text == Error::NO_SPACE.text() {
        "the leader has too little disk space: delete keys and compact, or add space"
    } else {
        text.trim_start_matches("etcdserver: ")
    };
    explained.to_owned()
}

pub(super) fn revision(field: i64) -> Revision {
    revision_of(field).unwrap_or(Revision::ZERO)
}

pub(super) fn revision_in(header: Option<ResponseHeader>) -> Revision {
    revision(header.unwrap_or_default().revision)
}

pub(super) fn key_value(kv: etcd::KeyValue) -> KeyValue {
    KeyValue {
        key: kv.key,
        value: kv.value,
        create_revision: revision(kv.create_revision),
        mod_revision: revision(kv.mod_revision),
        version: kv.version.unsigned_abs(),
    }
}
