//! Writes replies, and makes them of the results of the services.

use std::fmt::Display;

use raft_server_protocol::commands::{KeyValue, Revision};
use raft_server_protocol::wire::Reply;
use raft_server_store::etcd_types::etcd::ResponseHeader;
use raft_server_store::etcd_types::{Code, Error, etcd, revision_of};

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
