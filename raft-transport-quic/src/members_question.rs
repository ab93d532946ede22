//! Asks the nodes of a cluster for its id and its members.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{ClusterId, MEMBERS_MAX};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::close::{CloseCode, describe_close};
use crate::cluster_members::ClusterMembers;
use crate::introduction::{self, Unidentified};
use crate::names::Names;
use crate::tls::{self, PeerRules, Protocol, TlsError, TlsIdentity};
use crate::udp_network::UdpNetwork;

/// How long further responses are waited for after the first one.
const FURTHER_TIME_MAX: Duration = Duration::from_millis(500);
/// The most addresses of one host name that are dialled.
const RESOLVED_MAX: usize = 8;

/// The question of a node that knows the peer addresses of a cluster, but neither its id nor its own.
///
/// Both sides check each other's certificate as peers do. A node responds if its rules are not [`PeerRules::Uri`], and
/// its host [lists the members](crate::QuicTransport::list_members_with).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MembersQuestion {
    /// The certificate to present, and the trusted authorities. No identity is stated.
    pub tls: TlsIdentity,
    /// The rules of the cluster.
    pub rules: PeerRules,
    /// The address to dial from, where it is of the right family. By default the system chooses.
    pub from: Option<IpAddr>,
    /// The network of the addresses.
    pub network: UdpNetwork,
    /// The limit of [`ask`](Self::ask): 5 seconds by default.
    pub time_max: Duration,
}

/// Why the members are not known.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembersError {
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// There is no address to ask, or more than a cluster has members.
    #[error("the members are asked for at 1 to {MEMBERS_MAX} addresses, not at {0}")]
    Addresses(usize),
    /// No node has responded. Each address is listed with the reason.
    #[error("no node has listed the members of its cluster: {}", .0.join("; "))]
    NoResponse(Vec<String>),
    /// Two nodes have responded for different clusters.
    #[error("the addresses lead to two clusters, {0} and {1}: name only the members of one")]
    TwoClusters(ClusterId, ClusterId),
}

impl MembersQuestion {
    /// A question on the network of this machine.
    #[must_use]
    pub const fn new(tls: TlsIdentity, rules: PeerRules) -> Self {
        Self {
            tls,
            rules,
            from: None,
            network: UdpNetwork::MACHINE,
            time_max: Duration::from_secs(5),
        }
    }

    /// Asks once at each of these addresses (`host:port`), at the same time. Of the responses that arrive up to half a
    /// second after the first, it returns the one with the latest configuration. That may lack a member that was just
    /// added: ask again then.
    ///
    /// # Errors
    /// When no node responds in time, or nodes of different clusters do.
    ///
    /// # Panics
    /// When called outside a tokio runtime.
    pub async fn ask(&self, addresses: &[String]) -> Result<ClusterMembers, MembersError> {
        const TIME_MAX: Duration = Duration::from_secs(24 * 3600);
        if !(1..=MEMBERS_MAX).contains(&addresses.len()) {
            return Err(MembersError::Addresses(addresses.len()));
        }
        let client = tls::client_config_under(&self.tls, Protocol::Peer, &self.rules)?;
        let mut deadline = Instant::now() + self.time_max.min(TIME_MAX);
        let asking = Arc::new(Asking { question: self.clone(), client, deadline });
        let mut pending = JoinSet::new();
        for (position, address) in addresses.iter().cloned().enumerate() {
            let asking = Arc::clone(&asking);
            pending.spawn(async move { (position, asking.at_host(address).await) });
        }
        let mut reasons = vec![self.silence(); addresses.len()];
        let mut latest: Option<ClusterMembers> = None;
        while let Ok(Some(ended)) = timeout_at(deadline, pending.join_next()).await {
            match ended {
                Ok((_, Ok(found))) => {
                    deadline = deadline.min(Instant::now() + FURTHER_TIME_MAX);
                    latest = Some(later(latest, found)?);
                }
                Ok((position, Err(reason))) => reasons[position] = reason,
                // The runtime shuts down.
                Err(_) => {}
            }
        }
        latest.ok_or_else(|| {
            let reasons = addresses.iter().zip(reasons);
            MembersError::NoResponse(
                reasons.map(|(at, reason)| format!("at {at}: {reason}")).collect(),
            )
        })
    }

    fn silence(&self) -> String {
        format!("no response within {} ms", self.time_max.as_millis())
    }
}

fn later(
    known: Option<ClusterMembers>,
    found: ClusterMembers,
) -> Result<ClusterMembers, MembersError> {
    match known {
        Some(known) if known.cluster != found.cluster => {
            Err(MembersError::TwoClusters(known.cluster, found.cluster))
        }
        Some(known) if known.version >= found.version => Ok(known),
        Some(_) | None => Ok(found),
    }
}

/// What the dials of one question share.
struct Asking {
    question: MembersQuestion,
    client: quinn::ClientConfig,
    deadline: Instant,
}

impl Asking {
    /// The first response at one of the addresses of a host.
    async fn at_host(self: Arc<Self>, address: String) -> Result<ClusterMembers, String> {
        let resolved = Names::new(&self.question.network).resolve(&address, self.deadline).await?;
        let mut dials = JoinSet::new();
        for remote in resolved.into_iter().take(RESOLVED_MAX) {
            let (asking, address) = (Arc::clone(&self), address.clone());
            dials.spawn(async move { asking.at(&address, remote).await });
        }
        let (mut reason, mut deadline) = (self.question.silence(), self.deadline);
        while let Ok(Some(Ok(ended))) = timeout_at(deadline, dials.join_next()).await {
            match ended {
                Ok(members) => return Ok(members),
                Err(Failed::Local(error)) if dials.is_empty() && deadline == self.deadline => {
                    reason = error
                }
                // As at an IPv6 address, on a machine without one.
                Err(Failed::Local(_)) => {}
                // This reason must not be lost because another address is silent.
                Err(Failed::Refused(refusal)) => {
                    deadline = deadline.min(Instant::now() + FURTHER_TIME_MAX);
                    reason = refusal;
                }
            }
        }
        Err(reason)
    }

    async fn at(&self, address: &str, remote: SocketAddr) -> Result<ClusterMembers, Failed> {
        let MembersQuestion { rules, from, network, .. } = &self.question;
        let any: IpAddr = if remote.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let local = from.filter(|from| from.is_ipv4() == remote.is_ipv4()).unwrap_or(any);
        let (endpoint, routes) = network
            .client_endpoint_with_routes(SocketAddr::new(local, 0))
            .map_err(|error| Failed::Local(format!("cannot dial from {local}: {error}")))?;
        let attempt = || async {
            let connecting = endpoint
                .connect_with(self.client.clone(), remote, rules.server_name(address))
                .map_err(|error| Failed::Local(format!("cannot dial {remote}: {error}")))?;
            connecting.await.map_err(|close| Failed::Refused(describe_close(&close)))
        };
        let connection = routes.connect(remote, attempt).await?;
        match introduction::ask_members(rules, &connection).await {
            Ok(members) => {
                connection.close(CloseCode::Shutdown.into(), b"the members have arrived");
                Ok(members)
            }
            Err(Unidentified::Refused(refusal)) => {
                refusal.close(&connection);
                Err(Failed::Refused(refusal.to_string()))
            }
            Err(Unidentified::Closed(close)) => Err(Failed::Refused(describe_close(&close))),
        }
    }
}

/// Why one dial has no response.
enum Failed {
    /// Nothing was sent.
    Local(String),
    /// One side has ended the connection.
    Refused(String),
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;

    use super::*;

    #[test]
    fn latest_configuration_counts_and_two_clusters_are_an_error() {
        let of = |cluster, version| ClusterMembers {
            cluster: ClusterId(cluster),
            version: LogIndex(version),
            members: Vec::new(),
            introduction: <_>::default(),
        };
        assert_eq!(later(Some(of(1, 3)), of(1, 4)).unwrap(), of(1, 4));
        assert_eq!(later(Some(of(1, 4)), of(1, 3)).unwrap(), of(1, 4));
        assert!(matches!(later(Some(of(1, 3)), of(2, 4)), Err(MembersError::TwoClusters(..))));
    }
}
