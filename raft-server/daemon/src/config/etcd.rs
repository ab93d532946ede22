//! The settings of the port for clients of etcd.

use std::net::SocketAddr;

use clap::ValueEnum;
use raft_server_service::etcd_port::Security;
use raft_transport_quic::tls::ClientCertificates;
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

/// The port, if it is enabled.
#[derive(Clone, Copy, Debug)]
pub struct EtcdPort {
    /// Its address.
    pub listen: SocketAddr,
    /// How it is secured.
    pub security: EtcdSecurity,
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
