//! Verifies certificate chains and describes what is wrong with one.
//!
//! A chain must lead to one of the trusted authorities and be valid now. Revocations and the server name of the
//! handshake are not verified here. The identity of the holder is the
//! certificate's `raft://` name, which [`super::peer_identity`] reads and the caller must check
//! before it sends or reads application data.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, OtherError, RootCertStore};

use super::error::TlsError;
use super::holder::Holder;

/// Verifies the chain of a dialled node.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

/// Verifies the chain of a dialling node or client. A connection without a certificate is refused.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    webpki: Arc<dyn ClientCertVerifier>,
}

impl ServerVerifier {
    pub(super) const fn new(roots: Arc<RootCertStore>, provider: Arc<CryptoProvider>) -> Self {
        Self { roots, provider }
    }

    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let explained = |error| explain(error, end_entity);
        let certificate = ParsedCertificate::try_from(end_entity).map_err(explained)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.roots,
            intermediates,
            now,
            self.provider.signature_verification_algorithms.all,
        )
        .map_err(explained)
    }
}

impl ClientVerifier {
    pub(super) fn new(
        roots: Arc<RootCertStore>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let webpki = WebPkiClientVerifier::builder_with_provider(roots, provider)
            .build()
            .map_err(|error| TlsError::Unusable(error.to_string()))?;
        Ok(Self { webpki })
    }

    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let verified = self.webpki.verify_client_cert(end_entity, intermediates, now);
        verified.map(drop).map_err(|error| explain(error, end_entity))
    }
}

/// What is wrong with a chain. The text is the reason of the close, so the refused side receives it
/// too.
struct ChainError {
    text: String,
    /// The cause is a date or the issuer, and not a form that webpki does not support.
    is_plain: bool,
}

impl ChainError {
    fn into_error(self) -> Error {
        Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(self))))
    }
}

impl fmt::Display for ChainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ChainError {
    // rustls prints unknown certificate errors in their debug form.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl StdError for ChainError {}

fn explain(error: Error, certificate: &CertificateDer<'_>) -> Error {
    let Error::InvalidCertificate(problem) = error else { return error };
    let is_plain = matches!(
        problem,
        CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. }
            | CertificateError::UnknownIssuer
            | CertificateError::BadSignature
    );
    ChainError { text: describe(&problem, certificate), is_plain }.into_error()
}

/// Whether webpki has refused a chain for a cause that also holds with a second library.
pub(super) fn has_plain_cause(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) = error else {
        return false;
    };
    cause.downcast_ref::<ChainError>().is_some_and(|it| it.is_plain)
}

/// The error with which a handshake ends, so that both sides get this text.
pub(super) fn refused(text: String) -> Error {
    ChainError { text, is_plain: false }.into_error()
}

/// The text of [`explain`].
pub(super) fn reason(error: &Error) -> String {
    if let Error::InvalidCertificate(CertificateError::Other(OtherError(reason))) = error {
        return reason.to_string();
    }
    error.to_string()
}

#[allow(
    clippy::wildcard_enum_match_arm,
    reason = "an enum of another crate that grows; the rest is described by its own text"
)]
pub(super) fn describe(problem: &CertificateError, certificate: &CertificateDer<'_>) -> String {
    let holder = Holder::of(certificate);
    let subject = &holder.subject;
    match problem {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            format!("the certificate of {subject} expired on {}", holder.not_after)
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            format!("the certificate of {subject} is not valid before {}", holder.not_before)
        }
        CertificateError::UnknownIssuer => format!(
            "the certificate of {subject} was issued by {}, which is not a trusted authority here",
            holder.issuer
        ),
        CertificateError::BadSignature => format!(
            "the certificate of {subject} claims to be from {}, but a trusted authority of that \
             name did not sign it",
            holder.issuer
        ),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => format!(
            "the certificate of {subject} is signed in a way that is not supported, such as with SHA-1 or P-521"
        ),
        CertificateError::Other(OtherError(cause)) => match cause.downcast_ref() {
            Some(webpki::Error::UnsupportedCertVersion) => format!(
                "the certificate of {subject} is of X.509 version 1, which is not supported: issue it with an \
                 extension, such as extendedKeyUsage"
            ),
            Some(webpki::Error::CaUsedAsEndEntity) => {
                format!(
                    "the certificate of {subject} is that of an authority: issue it without CA:TRUE"
                )
            }
            _ => format!("the certificate of {subject} is not acceptable: {problem}"),
        },
        other => format!("the certificate of {subject} is not acceptable: {other}"),
    }
}
