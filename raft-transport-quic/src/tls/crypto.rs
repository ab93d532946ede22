//! The implementation of cryptography.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The provider for every TLS configuration of this crate, whatever the default of the process is.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The methods with which a verifier of certificates checks the signatures of a handshake.
///
/// rustls has one trait for verifiers of servers and another for verifiers of clients. Both require these methods.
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
