//! The implementation of cryptography.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, DigitallySignedStruct, Error, InconsistentKeys};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, RawPublicKeyEntity};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::second_library::SecondLibrary;

/// ring, and the second library if there is one.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Crypto(pub(super) Option<&'static dyn SecondLibrary>);

impl Crypto {
    /// The algorithms for the signatures of handshakes.
    pub(super) fn of_handshakes(self) -> WebPkiSupportedAlgorithms {
        self.0.map_or_else(|| provider().signature_verification_algorithms, |it| it.algorithms())
    }

    /// The algorithms for the signatures of certificates and revocation lists.
    pub(super) fn of_authorities(self) -> &'static [&'static dyn SignatureVerificationAlgorithm] {
        self.0.map_or(ALL_VERIFICATION_ALGS, |it| it.algorithms().all)
    }

    /// Loads the private key of the first certificate of a chain.
    pub(super) fn certified_key(
        self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<CertifiedKey, Error> {
        let Some(second) = self.0 else { return CertifiedKey::from_der(chain, key, &provider()) };
        let by_ring = provider().key_provider.load_private_key(key.clone_key());
        let key = by_ring.or_else(|error| second.signing_key(&key).ok_or(error))?;
        let certified = public_key(&chain[0])?;
        if key.public_key().is_none_or(|own| own[..] != certified[..]) {
            return Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch));
        }
        Ok(CertifiedKey::new(chain, key))
    }

    pub(super) fn verify_tls12_signature(
        self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = self.of_handshakes();
        if self.leaves_to_webpki(certificate) {
            return rustls::crypto::verify_tls12_signature(
                message,
                certificate,
                signed,
                &algorithms,
            );
        }
        // rustls has no function for a bare key in this version.
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let of_scheme = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut named = of_scheme.flat_map(|(_, named)| named.iter());
        if named.any(|it| key.verify_signature(*it, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    pub(super) fn verify_tls13_signature(
        self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = self.of_handshakes();
        if self.leaves_to_webpki(certificate) {
            return rustls::crypto::verify_tls13_signature(
                message,
                certificate,
                signed,
                &algorithms,
            );
        }
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &algorithms)
    }

    /// False if there is a second library and webpki cannot read the certificate, as one of version 1.
    pub(super) fn leaves_to_webpki(self, certificate: &CertificateDer<'_>) -> bool {
        self.0.is_none() || EndEntityCert::try_from(certificate).is_ok()
    }
}

fn public_key(der: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let (_, certificate) =
        X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
    Ok(certificate.public_key().raw.to_vec().into())
}

/// The provider for every TLS configuration of this crate, whatever the default of the process is.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The methods with which a verifier of certificates checks the signatures of a handshake.
///
/// rustls has one trait for verifiers of servers and another for verifiers of clients. Both require these methods.
/// The verifier needs a method `crypto`, which returns its [`Crypto`].
macro_rules! handshake_methods {
    () => {
        handshake_methods!(verify_tls12_signature);
        handshake_methods!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.crypto().of_handshakes().supported_schemes()
        }
    };
    ($verify:ident) => {
        fn $verify(
            &self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signature: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            self.crypto().$verify(message, certificate, signature)
        }
    };
}

/// The same methods with ring alone, for the verifiers of other crates.
#[doc(hidden)]
#[macro_export]
macro_rules! signature_methods {
    () => {
        $crate::signature_methods!(verify_tls12_signature);
        $crate::signature_methods!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            let provider = rustls::crypto::ring::default_provider();
            provider.signature_verification_algorithms.supported_schemes()
        }
    };
    ($verify:ident) => {
        fn $verify(
            &self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signature: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            let provider = rustls::crypto::ring::default_provider();
            let algorithms = &provider.signature_verification_algorithms;
            rustls::crypto::$verify(message, certificate, signature, algorithms)
        }
    };
}
