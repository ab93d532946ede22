//! The certificate of the node, checked against its configuration.

use std::ops::RangeInclusive;

use raft_core::{ClusterId, NodeId};
use raft_server_protocol::program_name::PROGRAM;
use raft_transport_quic::tls::{
    self, LoadOptions, PeerIdentity, PeerRules, TlsError, TlsIdentity, TlsLoader,
};

use super::key_sizes::{self, BITS, SAFE_BITS};
#[cfg(feature = "openssl")]
use super::second_library;
use crate::config::{Config, EtcdSecurity};
use crate::data::node_record::NodeRecord;
use crate::terminal::printable::one_line;

/// With the words for which operators of etcd search.
const REMEDY: &str = "replace the certificate, or correct the CA file or the allowed names of peers (etcd reports such a \
                      certificate with \"remote error: tls: bad certificate\" or \"client certificate authentication failed\")";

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

/// As [`read`], for a start. Under etcd's rules, a new member of a cluster of several refuses a certificate that peers
/// with the same settings would refuse.
pub fn load(config: &Config) -> Result<Option<TlsLoader>, IdentityError> {
    let Some((loader, files)) = read(config)?.zip(config.tls.as_ref()) else { return Ok(None) };
    let path = files.certificate.display();
    // The others get a warning. A single member works with any certificate. One that has data may have worked with this
    // one: its peers may have other settings, and it is enough that one side can dial.
    let is_new = || matches!(NodeRecord::read(&config.data_dir), Ok(None));
    let refusal = refusal_by_peers(config, loader.identity());
    match refusal.filter(|_| config.members.len() > 1 && is_new()) {
        Some(refusal) => Err(TlsError::Unusable(format!("{path}: {refusal}; {REMEDY}")).into()),
        None => Ok(Some(loader)),
    }
}

/// Reads and checks the certificate, its key and the authorities; `None` if the node has no such files. It does not look
/// at the data directory.
pub fn read(config: &Config) -> Result<Option<TlsLoader>, IdentityError> {
    let Some(files) = config.tls.clone() else { return Ok(None) };
    let path = files.certificate.display().to_string();
    let mut options = LoadOptions::default();
    options.revocation_lists.clone_from(&config.revocation_lists);
    if let Some(lists) = config.lists_of_etcd_port() {
        options.shared_lists.add(lists.clone());
    }
    options.client_ca.clone_from(&config.client_ca);
    options.dialling.clone_from(&config.dialling_files);
    let loader = if config.peer_rules == PeerRules::Uri {
        TlsLoader::load_with(files, options).map_err(with_remedy)?
    } else {
        let (bits, certificate) = (rsa_bits(config), files.certificate.clone());
        options.holder = Some(holder(config));
        #[cfg(feature = "openssl")]
        options.second_library.replace(second_library::with(&bits));
        let loaded = TlsLoader::load_with(files, options);
        loaded.map_err(|error| key_sizes::explained(error, &certificate, &bits))?
    };
    let found = loader.identity().identity().clone();
    if found != holder(config) {
        let (cluster, node) = (config.cluster, config.node);
        return Err(IdentityError::NotOurs { cluster, node, path, holder: found });
    }
    Ok(Some(loader))
}

/// The identity of the node.
pub(crate) const fn holder(config: &Config) -> PeerIdentity {
    PeerIdentity::Node { cluster: config.cluster, node: config.node }
}

/// Warnings about who will refuse the certificate of the node. The peers are taken to have the same settings.
pub fn warnings(config: &Config, certificate: &TlsIdentity) -> Vec<String> {
    let mut warnings = Vec::from_iter(refusal_by_peers(config, certificate));
    let own = config.members.iter().find(|member| NodeId(member.id) == config.node);
    if !certificate.names_its_holder() && own.is_some_and(|own| !own.client.is_empty()) {
        let text = format!(
            "native clients refuse this node, and so do the commands of {PROGRAM}: it has no certificate \
                    with its raft:// URI; use etcd's API"
        );
        warnings.push(text);
    }
    warnings
}

/// Why peers with the same settings would refuse the certificate under etcd's rules.
fn refusal_by_peers(config: &Config, certificate: &TlsIdentity) -> Option<String> {
    let PeerRules::Address(rules) = &config.peer_rules else { return None };
    let own = config.members.iter().find(|member| NodeId(member.id) == config.node)?;
    let reason = certificate.refusal_at(&own.peer, rules)?;
    // The address of a member may have been changed while it was down.
    let mut advertised = config.services.peer_urls.iter().filter_map(|url| url.split_once("://"));
    let has_moved = advertised.any(|(_, address)| certificate.refusal_at(address, rules).is_none());
    let is_refused = config.bootstrap || !has_moved;
    // The verification of a chain takes a key of another size for a wrong or an unknown signature.
    let bits = rsa_bits(config);
    let size =
        config.tls.as_ref().and_then(|it| key_sizes::refusal(&[&it.certificate, &it.ca], &bits));
    let reason = [size, Some(reason)].into_iter().flatten().collect::<Vec<_>>().join("; ");
    is_refused.then(|| one_line(format_args!("peers refuse this node at {}: {reason}", own.peer)))
}

/// The sizes of RSA keys for peers under etcd's rules. Ports for clients that use the node's certificate
/// share them, and must not accept short keys.
fn rsa_bits(config: &Config) -> RangeInclusive<u32> {
    let port = config
        .etcd
        .as_ref()
        .filter(|port| port.security != EtcdSecurity::Plain || !port.https.is_empty());
    let serves_clients =
        config.listen.client.is_some() || port.is_some_and(|port| port.files.is_none());
    if serves_clients || config.client_ca.is_some() { SAFE_BITS } else { BITS }
}

fn with_remedy(error: TlsError) -> IdentityError {
    let lacks_uri =
        matches!(error, TlsError::NoIdentity { source: tls::IdentityError::Missing { .. }, .. });
    if lacks_uri { IdentityError::NoUri(error) } else { error.into() }
}
