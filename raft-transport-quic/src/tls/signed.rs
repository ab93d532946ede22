//! Who has signed a certificate or a revocation list.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use webpki::RawPublicKeyEntity;
use x509_parser::asn1_rs::Any;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::crypto::Crypto;

/// The fields by which a certificate is tied to its issuer and to revocation lists. Names are in DER form.
#[derive(Debug)]
pub(super) struct Signed {
    pub(super) der: Vec<u8>,
    pub(super) subject: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) serial: BigUint,
    pub(super) key: Vec<u8>,
    /// The object identifier of the kind of its key.
    key_kind: Vec<u8>,
    crypto: Crypto,
}

impl Signed {
    /// `None` if one of the certificates is malformed.
    pub(super) fn all<'a, 'der: 'a>(
        certificates: impl IntoIterator<Item = &'a CertificateDer<'der>>,
        crypto: Crypto,
    ) -> Option<Vec<Self>> {
        let parse = |der: &CertificateDer<'_>| {
            let (_, fields) = X509Certificate::from_der(der).ok()?;
            Some(Self {
                der: der.to_vec(),
                subject: fields.subject().as_raw().to_vec(),
                issuer: fields.issuer().as_raw().to_vec(),
                serial: fields.serial.clone(),
                key: fields.public_key().raw.to_vec(),
                key_kind: fields.public_key().algorithm.algorithm.as_bytes().to_vec(),
                crypto,
            })
        };
        certificates.into_iter().map(parse).collect()
    }

    /// Whether its key has signed a certificate or a list, with one of the algorithms of a handshake.
    pub(super) fn has_signed(&self, der: &[u8]) -> bool {
        let key = SubjectPublicKeyInfoDer::from(&self.key[..]);
        let (Ok(key), Some([content, algorithm, signature])) =
            (RawPublicKeyEntity::try_from(&key), parts(der))
        else {
            return false;
        };
        let mut named = self.algorithms().filter(|it| *it.signature_alg_id() == *algorithm);
        named.any(|algorithm| key.verify_signature(algorithm, content, signature).is_ok())
    }

    /// Whether its key may have signed a certificate in a way that cannot be verified, such as with SHA-1.
    pub(super) fn may_have_signed(&self, der: &[u8]) -> bool {
        let Some([_, algorithm, _]) = parts(der) else { return false };
        // The identifiers of RSA, of elliptic curves and of EdDSA each begin as those of their signatures do.
        let is_of_kind = algorithm.iter().skip(2).zip(&self.key_kind).take(4).all(|(a, b)| a == b);
        is_of_kind && !self.algorithms().any(|it| *it.signature_alg_id() == *algorithm)
    }

    /// The algorithms with which its signatures can be verified. With ring alone, a key of P-521 has none.
    pub(super) fn algorithms(
        &self,
    ) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
        let fields =
            Any::from_der(&self.key).ok().and_then(|(_, key)| Any::from_der(key.data).ok());
        let of_key = fields.map(|(_, algorithm)| algorithm.data).unwrap_or_default();
        let all = self.crypto.of_authorities();
        all.iter().copied().filter(move |it| *it.public_key_alg_id() == *of_key)
    }
}

/// The signed content, the algorithm and the signature (RFC 5280 §4.1.1 and §5.1.1).
fn parts(der: &[u8]) -> Option<[&[u8]; 3]> {
    let whole = Any::from_der(der).ok()?.1.data;
    let (rest, _) = Any::from_der(whole).ok()?;
    let content = whole.strip_suffix(rest)?;
    let (rest, algorithm) = Any::from_der(rest).ok()?;
    let (_, bits) = Any::from_der(rest).ok()?;
    Some([content, algorithm.data, bits.data.strip_prefix(&[0])?])
}
