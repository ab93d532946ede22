//! The certificate of the node, checked against its configuration.

use raft_core::{ClusterId, NodeId};
use raft_transport_quic::tls::{self, PeerIdentity, PeerRules, TlsError, TlsIdentity, TlsLoader};

use crate::config::Config;
use crate::terminal::printable::one_line;

/// A certificate that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file cannot be read or is invalid. The message may contain text of the certificate.
    #[error("{}", one_line(.0))]
    Tls(#[from] TlsError),
    /// The certificate names no holder.
    #[error("{}; for certificates as etcd has them, set peer_identity = \"address\"", one_line(.0))]
    NoUri(TlsError),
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

/// Reads and checks the certificate, its key and the authorities; `None` if the node has no such files.
pub fn load(config: &Config) -> Result<Option<TlsLoader>, IdentityError> {
    let Some(files) = config.tls.clone() else { return Ok(None) };
    let path = files.certificate.display().to_string();
    let (lists, client_ca) = (config.revocation_lists.clone(), config.client_ca.clone());
    let loader = if config.peer_rules == PeerRules::Uri {
        TlsLoader::load_with_client_ca(files, lists, client_ca).map_err(with_remedy)?
    } else {
        TlsLoader::load_as(holder(config), files, lists, client_ca)?
    };
    let found = loader.identity().identity().clone();
    if found == holder(config) {
        Ok(Some(loader))
    } else {
        Err(IdentityError::NotOurs {
            cluster: config.cluster,
            node: config.node,
            path,
            holder: found,
        })
    }
}

/// The identity of the node.
pub(crate) const fn holder(config: &Config) -> PeerIdentity {
    PeerIdentity::Node { cluster: config.cluster, node: config.node }
}

/// Warnings about who will refuse the certificate of the node. The peers are taken to have the same settings.
pub fn warnings(config: &Config, certificate: &TlsIdentity) -> Vec<String> {
    let mut warnings = Vec::new();
    let own = config.members.iter().find(|member| NodeId(member.id) == config.node);
    if let (PeerRules::Address(rules), Some(own)) = (&config.peer_rules, own)
        && let Some(reason) = certificate.refusal_at(&own.peer, rules)
    {
        warnings.push(one_line(format_args!("peers refuse this node at {}: {reason}", own.peer)));
    }
    if !certificate.names_its_holder() && own.is_some_and(|own| !own.client.is_empty()) {
        let text = "native clients refuse this node, and so do the commands of raft-server: it has no certificate \
                    with its raft:// URI; use etcd's API";
        warnings.push(text.to_owned());
    }
    warnings
}

fn with_remedy(error: TlsError) -> IdentityError {
    let lacks_uri =
        matches!(error, TlsError::NoIdentity { source: tls::IdentityError::Missing { .. }, .. });
    if lacks_uri { IdentityError::NoUri(error) } else { error.into() }
}
