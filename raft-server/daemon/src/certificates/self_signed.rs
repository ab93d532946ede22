//! A certificate for a node that runs without any.

use raft_transport_quic::tls::{PeerIdentity, TlsError, TlsIdentity};
use rcgen::{CertificateParams, DnType, KeyPair};

/// What a node that verifies certificates logs about this one.
const SUBJECT: &str = "a node that runs without certificates";

/// A certificate with a new key, which exists only in memory. It expires in the year 4096.
pub(crate) fn issue(holder: PeerIdentity) -> Result<TlsIdentity, TlsError> {
    let unusable = |error: rcgen::Error| TlsError::Unusable(error.to_string());
    let key = KeyPair::generate().map_err(unusable)?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, SUBJECT);
    let certificate = params.self_signed(&key).map_err(unusable)?;
    TlsIdentity::self_signed(holder, &certificate.pem(), &key.serialize_pem())
}
