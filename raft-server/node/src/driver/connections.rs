//! Whom a driver talks to.

use std::sync::Arc;

use raft_core::ports::Transport;

use crate::life::Life;
use crate::peers::peer_set::PeerSet;

/// The transport, its peers, and what decides whom the node talks to.
pub(crate) struct Connections {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) peers: PeerSet,
    pub(crate) life: Box<Life>,
}
