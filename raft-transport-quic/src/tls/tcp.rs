//! Certificates for TLS over TCP.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{DistinguishedName, Error, ServerConfig};

use super::ciphers::Ciphers;
use super::crypto::{Crypto, provider};
use super::current::Current;
use super::error::TlsError;
use super::loaded::expiry_warning;
use super::own::TlsIdentity;
use super::tcp_files::{TcpLoaded, is_valid_for_host};

/// Whether a client must present a certificate. One that it presents is verified in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientCertificates {
    /// The handshake fails without one.
    Required,
    /// The application authenticates other clients.
    Optional,
}

/// The certificate of a server over TCP, and the authorities of its clients: those of a [`TlsIdentity`], or of a
/// [`TcpLoader`](super::TcpLoader). It follows their renewals.
#[derive(Clone, Debug)]
pub struct TcpCertificate(pub(super) Source);

#[derive(Clone, Debug)]
pub(super) enum Source {
    Node(TlsIdentity),
    Own(Current<TcpLoaded>),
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
    TcpCertificate::from(identity.clone()).server_config(clients, &Ciphers::default())
}

impl TlsIdentity {
    /// As [`TlsIdentity::until_refused`], for the certificate chain of a client over TCP. The connection outlasts
    /// an expiry if this was also called with a renewed certificate that has the same key and the same names.
    pub async fn until_client_refused(&self, chain: &[CertificateDer<'_>]) -> String {
        self.current().until_client_refused(chain, UnixTime::now).await
    }
}

impl TcpCertificate {
    /// The configuration of a server. The caller reads who a client is from its certificate.
    ///
    /// # Errors
    /// When the cryptographic provider supports none of the suites.
    pub fn server_config(
        &self,
        clients: ClientCertificates,
        ciphers: &Ciphers,
    ) -> Result<ServerConfig, TlsError> {
        let provider =
            CryptoProvider { cipher_suites: ciphers.suites.clone(), ..(*provider()).clone() };
        let server = Arc::new(Server { source: self.0.clone(), clients });
        let versions: Vec<_> = ciphers.suites.iter().map(|suite| suite.version()).collect();
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&versions)
            .map_err(|error| TlsError::Unusable(error.to_string()))?
            .with_client_cert_verifier(server.clone())
            .with_cert_resolver(server);
        // A resumed session would skip the revocation lists.
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// As [`TlsIdentity::until_client_refused`].
    pub async fn until_client_refused(&self, chain: &[CertificateDer<'_>]) -> String {
        match &self.0 {
            Source::Node(identity) => identity.until_client_refused(chain).await,
            Source::Own(own) => own.until_client_refused(chain, UnixTime::now).await,
        }
    }

    /// As [`TlsIdentity::is_valid_for_host`].
    #[must_use]
    pub fn is_valid_for_host(&self, host: &str) -> bool {
        match &self.0 {
            Source::Node(identity) => identity.is_valid_for_host(host),
            Source::Own(own) => is_valid_for_host(&own.loaded().certified_key.cert[0], host),
        }
    }

    /// As [`TlsIdentity::not_after`].
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        match &self.0 {
            Source::Node(identity) => identity.not_after(),
            Source::Own(own) => own.loaded().validity.1,
        }
    }

    /// As [`TlsIdentity::authority_not_after`].
    #[must_use]
    pub fn authority_not_after(&self) -> SystemTime {
        match &self.0 {
            Source::Node(identity) => identity.authority_not_after(),
            Source::Own(own) => own.loaded().authority_not_after,
        }
    }

    /// As [`TlsIdentity::revocation_warnings`].
    #[must_use]
    pub fn revocation_warnings(&self) -> Vec<String> {
        match &self.0 {
            Source::Node(identity) => identity.revocation_warnings(),
            Source::Own(own) => own.loaded().lists.warnings().to_vec(),
        }
    }

    /// As [`TlsIdentity::expiry_warning`].
    #[must_use]
    pub fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        match &self.0 {
            Source::Node(identity) => identity.expiry_warning(now),
            Source::Own(own) => {
                let own = own.loaded();
                expiry_warning(
                    &own.files.certificate,
                    &own.certified_key.cert[0],
                    own.validity,
                    now,
                )
            }
        }
    }
}

impl From<TlsIdentity> for TcpCertificate {
    fn from(identity: TlsIdentity) -> Self {
        Self(Source::Node(identity))
    }
}

/// What TLS requests for each handshake.
#[derive(Debug)]
struct Server {
    source: Source,
    clients: ClientCertificates,
}

impl Server {
    fn crypto(&self) -> Crypto {
        match &self.source {
            Source::Node(identity) => identity.current().loaded().crypto,
            Source::Own(own) => own.loaded().crypto,
        }
    }
}

impl ResolvesServerCert for Server {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match &self.source {
            Source::Node(identity) => identity.current().resolve(hello),
            Source::Own(own) => Some(Arc::clone(&own.loaded().certified_key)),
        }
    }
}

impl ClientCertVerifier for Server {
    fn offer_client_auth(&self) -> bool {
        self.client_auth_mandatory()
            || !matches!(&self.source, Source::Own(own) if own.loaded().files.ca.is_none())
    }

    fn client_auth_mandatory(&self) -> bool {
        self.clients == ClientCertificates::Required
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
        match &self.source {
            Source::Node(identity) => {
                identity.current().loaded().verify_dialling(end_entity, intermediates, now)?;
            }
            Source::Own(own) => own.loaded().verify_client(end_entity, intermediates, now)?,
        }
        Ok(ClientCertVerified::assertion())
    }

    handshake_methods!();
}
