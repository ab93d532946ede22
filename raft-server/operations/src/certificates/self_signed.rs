//! A certificate for a node that runs without any.

use raft_transport_quic::tls::issuer::Template;
use raft_transport_quic::tls::{PeerIdentity, TlsError, TlsIdentity};

/// What a node that verifies certificates logs about this one.
const SUBJECT: &str = "a node that runs without certificates";

/// A certificate with a new key, which exists only in memory. It expires in the year 4096.
pub fn issue(holder: PeerIdentity) -> Result<TlsIdentity, TlsError> {
    let unusable = |error: rcgen::Error| TlsError::Unusable(error.to_string());
    let issued = Template::new(SUBJECT).self_signed().map_err(unusable)?;
    TlsIdentity::self_signed(holder, &issued.pem(), &issued.key_pem())
}
