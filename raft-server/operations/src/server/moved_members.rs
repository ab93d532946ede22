//! Members that have moved: addresses that were changed in `members` of the configuration.
//!
//! The addresses of the members are in the log, and nodes dial those in their configuration as well. So members
//! that have all moved at once find each other and elect a leader, which then updates the log, as
//! `raft-server members update` does. An address is updated only if three things hold:
//!
//! - The entry of the member was changed in the file, and the log still has the address that the file had
//!   before. So an old file undoes no change that an operator has made with `members update`.
//! - The member is there: it is connected from the new address, and not from the one before. The leader itself
//!   listens at the new ones. So a file that lists future addresses changes nothing until the member has moved.
//! - The node leads.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Membership, MembershipChange, NodeId, RoleKind};
use raft_server_node::NodeHandle;
use raft_server_protocol::program_name::PROGRAM;
use raft_storage::data_directory::HeldDirectory;
use raft_transport_quic::QuicTransport;
use tokio::net::lookup_host;
use tokio::time::sleep;

use crate::config::Member;
use crate::data::node_record::{NodeRecord, fingerprint_of};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::moved_members";

/// The pause between two comparisons of the changes with the membership, until all of them are in it.
const PAUSE: Duration = Duration::from_millis(500);
/// Comparisons after which the changes that are not in the membership are logged.
const COMPARED_OFTEN: u32 = 20;
/// The pause after that: the members may move much later.
const LONG_PAUSE: Duration = Duration::from_secs(10);

/// A change of one member in the file.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Change {
    from: Member,
    to: Member,
}

/// The addresses to record for the members of the configuration: those that the membership is known to have
/// had, so that a changed entry is recognized until the membership has it.
pub(super) fn recorded(
    record: &NodeRecord,
    membership: Option<&Membership>,
    listed: &[Member],
) -> Vec<Member> {
    let mut known = record.addresses.clone();
    if known.is_empty() {
        // Release 0.1.0 recorded none. The file had those of the bootstrap, unless the membership was changed since.
        let present = membership.map(addresses_in).unwrap_or_default();
        if record.bootstrap == Some(fingerprint_of(&present)) {
            known = present;
        } else {
            changes(&present, listed).iter().for_each(warn);
        }
    }
    let of = |listed: &Member| known.iter().find(|known| known.id == listed.id).cloned();
    listed.iter().map(|member| of(member).unwrap_or_else(|| member.clone())).collect()
}

fn addresses_in(membership: &Membership) -> Vec<Member> {
    let member = |(node, info): (&NodeId, &raft_core::MemberInfo)| Member {
        id: node.get(),
        peer: info.peer_address.clone(),
        client: info.admin_address().to_owned(),
    };
    membership.nodes.iter().map(member).collect()
}

/// The changes of the configuration since the recorded addresses.
fn changes(recorded: &[Member], listed: &[Member]) -> Vec<Change> {
    let change = |to: &Member| {
        let from = recorded.iter().find(|from| from.id == to.id && *from != to)?;
        Some(Change { from: from.clone(), to: to.clone() })
    };
    listed.iter().filter_map(change).collect()
}

/// A running node with the members of its configuration.
pub(super) struct MovedMembers {
    pub(super) node: NodeHandle,
    pub(super) own: NodeId,
    pub(super) transport: Arc<QuicTransport>,
    /// The address of the port for clients, if it is open.
    pub(super) client: Option<SocketAddr>,
    pub(super) listed: Vec<Member>,
    pub(super) data_dir: HeldDirectory,
}

impl MovedMembers {
    /// Compares the changes since the recorded addresses with the membership until it has all of them, and
    /// updates it while this node leads. Then they are recorded.
    pub(super) async fn follow(self, recorded: Vec<Member>) {
        let mut open = changes(&recorded, &self.listed);
        if open.is_empty() {
            return;
        }
        let mut compared = 0;
        while !open.is_empty() {
            sleep(if compared < COMPARED_OFTEN { PAUSE } else { LONG_PAUSE }).await;
            compared += u32::from(self.compare(&mut open).await);
            if compared == COMPARED_OFTEN {
                compared += 1;
                open.iter().for_each(warn);
            }
        }
        let Self { listed, data_dir, .. } = self;
        let written = tokio::task::spawn_blocking(move || {
            NodeRecord::update(&data_dir, |record| record.addresses = listed)
        });
        if let Ok(Err(error)) = written.await {
            tracing::warn!(target: TARGET, %error, "the addresses of the members are recorded at the next start");
        }
    }

    /// Removes the changes that the membership has, or whose address an operator has changed since. Updates the
    /// first one that is due. Returns false without a leader or a committed membership.
    async fn compare(&self, open: &mut Vec<Change>) -> bool {
        let status = self.node.status().await.raft;
        if status.leader.is_none() || status.membership_version > status.commit_index {
            return false;
        }
        let present = addresses_in(&status.membership);
        open.retain(|change| present.contains(&change.from));
        if status.role != RoleKind::Leader {
            return true;
        }
        for Change { from, to } in open.iter() {
            if !self.has_moved(from, to).await {
                continue;
            }
            let change = MembershipChange::UpdateAddresses {
                node: NodeId(to.id),
                peer_address: to.peer.clone(),
                client_address: to.client.clone(),
            };
            match self.node.change_membership(change, Some(status.if_version())).await {
                Ok(_) => {
                    tracing::info!(target: TARGET, "the cluster has the new addresses of a member: {to}")
                }
                Err(error) => {
                    tracing::debug!(target: TARGET, %error, "the addresses of {to} are not updated yet")
                }
            }
            break;
        }
        true
    }

    /// Whether a member is at its new addresses and not at the earlier ones.
    async fn has_moved(&self, from: &Member, to: &Member) -> bool {
        if NodeId(to.id) == self.own {
            // Behind a translation of addresses, none of them is one of this machine.
            return self.listens_as(to).await && !self.listens_as(from).await;
        }
        let peers = self.transport.status();
        let peer = peers.into_iter().find(|peer| peer.node == NodeId(to.id));
        let Some((Some(remote), is_over_tcp)) = peer.map(|it| (it.remote, it.is_over_tcp)) else {
            return false;
        };
        let (remote, from, to) =
            (canonical(remote), resolve(&from.peer).await, resolve(&to.peer).await);
        // A member that dials over TCP does so from any port.
        let has_host = |addresses: &[SocketAddr]| addresses.iter().any(|it| it.ip() == remote.ip());
        to.contains(&remote) && !from.contains(&remote)
            || is_over_tcp && has_host(&to) && !has_host(&from)
    }

    /// Whether the ports of this node receive what is sent to the addresses of a member.
    async fn listens_as(&self, member: &Member) -> bool {
        let client = self.client.filter(|_| !member.client.is_empty());
        let client = client.map(|local| (local, &member.client));
        for (local, address) in
            [(self.transport.local_addr(), &member.peer)].into_iter().chain(client)
        {
            if !resolve(address).await.iter().any(|address| listens_at(local, *address)) {
                return false;
            }
        }
        true
    }
}

/// A change that the cluster may not notice by itself.
fn warn(Change { from, to }: &Change) {
    tracing::warn!(
        target: TARGET, "the cluster has the addresses {}/{} for node {}, and members names others: if the node has moved, run: \
         {PROGRAM} members update {to}",
        from.peer,
        from.client,
        from.id
    );
}

/// The addresses of a member; none if its name cannot be resolved.
async fn resolve(address: &str) -> Vec<SocketAddr> {
    lookup_host(address).await.map_or_else(|_| Vec::new(), |found| found.map(canonical).collect())
}

/// An IPv4 address has another form on a socket that is bound to an IPv6 address.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Whether a socket that is bound to `local` receives what is sent to an address.
fn listens_at(local: SocketAddr, address: SocketAddr) -> bool {
    let is_own = |ip: IpAddr| UdpSocket::bind((ip, 0)).is_ok();
    let local = canonical(local);
    let is_reached =
        local.ip() == address.ip() || local.ip().is_unspecified() && is_own(address.ip());
    local.port() == address.port() && is_reached
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(texts: &[&str]) -> Vec<Member> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn changed_entry_is_recognized_until_it_is_recorded() {
        let old = members(&["1=a:1/a:2", "2=b:1/b:2"]);
        let new = members(&["1=a:1/a:2", "2=c:1/c:2", "3=d:1/d:2"]);
        let expected = [Change { from: old[1].clone(), to: new[1].clone() }];
        assert_eq!(changes(&old, &new), expected);
        assert_eq!(changes(&new, &new), []);
    }

    #[test]
    fn socket_listens_at_its_own_address_only() {
        let local = |text: &str| text.parse::<SocketAddr>().unwrap();
        assert!(listens_at(local("127.0.0.1:7"), local("127.0.0.1:7")));
        assert!(listens_at(local("0.0.0.0:7"), local("127.0.0.1:7")));
        assert!(!listens_at(local("127.0.0.2:7"), local("127.0.0.1:7")));
        assert!(!listens_at(local("0.0.0.0:7"), local("127.0.0.1:8")));
        // Reserved for documentation: no machine has it.
        assert!(!listens_at(local("0.0.0.0:7"), local("192.0.2.1:7")));
    }
}
