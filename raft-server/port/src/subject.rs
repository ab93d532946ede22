//! What a port administers: one node, or the groups of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_core::{GroupId, NodeId};
use raft_server_node::NodeHandle;
use raft_server_protocol::wire::{HostCall, Reply};
use tokio::sync::watch;

use crate::admin::{Administration, Saves};
use crate::admission::{NotAMember, until_no_peer};
use crate::config::{MemberAddresses, PortConfig};

/// A host of many groups, as [its port](crate::Port::of_host) needs it. No method may block.
pub trait ServedHost: fmt::Debug + Send + Sync {
    /// The member of a group, if it is running.
    fn member(&self, group: GroupId) -> Option<NodeHandle>;

    /// The client addresses of the hosts.
    fn addresses(&self) -> BTreeMap<NodeId, String>;

    /// The other hosts whose certificates open the port, now and after each change.
    fn peers(&self) -> watch::Receiver<BTreeSet<NodeId>>;

    /// Why nobody may administer the host, if it has joined without the roles of its peers.
    fn lack_of_roles(&self) -> Option<String>;

    /// The reply to the call `Overview`.
    fn overview(&self) -> BoxFuture<'_, Reply>;

    /// Serves a call of a client that has the right to make it.
    fn call(&self, call: HostCall) -> BoxFuture<'_, Reply>;
}

#[derive(Debug)]
pub(crate) enum Subject {
    Node(Arc<Administration>),
    /// All groups share the limits on backups and recordings.
    Host(Arc<dyn ServedHost>, Saves),
}

/// What one connection concerns.
#[derive(Clone, Debug)]
pub(crate) struct Selected {
    /// The group that the client of a host has named.
    pub(crate) group: Option<GroupId>,
    /// `None` for a whole host, and for a group that is not running there.
    pub(crate) admin: Option<Arc<Administration>>,
}

impl Subject {
    pub(crate) fn select(&self, group: Option<GroupId>, config: &PortConfig) -> Selected {
        let (host, saves) = match self {
            Self::Node(admin) => return Selected { group: None, admin: Some(Arc::clone(admin)) },
            Self::Host(host, saves) => (host, saves),
        };
        let admin = group.and_then(|group| host.member(group)).map(|member| {
            let listed = |(node, client)| (node, MemberAddresses { peer: String::new(), client });
            let members = host.addresses().into_iter().map(listed).collect();
            Arc::new(Administration::new(
                PortConfig { members, ..config.clone() },
                member,
                saves.clone(),
            ))
        });
        Selected { group, admin }
    }

    /// `None` for a host.
    pub(crate) fn node(&self) -> Option<&Administration> {
        match self {
            Self::Node(admin) => Some(admin),
            Self::Host(..) => None,
        }
    }

    /// As [`Admission::until_refused`](crate::Admission::until_refused), at the port of `own`.
    pub(crate) async fn until_refused(&self, own: NodeId, holder: Option<NodeId>) -> NotAMember {
        match self {
            Self::Node(admin) => admin.admission.until_refused(holder).await,
            Self::Host(host, _) => until_no_peer(own, host.peers(), holder).await,
        }
    }

    /// Where a client may turn in place of this port.
    pub(crate) fn client_addresses(&self) -> Vec<(NodeId, String)> {
        match self {
            Self::Node(admin) => admin.members.client_addresses(),
            Self::Host(host, _) => host.addresses().into_iter().collect(),
        }
    }

    pub(crate) fn saves(&self) -> &Saves {
        match self {
            Self::Node(admin) => &admin.saves,
            Self::Host(_, saves) => saves,
        }
    }
}
