//! The versions and cipher suites of TLS over TCP.

use std::ops::RangeInclusive;

use rustls::SupportedCipherSuite;
use rustls::crypto::ring::ALL_CIPHER_SUITES;

/// A version of TLS.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// The cipher suites that a server accepts, and with them the versions. The default has all.
#[derive(Clone, Debug)]
pub struct Ciphers {
    pub(super) suites: Vec<SupportedCipherSuite>,
    lacking: Vec<String>,
}

/// Why a choice of cipher suites cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CipherError {
    /// A name is not that of a suite.
    #[error("`{0}` is no cipher suite: choose among {all}", all = names_of(ALL_CIPHER_SUITES))]
    Unknown(String),
    /// No client could connect. It has the names of the suites that the versions have.
    #[error("none of these is supported with the permitted versions of TLS: choose among {0}")]
    NoneLeft(String),
}

impl Ciphers {
    /// The suites of these versions that have one of the names, which are those of IANA and of Go. Without names it has
    /// all. It has all of TLS 1.3 if none of these is named, because lists for Go cannot restrict them.
    ///
    /// # Errors
    /// When a name is unknown, or no named suite can be used.
    pub fn new(
        versions: RangeInclusive<TlsVersion>,
        names: &[String],
    ) -> Result<Self, CipherError> {
        let (mut named, mut lacking) = (Vec::new(), Vec::new());
        for name in names {
            // Go also has the names of ChaCha20 without the hash.
            let full = name
                .replace("_POLY1305_SHA256", "_POLY1305")
                .replace("_POLY1305", "_POLY1305_SHA256");
            match ALL_CIPHER_SUITES.iter().find(|suite| name_of(**suite) == full) {
                Some(suite) => named.push(*suite),
                None if LACKING.contains(&name.as_str()) => lacking.push(name.clone()),
                None => return Err(CipherError::Unknown(name.clone())),
            }
        }
        let mut suites = ALL_CIPHER_SUITES.to_vec();
        suites.retain(|suite| versions.contains(&version_of(*suite)));
        let is_named = |suite: &SupportedCipherSuite| names.is_empty() || named.contains(suite);
        if !suites.iter().any(is_named) {
            return Err(CipherError::NoneLeft(names_of(&suites)));
        }
        let is_new = |suite: &SupportedCipherSuite| version_of(*suite) == TlsVersion::Tls13;
        suites.retain(|suite| is_named(suite) || is_new(suite) && !named.iter().any(is_new));
        Ok(Self { suites, lacking })
    }

    /// The names that were left out, because rustls does not have these suites.
    #[must_use]
    pub fn lacking(&self) -> &[String] {
        &self.lacking
    }
}

impl Default for Ciphers {
    fn default() -> Self {
        Self { suites: ALL_CIPHER_SUITES.to_vec(), lacking: Vec::new() }
    }
}

const fn version_of(suite: SupportedCipherSuite) -> TlsVersion {
    match suite {
        SupportedCipherSuite::Tls12(_) => TlsVersion::Tls12,
        SupportedCipherSuite::Tls13(_) => TlsVersion::Tls13,
    }
}

fn name_of(suite: SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

fn names_of(suites: &[SupportedCipherSuite]) -> String {
    suites.iter().copied().map(name_of).collect::<Vec<_>>().join(", ")
}

/// The other suites of Go: they have no forward secrecy, or no authenticated encryption.
const LACKING: [&str; 16] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

#[cfg(test)]
mod tests {
    use super::TlsVersion::{Tls12, Tls13};
    use super::*;

    #[test]
    fn names_restrict_the_newer_version_only_if_they_have_one_of_its_suites() {
        const OLD: &str = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305";
        const NEW: &str = "TLS_AES_128_GCM_SHA256";
        let counts = |versions, names: &[&str]| {
            let names: Vec<_> = names.iter().map(ToString::to_string).collect();
            let ciphers = Ciphers::new(versions, &names).ok()?;
            let count =
                |version| ciphers.suites.iter().filter(|it| version_of(**it) == version).count();
            Some((count(Tls12), count(Tls13), ciphers.lacking().len()))
        };
        assert_eq!(counts(Tls12..=Tls13, &[]), Some((6, 3, 0)));
        assert_eq!(counts(Tls13..=Tls13, &[]), Some((0, 3, 0)));
        assert_eq!(counts(Tls12..=Tls13, &[OLD, LACKING[0]]), Some((1, 3, 1)));
        assert_eq!(counts(Tls12..=Tls13, &[OLD, NEW]), Some((1, 1, 0)));
        assert_eq!(counts(Tls12..=Tls12, &[OLD, NEW]), Some((1, 0, 0)));
        assert_eq!(counts(Tls13..=Tls13, &[OLD]), None);
        assert_eq!(counts(Tls12..=Tls13, &LACKING), None);
    }
}
