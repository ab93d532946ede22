//! A certificate for a node that has none: QUIC always uses TLS.

use rcgen::{CertificateParams, DnType, KeyPair};

use super::error::TlsError;
use super::files::{Contents, Sources, TlsFiles};
use super::identity::PeerIdentity;
use super::own::TlsIdentity;

/// What a node that verifies certificates logs about this one.
const SUBJECT: &str = "a node that runs without certificates";

impl TlsIdentity {
    /// A certificate with a new key, which exists only in memory, for
    /// [`PeerRules::Unauthenticated`](super::PeerRules::Unauthenticated). It expires in the year 4096 and trusts no
    /// other: a port for clients that is opened with it accepts no certificate of a client.
    ///
    /// # Errors
    /// When the system has no random numbers.
    pub fn self_signed(holder: PeerIdentity) -> Result<Self, TlsError> {
        let unusable = |error: rcgen::Error| TlsError::Unusable(error.to_string());
        let key = KeyPair::generate().map_err(unusable)?;
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, SUBJECT);
        let certificate = params.self_signed(&key).map_err(unusable)?.pem().into_bytes();
        let contents = Contents {
            ca: certificate.clone(),
            certificate,
            key: key.serialize_pem().into_bytes(),
            revocation_lists: None,
            client_ca: None,
        };
        let [ca, certificate, key] = ["in memory"; 3].map(Into::into);
        let sources = Sources::of(TlsFiles { ca, certificate, key });
        Self::new(&Sources { holder: Some(holder), ..sources }, &contents)
    }
}
