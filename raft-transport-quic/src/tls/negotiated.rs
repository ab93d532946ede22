//! What the TLS handshake of an established connection has negotiated and proved.

use std::net::SocketAddr;
use std::time::SystemTime;

use quinn::Connection;
use quinn::crypto::rustls::HandshakeData;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::certificate_names::CertificateNames;
use super::identity::{IdentityError, PeerIdentity};
use super::loaded::not_after;
use super::protocol::Protocol;

/// The identity in the certificate of the other side of an established connection.
///
/// # Errors
/// When the certificate contains no identity.
pub fn peer_identity(connection: &Connection) -> Result<PeerIdentity, IdentityError> {
    let chain = peer_chain(connection);
    match chain.as_ref().and_then(|chain| chain.first()) {
        Some(certificate) => PeerIdentity::from_certificate(certificate),
        None => Err(IdentityError::Unreadable("the other side presented none".to_owned())),
    }
}

/// The end of the validity of the certificate that the other side of an established connection has presented.
#[must_use]
pub fn peer_not_after(connection: &Connection) -> Option<SystemTime> {
    not_after(peer_chain(connection)?.first()?)
}

/// The names in the certificate of the other side of an established connection.
pub(crate) fn peer_names(connection: &Connection) -> Option<CertificateNames> {
    CertificateNames::of(peer_chain(connection)?.first()?)
}

/// The certificate of the other side, followed by any intermediate ones.
pub(super) fn peer_chain(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>();
    chain.ok().map(|chain| *chain)
}

/// Whether two connections have the same socket or the same key at their other side. Otherwise one of them may belong
/// to somebody who has stolen an earlier key of that node.
///
/// `validated` is the address of the handshake of `one`. Its present address proves nothing: that follows the latest
/// packet (RFC 9000 §9.3). This side has dialled `other`, whose address therefore never changes.
pub(super) fn have_same_holder(
    (one, validated): (&Connection, SocketAddr),
    other: &Connection,
) -> bool {
    let socket = |address: SocketAddr| (address.ip().to_canonical(), address.port());
    let key = |it: &Connection| {
        let chain = peer_chain(it)?;
        let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
        Some(certificate.public_key().raw.to_vec())
    };
    socket(validated) == socket(other.remote_address())
        || key(one).is_some_and(|own| Some(own) == key(other))
}

/// The protocol that an established connection has negotiated; `None` if it is not known here.
#[must_use]
pub fn negotiated_protocol(connection: &Connection) -> Option<Protocol> {
    let data = connection.handshake_data()?.downcast::<HandshakeData>().ok()?;
    let protocol = data.protocol?;
    Protocol::ALL.into_iter().find(|known| known.alpn() == protocol)
}
