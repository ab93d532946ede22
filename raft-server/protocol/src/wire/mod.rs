//! The client protocol: messages, the hello exchange and frames, for both sides.
//!
//! It runs over QUIC with mutual TLS on a UDP port of its own. A client opens one bidirectional
//! stream; both sides send a hello; then the client sends [`Request`]s and the node [`Response`]s,
//! many at a time and in any order, as [frames](write_frame). One long stream, because a stream per
//! request costs several times the CPU time. A second stream may be opened for pings alone; a node
//! responds to them however many requests wait on the first. Each [`Call`] about a watch or a lease has a stream
//! of its own.
//!
//! `docs/reference/client-protocol.md` describes it for clients in other languages.
//! `raft-server-service` has the node's side, and `raft-server-client` the client's.

mod calls;
mod frame;
mod hello;
mod history;
mod host;
mod membership;
mod message;
#[cfg(any(test, fuzzing))]
pub(crate) mod samples;
mod settings;
#[cfg(test)]
mod tests;
mod typed;

pub use calls::{
    CALL_MARK, Call, Event, EventKind, Extensions, LeaseId, LogLevelChange, LogLevelReport,
    Provenance, QUORUM_AT_RISK, RecordedMoment, Reply, WatchRequest,
};
pub use frame::{
    FRAME_BYTES_MAX, FrameError, FrameReader, HELLO_BYTES_MAX, REQUEST_BYTES_MAX, read_extensible,
    read_message, read_response, read_shared_message, write_frame, write_frame_within,
    write_message, write_response,
};
pub use hello::{
    ClientHello, HelloMismatch, PROTOCOL_VERSION, SUPPORTED_VERSIONS, ServerHello, negotiate,
};
pub use history::StatedHistory;
pub use host::{GroupOrder, GroupSelection, HostCall};
pub use membership::{MemberChange, MemberRole, MembershipMember, MembershipReport};
pub use message::{
    Consistency, ExplanationReport, FindingReport, FollowerReport, LeaderHint, MemberReport,
    Refusal, Request, RequestBody, Response, ResponseBody, Role, SnapshotRequest, SnapshotResponse,
    StatusReport, TransferReport,
};
pub use settings::{SettingReport, SettingsReport};

pub use typed::{
    AnyRequest, NO_SESSIONS, POSITIONED_VARIANT, Positioned, PositionedRequest, TYPED_VARIANT,
    TypedRequest, WAIT_TIME_MAX,
};
