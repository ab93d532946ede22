//! What reports tell about the requests of this port.

use hyper::header::HeaderName;
use hyper::http::request::Parts;

use crate::timing::TraceParent;

static TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");

/// The name of the method with this path in gRPC or JSON, if it is timed. The others are streams, or wait for their
/// own reasons.
pub(super) fn method(path: &str) -> Option<&'static str> {
    Some(match path.rsplit_once('/')? {
        (_, "Range" | "range") => "Range",
        (_, "RangeStream") => "RangeStream",
        (_, "Put" | "put") => "Put",
        (_, "DeleteRange" | "deleterange") => "DeleteRange",
        (_, "Txn" | "txn") => "Txn",
        (_, "LeaseGrant") => "LeaseGrant",
        (_, "LeaseRevoke") => "LeaseRevoke",
        (service, "grant") if service.ends_with("/lease") => "LeaseGrant",
        (service, "revoke") if service.ends_with("/lease") => "LeaseRevoke",
        _ => return None,
    })
}

pub(super) fn parent(head: &Parts) -> Option<TraceParent> {
    TraceParent::parse(head.headers.get(&TRACE_PARENT)?.as_bytes())
}
