//! Certificates in the files `STEM.pem` and `STEM.key`, and TLS clients over TCP that present them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_transport_quic::tls::issuer::Issued;
use rustls::client::WantsClientCert;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, SupportedProtocolVersion, WantsVerifier};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

pub(crate) fn write_certificate(stem: &Path, issued: &Issued) {
    std::fs::write(stem.with_extension("pem"), issued.pem()).unwrap();
    std::fs::write(stem.with_extension("key"), issued.key_pem()).unwrap();
}

pub(crate) fn builder(
    versions: &[&'static SupportedProtocolVersion],
) -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    ClientConfig::builder_with_provider(provider).with_protocol_versions(versions).unwrap()
}

/// The authority in a file.
pub(crate) fn roots(ca: &Path) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).unwrap()).unwrap();
    roots
}

/// Completes the configuration of a client, which has no certificate without a stem.
pub(crate) fn presenting(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    stem: Option<PathBuf>,
) -> ClientConfig {
    let Some(stem) = stem else { return builder.with_no_client_auth() };
    let chain = CertificateDer::pem_file_iter(stem.with_extension("pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(stem.with_extension("key")).unwrap();
    builder.with_client_auth_cert(chain.map(Result::unwrap).collect(), key).unwrap()
}
