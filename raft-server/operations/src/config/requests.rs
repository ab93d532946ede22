//! The settings of slow requests and traces.

use std::num::NonZeroU64;
use std::time::Duration;

use hyper::Uri;

/// Which requests are reported.
#[derive(Clone, Debug)]
pub struct RequestSettings {
    /// The time from which a request is slow; `None` if none is.
    pub slow_time: Option<Duration>,
    /// Whether lines of the log may contain keys.
    pub logs_keys: bool,
    /// `None` if no request is traced.
    pub traces: Option<TraceSettings>,
}

/// Which requests are traced, and where the traces go.
#[derive(Clone, Debug)]
pub struct TraceSettings {
    /// Has the scheme `http`, a port and a path.
    pub endpoint: Uri,
    /// One of so many requests is traced.
    pub one_in: NonZeroU64,
}
