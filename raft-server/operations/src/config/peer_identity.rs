//! The setting for how nodes recognise each other.

use clap::ValueEnum;
use serde::Deserialize;

/// How nodes recognise each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerIdentityKind {
    /// The certificate names the cluster and the node.
    #[default]
    Uri,
    /// As in etcd: by the authority and the hosts of the certificate.
    Address,
    /// No certificate is needed or verified.
    None,
}
