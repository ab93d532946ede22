//! The handle through which the ports reach the parts of the services.

use std::fmt;
use std::sync::Arc;

use super::parts::Parts;

/// The services of a node. Clones share them.
///
/// Every method fails with the [`Error`] that etcd has for the case. After one with the code `Unavailable`, a write
/// may or may not take effect.
///
/// [`Error`]: raft_server_store::etcd_types::Error
#[derive(Clone)]
pub struct Services {
    pub(crate) parts: Arc<Parts>,
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.fmt(f)
    }
}
