//! Authorities that issue the certificates of clients, and no others.

use std::borrow::Cow;

use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, Der};

use super::verify::ClientVerifier;

/// The authorities of clients, if they differ from those of nodes.
#[derive(Debug)]
pub(super) struct ClientAuthorities {
    /// For certificates that name a client.
    pub(super) verifier: ClientVerifier,
    /// The public keys of those that are no authorities of nodes.
    keys: Vec<Der<'static>>,
}

impl ClientAuthorities {
    pub(super) fn new(
        verifier: ClientVerifier,
        of_clients: &RootCertStore,
        of_nodes: &RootCertStore,
    ) -> Self {
        let is_of_nodes =
            |key: &Der<'_>| of_nodes.roots.iter().any(|root| root.subject_public_key_info == *key);
        let keys = of_clients.roots.iter().map(|root| root.subject_public_key_info.clone());
        Self { verifier, keys: keys.filter(|key| !is_of_nodes(key)).collect() }
    }

    /// The intermediate certificates that may be in the chain of a node. An authority of nodes may have
    /// certified one of clients, which must not make nodes for that reason.
    pub(super) fn for_node<'a, 'der>(
        authorities: Option<&Self>,
        intermediates: &'a [CertificateDer<'der>],
    ) -> Cow<'a, [CertificateDer<'der>]> {
        let Some(Self { keys, .. }) = authorities else { return Cow::Borrowed(intermediates) };
        let is_permitted = |certificate: &&CertificateDer<'der>| {
            webpki::anchor_from_trusted_cert(certificate)
                .is_ok_and(|found| !keys.iter().any(|key| **key == *found.subject_public_key_info))
        };
        intermediates.iter().filter(is_permitted).cloned().collect()
    }
}
