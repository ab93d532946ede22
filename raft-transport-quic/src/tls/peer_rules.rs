//! The rules by which nodes recognise each other.

use super::certificate_names::CertificateNames;
use super::holder::Holder;

/// The server name that a dial requests, except under [`PeerRules::Address`]. It is a placeholder: identities are not host names.
pub const SERVER_NAME: &str = "raft.internal";

/// How a node recognises its peers. All nodes of a cluster need the same kind of rules.
///
/// Under all of them a node of another cluster is refused, and so is one that the peer set does not admit. The rules
/// apply to the port for peers only.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub enum PeerRules {
    /// The certificate names the cluster and the node ([`PeerIdentity`](super::PeerIdentity)).
    #[default]
    Uri,
    /// The rules of etcd, for certificates with host names and addresses
    /// ([`TlsLoader::load_as`](super::TlsLoader::load_as)). The certificate must be of a trusted authority, and that of
    /// a dialled node must name the dialled host. A node then states its cluster and its id itself, so that the holder
    /// of any certificate that passes can pose as any node.
    Address(AddressRules),
    /// No certificate is verified ([`TlsIdentity::self_signed`](super::TlsIdentity::self_signed)). Connections are
    /// encrypted, but whoever reaches the port can pose as any node.
    Unauthenticated,
}

/// What [`PeerRules::Address`] requires of a certificate beside its authority.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct AddressRules {
    /// The certificates that are those of peers, whichever side dials.
    pub allowed: AllowedNames,
    /// Whether a node must dial from an address that its certificate names, itself or by a host name. A certificate
    /// without any host may be used everywhere. True by default; a translation of addresses requires false.
    pub checks_source: bool,
}

/// Which certificates of the trusted authorities are those of peers.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AllowedNames {
    /// Every one.
    All,
    /// Those with one of these common names.
    CommonNames(Vec<String>),
    /// Those that are valid for one of these host names or IP addresses.
    Hosts(Vec<String>),
}

impl Default for AddressRules {
    fn default() -> Self {
        Self { allowed: AllowedNames::All, checks_source: true }
    }
}

impl PeerRules {
    /// Whether nodes state their identities, because certificates need not contain them.
    pub(crate) const fn has_introductions(&self) -> bool {
        !matches!(self, Self::Uri)
    }

    /// The name to request from the node at `host:port`.
    pub(crate) fn server_name<'a>(&self, address: &'a str) -> &'a str {
        match self {
            Self::Address(_) => host_of(address),
            Self::Uri | Self::Unauthenticated => SERVER_NAME,
        }
    }
}

impl AddressRules {
    /// Checks the names in a genuine certificate. `dialled` is the host at which this side has dialled its holder.
    pub(super) fn check(&self, certificate: &[u8], dialled: Option<&str>) -> Result<(), String> {
        let names = CertificateNames::of(certificate).ok_or("the certificate cannot be read")?;
        let problem = if let Some(host) = dialled.filter(|host| !names.covers(host)) {
            format!("is not valid for the dialled host {host}: it names {names}")
        } else {
            match &self.allowed {
                AllowedNames::CommonNames(allowed) if !allowed.contains(&names.common_name) => {
                    "has none of the common names that are allowed for peers".to_owned()
                }
                AllowedNames::Hosts(allowed) if !allowed.iter().any(|it| names.covers(it)) => {
                    format!("has none of the hosts that are allowed for peers: it names {names}")
                }
                AllowedNames::All | AllowedNames::CommonNames(_) | AllowedNames::Hosts(_) => {
                    return Ok(());
                }
            }
        };
        Err(format!("the certificate of {} {problem}", Holder::of(certificate).subject))
    }
}

/// The host in `host:port`, without the brackets and the zone of an IPv6 address.
pub(crate) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.split_once('%').map_or(host, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_has_no_port_brackets_or_zone() {
        let hosts = ["a.example:1", "10.0.0.1:2", "[::1]:3", "[fe80::1%2]:4"].map(host_of);
        assert_eq!(hosts, ["a.example", "10.0.0.1", "::1", "fe80::1"]);
    }
}
