//! What reports tell about the requests of this port.

use hyper::header::HeaderName;
use hyper::http::request::Parts;
use raft_server_port::timing::TraceParent;

static TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");

/// The name of the method with this path in gRPC, if it is timed. The others are streams, or wait for their own
/// reasons.
pub(super) fn method(path: &str) -> Option<&'static str> {
    const TIMED: [&str; 7] =
        ["Range", "RangeStream", "Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke"];
    let (_, name) = path.rsplit_once('/')?;
    TIMED.into_iter().find(|timed| *timed == name)
}

pub(super) fn parent(head: &Parts) -> Option<TraceParent> {
    TraceParent::parse(head.headers.get(&TRACE_PARENT)?.as_bytes())
}
