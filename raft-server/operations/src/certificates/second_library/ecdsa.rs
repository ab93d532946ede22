//! The forms of ECDSA that Go has and ring lacks: the curve P-521, and SHA-512 with every curve.

use std::sync::LazyLock;

use openssl::bn::BigNumContext;
use openssl::ec::{EcGroup, EcKey, EcPoint};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::sign::{Signer as DigestSigner, Verifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::crypto::ring::default_provider;
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
    alg_id,
};

/// Those of ring, followed by [`FURTHER`].
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let of_ring = default_provider().signature_verification_algorithms;
    let extended = |known: Algorithms, scheme: Option<SignatureScheme>| -> Algorithms {
        let mut all = known.to_vec();
        for further in FURTHER.iter().filter(|it| scheme.is_none_or(|own| own == it.hash.scheme)) {
            all.push(further);
        }
        all.leak()
    };
    let none: Algorithms = &[];
    let schemes = of_ring.mapping.iter().copied().chain([(SHA512.scheme, none)]);
    let mapping: Vec<_> =
        schemes.map(|(scheme, known)| (scheme, extended(known, Some(scheme)))).collect();
    WebPkiSupportedAlgorithms { all: extended(of_ring.all, None), mapping: mapping.leak() }
});

/// A private key of the curve P-521.
#[derive(Clone, Debug)]
pub(super) struct P521Key {
    private: PKey<Private>,
    public: Vec<u8>,
}

impl P521Key {
    /// Reads the forms PKCS #8 and SEC 1; `None` for any other kind of key.
    pub(super) fn from_der(der: &[u8]) -> Option<Self> {
        let private = PKey::private_key_from_der(der).ok()?;
        let curve = private.ec_key().ok()?.group().curve_name()?;
        let public = private.public_key_to_der().ok()?;
        (curve == P521.name).then_some(Self { private, public })
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if offered.contains(&SHA512.scheme) { Some(Box::new(self.clone())) } else { None }
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.as_slice().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        DigestSigner::new(MessageDigest::sha512(), &self.private)
            .and_then(|mut signer| signer.sign_oneshot_to_vec(message))
            .map_err(|error| rustls::Error::General(format!("cannot sign with P-521: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        SHA512.scheme
    }
}

pub(super) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    hash: Hash,
}

#[derive(Debug)]
struct Curve {
    name: Nid,
    id: AlgorithmIdentifier,
}

#[derive(Debug)]
struct Hash {
    digest: fn() -> MessageDigest,
    id: AlgorithmIdentifier,
    /// In TLS 1.2 it stands for this hash with any curve.
    scheme: SignatureScheme,
}

impl Ecdsa {
    fn verify(&self, point: &[u8], message: &[u8], signature: &[u8]) -> Result<bool, ErrorStack> {
        let (group, mut context) =
            (EcGroup::from_curve_name(self.curve.name)?, BigNumContext::new()?);
        let point = EcPoint::from_bytes(&group, point, &mut context)?;
        let key = PKey::from_ec_key(EcKey::from_public_key(&group, &point)?)?;
        let mut verifier = Verifier::new((self.hash.digest)(), &key)?;
        verifier.verify_oneshot(signature, message)
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // Go and ring read no other form of a point.
        const UNCOMPRESSED: u8 = 4;
        let is_valid = public_key.first() == Some(&UNCOMPRESSED)
            && self.verify(public_key, message, signature).unwrap_or(false);
        if is_valid { Ok(()) } else { Err(InvalidSignature) }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve.id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.hash.id
    }
}

/// TLS 1.3 uses only the first algorithm of a scheme, which must have the curve in the name of the scheme.
static FURTHER: [Ecdsa; 5] = [
    Ecdsa { curve: P521, hash: SHA512 },
    Ecdsa { curve: P521, hash: SHA384 },
    Ecdsa { curve: P521, hash: SHA256 },
    Ecdsa { curve: P384, hash: SHA512 },
    Ecdsa { curve: P256, hash: SHA512 },
];

const P256: Curve = Curve { name: Nid::X9_62_PRIME256V1, id: alg_id::ECDSA_P256 };
const P384: Curve = Curve { name: Nid::SECP384R1, id: alg_id::ECDSA_P384 };
const P521: Curve = Curve { name: Nid::SECP521R1, id: alg_id::ECDSA_P521 };

const SHA256: Hash = Hash {
    digest: MessageDigest::sha256,
    id: alg_id::ECDSA_SHA256,
    scheme: SignatureScheme::ECDSA_NISTP256_SHA256,
};
const SHA384: Hash = Hash {
    digest: MessageDigest::sha384,
    id: alg_id::ECDSA_SHA384,
    scheme: SignatureScheme::ECDSA_NISTP384_SHA384,
};
const SHA512: Hash = Hash {
    digest: MessageDigest::sha512,
    id: alg_id::ECDSA_SHA512,
    scheme: SignatureScheme::ECDSA_NISTP521_SHA512,
};
