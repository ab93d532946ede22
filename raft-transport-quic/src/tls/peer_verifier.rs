//! Verifies the certificate of the other side of a QUIC connection under the rules for peers.

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DistinguishedName, Error};

use super::crypto::Crypto;
use super::current::Current;
use super::peer_rules::PeerRules;
use super::verify::refused;

/// Adds the rules to the verification of the chain. A refusal ends the handshake, and both sides get its reason.
#[derive(Debug)]
pub(super) struct PeerVerifier {
    pub(super) current: Current,
    pub(super) rules: PeerRules,
}

impl PeerVerifier {
    fn crypto(&self) -> Crypto {
        self.current.loaded().crypto
    }

    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        dialled: Option<&str>,
        verify_chain: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        match &self.rules {
            PeerRules::Uri => verify_chain(),
            PeerRules::Address(rules) => {
                verify_chain()?;
                rules.check(certificate, dialled).map_err(refused)
            }
            PeerRules::Unauthenticated => Ok(()),
        }
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify_chain = || self.current.loaded().verify_dialled(end_entity, intermediates, now);
        self.verify(end_entity, Some(&server_name.to_str()), verify_chain)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_methods!();
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verify_chain = || self.current.loaded().verify_dialling(end_entity, intermediates, now);
        self.verify(end_entity, None, verify_chain)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_methods!();
}
