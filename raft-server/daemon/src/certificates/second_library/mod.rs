//! OpenSSL, for the certificates that Go accepts and that webpki or ring cannot handle
//! (docs/internals/decisions/0023-openssl-for-the-certificates-of-etcd.md).

mod ecdsa;
mod paths;

use std::sync::Arc;

use raft_transport_quic::tls::{PathFinder, SecondLibrary};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::sign::SigningKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// The second library under etcd's rules.
#[derive(Clone, Copy, Debug)]
pub struct OpenSsl;

impl SecondLibrary for OpenSsl {
    fn algorithms(&self) -> WebPkiSupportedAlgorithms {
        *ecdsa::ALGORITHMS
    }

    fn signing_key(&self, key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        Some(Arc::new(ecdsa::P521Key::from_der(key.secret_der())?))
    }

    fn path_finder(&self, trusted: &[CertificateDer<'_>]) -> Box<dyn PathFinder> {
        Box::new(paths::Trusted::new(trusted))
    }
}
