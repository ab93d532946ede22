//! The certificate of a node that has no files: QUIC always uses TLS.

use super::error::TlsError;
use super::files::{Contents, Sources, TlsFiles};
use super::identity::PeerIdentity;
use super::own::TlsIdentity;

impl TlsIdentity {
    /// A self-signed certificate and its key, both as PEM, for
    /// [`PeerRules::Unauthenticated`](super::PeerRules::Unauthenticated). It trusts no other certificate: a port for
    /// clients that is opened with it accepts none of a client.
    ///
    /// # Errors
    /// When the certificate or the key cannot be used.
    pub fn self_signed(
        holder: PeerIdentity,
        certificate: &str,
        key: &str,
    ) -> Result<Self, TlsError> {
        let contents = Contents {
            ca: certificate.into(),
            certificate: certificate.into(),
            key: key.into(),
            revocation_lists: None,
            shared_lists: Vec::new(),
            client_ca: None,
            dialling: None,
        };
        let [ca, certificate, key] = ["in memory"; 3].map(Into::into);
        let sources = Sources::of(TlsFiles { ca, certificate, key });
        Self::new(&Sources { holder: Some(holder), ..sources }, &contents)
    }
}
