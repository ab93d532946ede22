//! Keeps a client away from the members that a recovery has left behind, once it has met the recovered cluster.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use raft_server_protocol::wire::StatedHistory;

use crate::connection::NodeConnection;

/// A node states far fewer, and each recovery adds one.
const REPLACED_MAX: usize = 256;

const LEFT_BEHIND: &str = "a recovery has replaced the cluster of this node, and this client has used the recovered cluster. \
                           Stop the node. If the recovery was given up, restart the client";

/// What the nodes have stated about their histories.
#[derive(Debug, Default)]
pub(crate) struct Histories(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    replaced: BTreeSet<u64>,
    /// Each with the identity that its node has stated.
    connections: Vec<(Option<u64>, Weak<NodeConnection>)>,
}

impl Histories {
    /// Takes a new connection before its first request. Closes each connection that may lead to a replaced history, and
    /// returns the reason if this one does.
    pub(crate) fn admit(
        &self,
        connection: &Arc<NodeConnection>,
        stated: StatedHistory,
    ) -> Result<(), &'static str> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Known { replaced, connections } = &mut *known;
        if stated.id.is_some_and(|id| replaced.contains(&id)) {
            connection.close(LEFT_BEHIND);
            return Err(LEFT_BEHIND);
        }
        let count = replaced.len();
        replaced.extend(stated.replaces.into_iter().take(REPLACED_MAX - count));
        let has_learned = replaced.len() > count;
        connections.retain(|(id, other)| {
            let Some(other) = other.upgrade().filter(|other| other.is_open()) else { return false };
            // A node that has stated no identity may have one by now, and states it on the next connection.
            let is_doubtful = has_learned && id.is_none_or(|id| replaced.contains(&id));
            if is_doubtful {
                other.close("another node has stated a recovery");
            }
            !is_doubtful
        });
        connections.push((stated.id, Arc::downgrade(connection)));
        Ok(())
    }
}
