//! A client over TCP that verifies its server under etcd's rules.

use std::path::Path;
use std::sync::Arc;

use quinn::Side;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, Error};

use super::crypto::{Crypto, provider};
use super::error::TlsError;
use super::etcd_trust::EtcdTrust;
use super::files::{TlsFiles, read};
use super::loaded::{certificates, certified_key, trusted};
use super::peer_rules::AddressRules;
use super::second_library::SecondLibrary;
use super::verify::{ServerVerifier, refused};

/// The configuration of a TLS 1.2 and 1.3 client of a server such as that of a [`TcpLoader`](super::TcpLoader). The
/// server's certificate must be of an authority in the file `ca`, and must name the dialled host. `own` has the files
/// of the client's certificate and of its key. The files are read once.
///
/// # Errors
/// The first problem, with the file that has it.
pub fn tcp_client_config(
    ca: &Path,
    own: Option<(&Path, &Path)>,
    second: &'static dyn SecondLibrary,
) -> Result<ClientConfig, TlsError> {
    let crypto = Crypto(Some(second));
    let authorities = certificates("CA certificate", ca, &read("the CA file", ca)?)?;
    let roots = trusted(ca, &authorities)?;
    let trust = EtcdTrust::new(&authorities, &roots, None, crypto);
    let verifier = HostVerifier { webpki: ServerVerifier::new(roots, provider()), trust, crypto };
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| TlsError::Unusable(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = own else { return Ok(builder.with_no_client_auth()) };
    let chain = certificates("certificate", certificate, &read("the certificate", certificate)?)?;
    let files = TlsFiles { ca: ca.into(), certificate: certificate.into(), key: key.into() };
    let certified = certified_key(&files, chain, &read("the private key", key)?, crypto)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified))))
}

/// Verifies the chain of a server, and that it names the dialled host.
#[derive(Debug)]
struct HostVerifier {
    webpki: ServerVerifier,
    trust: EtcdTrust,
    crypto: Crypto,
}

impl HostVerifier {
    const fn crypto(&self) -> Crypto {
        self.crypto
    }
}

impl ServerCertVerifier for HostVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let by_webpki = || self.webpki.verify(end_entity, intermediates, now);
        self.trust.verify((end_entity, intermediates), Side::Client, now, by_webpki)?;
        AddressRules::default().check(end_entity, Some(&server_name.to_str())).map_err(refused)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_methods!();
}
