//! The HTTP port serves before the node has started.

use std::sync::{Arc, OnceLock};

use super::watched::Watched;

/// The node that the pages describe; empty until it has started.
pub type StartedNode = Arc<OnceLock<Watched>>;

/// What the pages say until then.
pub(super) const STARTING: &str = "starting: the data is being opened and recovered";
