//! The events of a host.

use std::fmt;
use std::sync::Mutex;

use raft_core::{GroupId, NodeId, Term};
use raft_server_node::{Removal, StopReason};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;

use crate::unpoisoned::lock;

/// The events that a slow reader may be behind.
const CAPACITY: usize = 16_384;

/// What happens to the groups and the peers of a host. [`NodeHandle::events`](raft_server_node::NodeHandle::events) has
/// the details of one group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum HostEvent {
    /// A group was created or recovered.
    GroupStarted(GroupId),
    /// A group has stopped, and the host goes on. [`recover`](crate::GroupHost::recover) starts it again.
    GroupStopped(GroupId, StopReason),
    /// The member of a group on this host has proof of its removal.
    /// [`destroy_removed`](crate::GroupHost::destroy_removed) takes it.
    GroupRemoved(GroupId, Removal),
    /// A group was destroyed.
    GroupDestroyed(GroupId),
    /// A group knows another leader, or none.
    LeaderChanged {
        /// The group.
        group: GroupId,
        /// Its leader.
        leader: Option<NodeId>,
        /// Its term.
        term: Term,
    },
    /// This host and a peer hear each other.
    PeerConnected(NodeId),
    /// They no longer do.
    PeerLost(NodeId),
    /// The reader was too slow: this many events are lost.
    Missed(u64),
}

/// The events of a host from the call of [`GroupHost::events`](crate::GroupHost::events) on. A slow reader never delays
/// the host.
#[derive(Debug)]
pub struct HostEvents(broadcast::Receiver<HostEvent>);

/// The end of the host.
#[derive(Default)]
pub(crate) struct EventSender(Mutex<Channel>);

#[derive(Default)]
enum Channel {
    #[default]
    Unused,
    Open(broadcast::Sender<HostEvent>),
    Closed,
}

impl HostEvents {
    /// The next event; `None` once the host has stopped and every event is read. Dropping the future loses no event.
    pub async fn next(&mut self) -> Option<HostEvent> {
        match self.0.recv().await {
            Ok(event) => Some(event),
            Err(RecvError::Lagged(count)) => Some(HostEvent::Missed(count)),
            Err(RecvError::Closed) => None,
        }
    }
}

impl EventSender {
    pub(crate) fn send(&self, event: HostEvent) {
        if let Channel::Open(sender) = &*lock(&self.0) {
            // All readers may be gone.
            let _ = sender.send(event);
        }
    }

    pub(crate) fn subscribe(&self) -> HostEvents {
        let channel = &mut *lock(&self.0);
        if matches!(channel, Channel::Unused) {
            *channel = Channel::Open(broadcast::Sender::new(CAPACITY));
        }
        HostEvents(match channel {
            Channel::Open(sender) => sender.subscribe(),
            Channel::Unused | Channel::Closed => broadcast::Sender::new(1).subscribe(),
        })
    }

    pub(crate) fn close(&self) {
        *lock(&self.0) = Channel::Closed;
    }
}

impl fmt::Display for HostEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::GroupStarted(group) => write!(f, "group {group} has started"),
            Self::GroupStopped(group, reason) => write!(f, "group {group} has stopped: {reason}"),
            Self::GroupRemoved(group, removal) => {
                write!(f, "version {} of group {group} lacks this host", removal.version)
            }
            Self::GroupDestroyed(group) => write!(f, "group {group} is destroyed"),
            Self::LeaderChanged { group, leader: Some(leader), term } => {
                write!(f, "node {leader} leads group {group} in term {term}")
            }
            Self::LeaderChanged { group, leader: None, term } => {
                write!(f, "group {group} knows no leader in term {term}")
            }
            Self::PeerConnected(peer) => write!(f, "host {peer} is connected"),
            Self::PeerLost(peer) => write!(f, "host {peer} is lost"),
            Self::Missed(count) => write!(f, "{count} events were missed"),
        }
    }
}
