//! The same certificates for TLS over TCP.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};

use super::crypto::provider;
use super::current::Current;
use super::error::TlsError;
use super::own::TlsIdentity;

/// Whether a client must present a certificate. One that it presents is verified in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientCertificates {
    /// The handshake fails without one.
    Required,
    /// The application authenticates other clients.
    Optional,
}

/// The configuration of a TLS 1.2 and 1.3 server over TCP, which follows the renewals of the identity. The caller
/// checks the [`PeerIdentity`](super::PeerIdentity) in the certificate of each client.
///
/// # Errors
/// When the cryptographic provider supports neither version.
pub fn tcp_server_config(
    identity: &TlsIdentity,
    clients: ClientCertificates,
) -> Result<ServerConfig, TlsError> {
    let current = identity.current();
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsError::Unusable(error.to_string()))?
        .with_client_cert_verifier(Arc::new(Verifier(current.clone(), clients)))
        .with_cert_resolver(Arc::new(current.clone()));
    // A resumed session would skip the revocation lists.
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

impl TlsIdentity {
    /// As [`TlsIdentity::until_refused`], for the certificate chain of a client over TCP.
    pub async fn until_client_refused(&self, chain: &[CertificateDer<'_>]) -> String {
        self.current().until_refused(chain, quinn::Side::Server, UnixTime::now).await
    }
}

#[derive(Debug)]
struct Verifier(Current, ClientCertificates);

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.1 == ClientCertificates::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
