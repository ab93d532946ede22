//! OpenSSL, for the certificates that Go accepts and that webpki or ring cannot handle
//! (docs/internals/decisions/0023-openssl-for-the-certificates-of-etcd.md).

mod ecdsa;
mod paths;
mod rsa;

use std::ops::RangeInclusive;
use std::sync::Arc;

use raft_transport_quic::tls::{PathFinder, SecondLibrary};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::sign::SigningKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::key_sizes::{BITS, SAFE_BITS};

/// The second library under etcd's rules.
#[derive(Clone, Copy, Debug)]
pub struct OpenSsl;

impl SecondLibrary for OpenSsl {
    fn algorithms(&self) -> WebPkiSupportedAlgorithms {
        *rsa::ALGORITHMS
    }

    fn signing_key(&self, key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        signing_key(key, &BITS)
    }

    fn path_finder(&self, trusted: &[CertificateDer<'_>]) -> Box<dyn PathFinder> {
        Box::new(paths::Trusted::new(trusted))
    }
}

/// As [`OpenSsl`], without RSA keys below 2048 bits.
#[derive(Clone, Copy, Debug)]
pub(super) struct WithoutShortKeys;

impl SecondLibrary for WithoutShortKeys {
    fn algorithms(&self) -> WebPkiSupportedAlgorithms {
        *ecdsa::ALGORITHMS
    }

    fn signing_key(&self, key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        signing_key(key, &SAFE_BITS)
    }

    fn path_finder(&self, trusted: &[CertificateDer<'_>]) -> Box<dyn PathFinder> {
        OpenSsl.path_finder(trusted)
    }
}

fn signing_key(
    key: &PrivateKeyDer<'_>,
    rsa_bits: &RangeInclusive<u32>,
) -> Option<Arc<dyn SigningKey>> {
    if let Some(key) = ecdsa::P521Key::from_der(key.secret_der()) {
        return Some(Arc::new(key));
    }
    Some(Arc::new(rsa::RsaKey::from_der(key.secret_der(), rsa_bits)?))
}

/// The library for RSA keys of these sizes.
pub(super) fn with(rsa_bits: &RangeInclusive<u32>) -> &'static dyn SecondLibrary {
    if *rsa_bits == BITS { &OpenSsl } else { &WithoutShortKeys }
}
