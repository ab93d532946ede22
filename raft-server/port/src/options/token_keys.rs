//! The keys and the methods with which tokens are signed (RFC 7518 §3, RFC 8037).

use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use raft_transport_quic::tls::read_pem;
use ring::hmac;
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rustls::SignatureScheme;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::signature_value::EcdsaSigValue;

/// How tokens are signed. It is parsed from its name, such as `RS256`.
#[derive(Clone, Copy, Debug)]
pub struct SignMethod {
    pub(super) name: &'static str,
    kind: Kind,
}

/// The settings of signed tokens. Every member needs the same.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TokenKeys {
    /// The only method that is accepted.
    pub method: SignMethod,
    /// How long a token lasts from its login.
    pub lifetime: Duration,
    /// The private key (PEM), or the secret of an HMAC. Without it tokens are accepted, and none is issued.
    pub private_key: Option<PathBuf>,
    /// The public key, or a certificate with it (PEM).
    pub public_key: Option<PathBuf>,
}

/// Why the keys of tokens cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenKeyError {
    /// The method needs a key that is not given.
    #[error("the method {0} has no key: name the file in priv-key")]
    Missing(&'static str),
    /// A file cannot be read.
    #[error("cannot read the key {path}: {source}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// A file has no key for the method.
    #[error("{path} contains no key for {method}, which needs {needed}")]
    Unsuited {
        /// The file.
        path: PathBuf,
        /// The method.
        method: &'static str,
        /// The kind of key.
        needed: &'static str,
    },
    /// The two keys are no pair.
    #[error("the public key {0} does not belong to the private key")]
    Mismatch(PathBuf),
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Secret(&'static hmac::Algorithm),
    Pair(Family, SignatureScheme, &'static dyn VerificationAlgorithm),
}

#[derive(Clone, Copy, Debug)]
enum Family {
    Rsa,
    /// With the bytes of one number.
    Ecdsa(usize),
    Ed25519,
}

/// The loaded keys.
pub(super) enum Keys {
    Secret(hmac::Key),
    Pair {
        signer: Option<Box<dyn Signer>>,
        public: UnparsedPublicKey<Vec<u8>>,
        /// For ECDSA, the bytes of each of the two numbers in a signature.
        number_bytes: Option<usize>,
    },
}

impl FromStr for SignMethod {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        use SignatureScheme as Scheme;
        let rsa = |scheme, check: &'static dyn VerificationAlgorithm| {
            Kind::Pair(Family::Rsa, scheme, check)
        };
        let ecdsa = |bytes, scheme, check: &'static dyn VerificationAlgorithm| {
            Kind::Pair(Family::Ecdsa(bytes), scheme, check)
        };
        let methods = [
            ("RS256", rsa(Scheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256)),
            ("RS384", rsa(Scheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384)),
            ("RS512", rsa(Scheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512)),
            ("PS256", rsa(Scheme::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256)),
            ("PS384", rsa(Scheme::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384)),
            ("PS512", rsa(Scheme::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512)),
            (
                "ES256",
                ecdsa(32, Scheme::ECDSA_NISTP256_SHA256, &signature::ECDSA_P256_SHA256_FIXED),
            ),
            (
                "ES384",
                ecdsa(48, Scheme::ECDSA_NISTP384_SHA384, &signature::ECDSA_P384_SHA384_FIXED),
            ),
            ("EdDSA", Kind::Pair(Family::Ed25519, Scheme::ED25519, &signature::ED25519)),
            ("HS256", Kind::Secret(&hmac::HMAC_SHA256)),
            ("HS384", Kind::Secret(&hmac::HMAC_SHA384)),
            ("HS512", Kind::Secret(&hmac::HMAC_SHA512)),
        ];
        let (name, kind) =
            methods.into_iter().find(|(name, _)| *name == text).ok_or_else(|| {
                format!(
                    "the method `{text}` is none of {}",
                    methods.map(|(name, _)| name).join(", ")
                )
            })?;
        Ok(Self { name, kind })
    }
}

impl TokenKeys {
    /// Settings that still lack their keys.
    #[must_use]
    pub const fn new(method: SignMethod, lifetime: Duration) -> Self {
        Self { method, lifetime, private_key: None, public_key: None }
    }

    pub(super) fn load(&self) -> Result<Keys, TokenKeyError> {
        let (family, scheme, check) = match self.method.kind {
            Kind::Secret(algorithm) => return self.secret(*algorithm),
            Kind::Pair(family, scheme, check) => (family, scheme, check),
        };
        let (mut signer, mut public) = (None, None);
        if let Some(path) = &self.private_key {
            let pair = private_key(&read_pem(path).map_err(unreadable(path))?, scheme);
            (signer, public) =
                Some(pair.ok_or_else(|| self.unsuited(path, family.needed()))?).unzip();
        }
        if let Some(path) = &self.public_key {
            let key = public_key(&read_pem(path).map_err(unreadable(path))?);
            let key = key.filter(|key| family.has(key));
            let key = key.ok_or_else(|| self.unsuited(path, family.needed()))?;
            if *public.get_or_insert_with(|| key.clone()) != key {
                return Err(TokenKeyError::Mismatch(path.clone()));
            }
        }
        let public = public.ok_or(TokenKeyError::Missing(self.method.name))?;
        let number_bytes = if let Family::Ecdsa(bytes) = family { Some(bytes) } else { None };
        Ok(Keys::Pair { signer, public: UnparsedPublicKey::new(check, public), number_bytes })
    }

    /// All bytes of the file are the secret, as with etcd.
    fn secret(&self, algorithm: hmac::Algorithm) -> Result<Keys, TokenKeyError> {
        let path = self.private_key.as_ref().ok_or(TokenKeyError::Missing(self.method.name))?;
        let secret = std::fs::read(path).map_err(unreadable(path))?;
        if secret.is_empty() {
            return Err(self.unsuited(path, "a secret that is not empty"));
        }
        Ok(Keys::Secret(hmac::Key::new(algorithm, &secret)))
    }

    fn unsuited(&self, path: &Path, needed: &'static str) -> TokenKeyError {
        TokenKeyError::Unsuited { path: path.to_owned(), method: self.method.name, needed }
    }
}

impl Family {
    /// Whether a public key has the length of one of this family.
    const fn has(self, key: &[u8]) -> bool {
        match self {
            Self::Rsa => key.len() > 256,
            Self::Ecdsa(bytes) => key.len() == 1 + 2 * bytes,
            Self::Ed25519 => key.len() == 32,
        }
    }

    const fn needed(self) -> &'static str {
        match self {
            Self::Rsa => "an RSA key of 2048 to 4096 bits, in PEM form without a password",
            Self::Ecdsa(32) => "a key of the curve P-256, in PEM form without a password",
            Self::Ecdsa(_) => "a key of the curve P-384, in PEM form without a password",
            Self::Ed25519 => "an Ed25519 key, in PEM form without a password",
        }
    }
}

impl Keys {
    /// `None` without a private key, or without random numbers.
    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Secret(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
            Self::Pair { signer, number_bytes, .. } => {
                let signature = signer.as_ref()?.sign(message).ok()?;
                let Some(bytes) = *number_bytes else { return Some(signature) };
                // TLS has the two numbers in DER, and a token has them with a fixed length.
                let (_, EcdsaSigValue { r, s }) = EcdsaSigValue::from_der(&signature).ok()?;
                Some([fixed(r.as_ref(), bytes), fixed(s.as_ref(), bytes)].concat())
            }
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Pair { public, .. } => public.verify(message, signature).is_ok(),
        }
    }
}

/// A number with so many bytes: zeros are added or removed at its beginning.
fn fixed(number: &[u8], bytes: usize) -> Vec<u8> {
    let mut padded = [&vec![0; bytes][..], number].concat();
    padded.split_off(number.len())
}

/// A signer and its public key. rustls reads all usual forms of a key, and ring only some.
fn private_key(pem: &[u8], scheme: SignatureScheme) -> Option<(Box<dyn Signer>, Vec<u8>)> {
    let key = any_supported_type(&PrivateKeyDer::from_pem_slice(pem).ok()?).ok()?;
    Some((key.choose_scheme(&[scheme])?, key_in(&key.public_key()?)?))
}

fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    Pem::iter_from_buffer(pem).map_while(Result::ok).find_map(|block| match block.label.as_str() {
        "CERTIFICATE" => key_in(block.parse_x509().ok()?.public_key().raw),
        "RSA PUBLIC KEY" => Some(block.contents.clone()),
        _ => key_in(&block.contents),
    })
}

/// The key in a `SubjectPublicKeyInfo`.
fn key_in(der: &[u8]) -> Option<Vec<u8>> {
    Some(SubjectPublicKeyInfo::from_der(der).ok()?.1.subject_public_key.data.to_vec())
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> TokenKeyError {
    let path = path.to_owned();
    move |source| TokenKeyError::Unreadable { path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_a_signature_gets_a_fixed_length() {
        assert_eq!(
            [fixed(&[0, 200, 1], 2), fixed(&[1], 2), fixed(&[3, 4], 2)],
            [[200, 1], [0, 1], [3, 4]]
        );
    }
}
