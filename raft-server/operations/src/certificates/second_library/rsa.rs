//! The RSA keys that Go has and ring lacks: ring verifies none below 2048 bits, and signs with none above 4096.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{HasPublic, Id, PKey, Private};
use openssl::rsa::{Padding, Rsa};
use openssl::sign::{RsaPssSaltlen, Signer as DigestSigner, Verifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};

use super::ecdsa::{self, Algorithms};
use crate::certificates::key_sizes::{BITS, SAFE_BITS};

/// [`ecdsa::ALGORITHMS`], in which RSA also takes short keys. They are replaced and not added, because rustls tries only
/// the first algorithm that fits a kind of key.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let widened = |known: Algorithms| -> Algorithms {
        known.iter().copied().map(with_short_keys).collect::<Vec<_>>().leak()
    };
    let known = *ecdsa::ALGORITHMS;
    let mapping: Vec<_> = known.mapping.iter().map(|&(scheme, of)| (scheme, widened(of))).collect();
    WebPkiSupportedAlgorithms { all: widened(known.all), mapping: mapping.leak() }
});

/// A private RSA key.
#[derive(Debug)]
pub(super) struct RsaKey {
    private: PKey<Private>,
    public: Vec<u8>,
}

impl RsaKey {
    /// Reads the forms PKCS #8 and PKCS #1; `None` for any other kind or size of key, and for a damaged key.
    pub(super) fn from_der(der: &[u8], bits: &RangeInclusive<u32>) -> Option<Self> {
        let private = PKey::private_key_from_der(der).ok().filter(|it| is_accepted(it, bits))?;
        let public = private.public_key_to_der().ok()?;
        let signature = FORMS[0].sign(&private, &public).ok()?;
        FORMS[0].verify(&private, &public, &signature).ok()?.then_some(Self { private, public })
    }
}

impl SigningKey for RsaKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        // PSS needs room for the hash and for a salt of the same size (RFC 8017 §9.1.1).
        let fits = |form: &Form| {
            form.padding != Padding::PKCS1_PSS
                || self.private.size() >= 2 * (form.digest)().size() + 2
        };
        let form = FORMS.iter().find(|form| offered.contains(&form.scheme) && fits(form))?;
        Some(Box::new(RsaSigner { private: self.private.clone(), form }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.as_slice().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct RsaSigner {
    private: PKey<Private>,
    form: &'static Form,
}

impl Signer for RsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signed = self.form.sign(&self.private, message);
        signed.map_err(|error| rustls::Error::General(format!("cannot sign with RSA: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        self.form.scheme
    }
}

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// An algorithm of ring, and OpenSSL for the keys that are too short for ring.
#[derive(Debug)]
struct WithShortKeys {
    of_ring: Algorithm,
    form: &'static Form,
}

fn with_short_keys(of_ring: Algorithm) -> Algorithm {
    // An identifier of PKCS #1 may lack its empty parameters.
    let id = of_ring.signature_alg_id();
    let Some(form) = FORMS.iter().find(|form| form.id.starts_with(&id)) else { return of_ring };
    let widened: &'static WithShortKeys = Box::leak(Box::new(WithShortKeys { of_ring, form }));
    widened
}

impl WithShortKeys {
    fn verify(&self, der: &[u8], message: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
        let key = Rsa::public_key_from_der_pkcs1(der)?;
        // OpenSSL also reads negative numbers and shortened signatures. Go does not.
        let is_strict = key.public_key_to_der_pkcs1()? == der;
        let key = PKey::from_rsa(key)?;
        Ok(is_strict
            && signature.len() == key.size()
            && key.bits() < *SAFE_BITS.start()
            && is_accepted(&key, &BITS)
            && self.form.verify(&key, message, signature)?)
    }
}

impl SignatureVerificationAlgorithm for WithShortKeys {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let is_valid = self.of_ring.verify_signature(public_key, message, signature).is_ok()
            || self.verify(public_key, message, signature).unwrap_or(false);
        if is_valid { Ok(()) } else { Err(InvalidSignature) }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.of_ring.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.of_ring.signature_alg_id()
    }
}

/// Whether it is an RSA key of such a size, with an exponent that Go accepts: odd, above 1 and below 2^31.
fn is_accepted<T: HasPublic>(key: &PKey<T>, bits: &RangeInclusive<u32>) -> bool {
    key.id() == Id::RSA
        && bits.contains(&key.bits())
        && key.rsa().is_ok_and(|it| it.e().is_bit_set(0) && (2..=31).contains(&it.e().num_bits()))
}

/// A padding with a hash.
#[derive(Debug)]
struct Form {
    padding: Padding,
    digest: fn() -> MessageDigest,
    id: AlgorithmIdentifier,
    scheme: SignatureScheme,
}

impl Form {
    const fn pss(
        digest: fn() -> MessageDigest,
        id: AlgorithmIdentifier,
        scheme: SignatureScheme,
    ) -> Self {
        Self { padding: Padding::PKCS1_PSS, digest, id, scheme }
    }

    const fn pkcs1(
        digest: fn() -> MessageDigest,
        id: AlgorithmIdentifier,
        scheme: SignatureScheme,
    ) -> Self {
        Self { padding: Padding::PKCS1, digest, id, scheme }
    }

    fn sign(&self, key: &PKey<Private>, message: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        let mut signer = DigestSigner::new((self.digest)(), key)?;
        signer.set_rsa_padding(self.padding)?;
        if self.padding == Padding::PKCS1_PSS {
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        signer.sign_oneshot_to_vec(message)
    }

    fn verify<T: HasPublic>(
        &self,
        key: &PKey<T>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<bool, ErrorStack> {
        let mut verifier = Verifier::new((self.digest)(), key)?;
        verifier.set_rsa_padding(self.padding)?;
        if self.padding == Padding::PKCS1_PSS {
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signature, message)
    }
}

/// In the order of preference. The first fits every accepted key.
static FORMS: [Form; 6] = [
    Form::pss(MessageDigest::sha256, alg_id::RSA_PSS_SHA256, SignatureScheme::RSA_PSS_SHA256),
    Form::pss(MessageDigest::sha384, alg_id::RSA_PSS_SHA384, SignatureScheme::RSA_PSS_SHA384),
    Form::pss(MessageDigest::sha512, alg_id::RSA_PSS_SHA512, SignatureScheme::RSA_PSS_SHA512),
    Form::pkcs1(MessageDigest::sha256, alg_id::RSA_PKCS1_SHA256, SignatureScheme::RSA_PKCS1_SHA256),
    Form::pkcs1(MessageDigest::sha384, alg_id::RSA_PKCS1_SHA384, SignatureScheme::RSA_PKCS1_SHA384),
    Form::pkcs1(MessageDigest::sha512, alg_id::RSA_PKCS1_SHA512, SignatureScheme::RSA_PKCS1_SHA512),
];
