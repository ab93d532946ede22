//! The settings of the port for clients of etcd.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use raft_server_port::options::{ClientNames, Security};
use raft_transport_quic::tls::{Ciphers, ClientCertificates, TcpFiles};
use rustix::net::sockopt::ipv6_v6only;
use serde::Deserialize;

/// How connections are secured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EtcdSecurity {
    /// TLS, and every client has a certificate.
    #[default]
    MutualTls,
    /// TLS, and clients may log in with a password instead.
    Tls,
    /// Plain text.
    Plain,
}

/// What names a client in its certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClientIdentity {
    /// Its URI, which begins with raft://.
    #[default]
    Uri,
    /// Its common name.
    CommonName,
    /// Nothing: clients log in with a password.
    None,
}

/// The port, if it is enabled.
#[derive(Clone, Debug)]
pub struct EtcdPort {
    /// Its sockets: at least one. An address that is listed with and without TLS is one socket for both.
    pub listeners: Vec<EtcdListener>,
    /// How those with TLS are secured; `Plain` if there are none.
    pub security: EtcdSecurity,
    /// What names a client in its certificate.
    pub client_identity: ClientIdentity,
    /// Its certificate and its authorities, if they are not used as those of the node are.
    pub files: Option<TcpFiles>,
    /// Whether the revocation lists in `files` apply at the node's other ports too, and the reverse.
    pub(crate) shares_lists: bool,
    /// The TLS ciphers that the port accepts.
    pub ciphers: Ciphers,
    /// Whether passwords are accepted without TLS.
    pub accepts_plain_passwords: bool,
    /// Whether `0.0.0.0` stands for the addresses of IPv6 too, as in the URLs of etcd.
    pub binds_both_families: bool,
    /// The streams of one connection.
    pub streams_max: u32,
    /// Where the pages of the HTTP port are served with this port's TLS.
    pub(crate) https: Vec<SocketAddr>,
    /// Whether clients need a certificate there.
    pub(crate) https_clients: ClientCertificates,
}

/// One socket of the port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EtcdListener {
    /// Where it listens.
    pub address: EtcdAddress,
    /// Whether its connections have TLS.
    pub has_tls: bool,
}

/// Where a socket of the port listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EtcdAddress {
    /// A TCP port.
    Tcp(SocketAddr),
    /// The file of a Unix socket.
    Unix(PathBuf),
}

impl EtcdPort {
    /// The addresses of its TCP sockets.
    pub fn tcp_addresses(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.listeners.iter().filter_map(EtcdListener::tcp_address)
    }

    /// Binds one of those. A machine without IPv6, or whose sockets have one family each, gets the address as it is written.
    ///
    /// # Errors
    /// Those of the system.
    pub fn bind(&self, address: SocketAddr) -> std::io::Result<TcpListener> {
        if self.binds_both_families
            && address.ip() == Ipv4Addr::UNSPECIFIED
            && let Ok(socket) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, address.port()))
            && ipv6_v6only(&socket) == Ok(false)
        {
            return Ok(socket);
        }
        TcpListener::bind(address)
    }

    /// Whether the address of one of its listeners is listed both with and without TLS.
    pub fn has_both_at(&self, listener: &EtcdListener) -> bool {
        let is_twin =
            |it: &EtcdListener| it.address == listener.address && it.has_tls != listener.has_tls;
        !listener.is_at_any_port() && self.listeners.iter().any(is_twin)
    }
}

impl EtcdListener {
    /// Parses a URL to listen at. All that follows `unix://` is the path.
    pub(super) fn of_url(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let scheme = scheme.to_ascii_lowercase();
        let address = match (scheme.as_str(), rest.strip_prefix("localhost:")) {
            ("http" | "https", Some(port)) => {
                EtcdAddress::Tcp((Ipv4Addr::LOCALHOST, port.parse().ok()?).into())
            }
            ("http" | "https", None) => EtcdAddress::Tcp(rest.parse().ok()?),
            ("unix" | "unixs", _) if !rest.is_empty() => EtcdAddress::Unix(rest.into()),
            _ => return None,
        };
        Some(Self { address, has_tls: scheme.ends_with('s') })
    }

    /// Whether the system chooses its port.
    pub(super) fn is_at_any_port(&self) -> bool {
        self.tcp_address().is_some_and(|it| it.port() == 0)
    }

    /// Its address, unless it is a Unix socket.
    pub const fn tcp_address(&self) -> Option<SocketAddr> {
        match &self.address {
            EtcdAddress::Tcp(address) => Some(*address),
            EtcdAddress::Unix(_) => None,
        }
    }
}

/// Makes the path in the URL of a Unix socket relative to a directory.
pub(super) fn rebase_socket(url: &mut String, directory: &Path) {
    if let Some(EtcdListener { address: EtcdAddress::Unix(path), has_tls }) =
        EtcdListener::of_url(url)
    {
        let address = EtcdAddress::Unix(directory.join(path));
        *url = EtcdListener { address, has_tls }.to_string();
    }
}

/// Its URL.
impl fmt::Display for EtcdListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secure = if self.has_tls { "s" } else { "" };
        match &self.address {
            EtcdAddress::Tcp(address) => write!(f, "http{secure}://{address}"),
            EtcdAddress::Unix(path) => write!(f, "unix{secure}://{}", path.display()),
        }
    }
}

impl From<EtcdSecurity> for Security {
    fn from(security: EtcdSecurity) -> Self {
        match security {
            EtcdSecurity::MutualTls => Self::Tls(ClientCertificates::Required),
            EtcdSecurity::Tls => Self::Tls(ClientCertificates::Optional),
            EtcdSecurity::Plain => Self::Plain,
        }
    }
}

impl From<ClientIdentity> for ClientNames {
    fn from(identity: ClientIdentity) -> Self {
        match identity {
            ClientIdentity::Uri => Self::Uri,
            ClientIdentity::CommonName => Self::CommonName,
            ClientIdentity::None => Self::None,
        }
    }
}
