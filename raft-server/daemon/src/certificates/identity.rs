//! The certificate of the node, checked against its configuration.

use raft_core::{ClusterId, NodeId};
use raft_transport_quic::tls::{PeerIdentity, TlsError, TlsLoader};

use crate::config::Config;
use crate::terminal::printable::one_line;

/// A certificate that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file cannot be read or is invalid. The message may contain text of the certificate.
    #[error("{}", one_line(.0))]
    Tls(#[from] TlsError),
    /// The certificate names another holder.
    #[error(
        "this is node {node} of cluster {cluster}, but the certificate {path} names {holder}: set \
         tls_certificate and tls_key to the files of this node, or correct node_id and cluster_id"
    )]
    NotOurs {
        /// The cluster in the configuration.
        cluster: ClusterId,
        /// The node in the configuration.
        node: NodeId,
        /// The file of the certificate.
        path: String,
        /// The holder that the certificate names.
        holder: PeerIdentity,
    },
}

/// Reads and checks the certificate, its key and the authorities.
pub fn load(config: &Config) -> Result<TlsLoader, IdentityError> {
    let loader = TlsLoader::load_with_client_ca(
        config.tls.clone(),
        config.revocation_lists.clone(),
        config.client_ca.clone(),
    )?;
    let expected = PeerIdentity::Node { cluster: config.cluster, node: config.node };
    let holder = loader.identity().identity();
    if *holder == expected {
        Ok(loader)
    } else {
        Err(IdentityError::NotOurs {
            cluster: config.cluster,
            node: config.node,
            path: config.tls.certificate.display().to_string(),
            holder: holder.clone(),
        })
    }
}
