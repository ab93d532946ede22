//! Names the files of a node that have RSA keys of a size that is unsafe or not supported.

use std::ops::RangeInclusive;
use std::path::Path;

use raft_transport_quic::tls::TlsError;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;

use super::certificate::Certificate;
use crate::config::Config;
use crate::terminal::printable::one_line;

/// The sizes that Go accepts in a handshake.
pub const BITS: RangeInclusive<u32> = 1024..=8192;

/// The sizes that ring verifies.
pub(crate) const SAFE_BITS: RangeInclusive<u32> = 2048..=8192;

/// One warning about all certificates and CA files of a node that have a short key.
pub fn warning(config: &Config) -> Option<String> {
    let of_peers = config.tls.iter().flat_map(|it| [&it.certificate, &it.ca]);
    let port = config.etcd.as_ref().and_then(|port| port.files.as_ref());
    let of_port = port.into_iter().flat_map(|it| it.ca.iter().chain([&it.certificate]));
    let mut paths: Vec<_> = of_peers.chain(of_port).collect();
    paths.sort();
    paths.dedup();
    let found: Vec<_> = paths
        .into_iter()
        .filter_map(|path| outside(path, &(*SAFE_BITS.start()..=u32::MAX)))
        .collect();
    (!found.is_empty()).then(|| {
        one_line(format_args!(
            "{}, which is too short to be safe: issue new certificates with keys of at least {} bits",
            found.join(", and "),
            SAFE_BITS.start()
        ))
    })
}

/// Why certificates in these files are refused where keys must have these sizes, if that is so.
pub(crate) fn refusal(paths: &[&Path], bits: &RangeInclusive<u32>) -> Option<String> {
    let found = paths.iter().find_map(|path| outside(path, bits))?;
    let (min, max) = (bits.start(), bits.end());
    Some(format!(
        "{found}, and RSA keys need {min} to {max} bits here: issue a certificate with a new key"
    ))
}

/// Gives the size of a key in a certificate's file as the reason why its private key cannot be used, if it is one.
pub fn explained(error: TlsError, certificate: &Path, bits: &RangeInclusive<u32>) -> TlsError {
    let reason = refusal(&[certificate], bits).filter(|_| matches!(error, TlsError::Unusable(_)));
    reason.map_or(error, TlsError::Unusable)
}

/// Describes the first RSA key of another size in a file. A file that cannot be read has none: loading it reports that.
fn outside(path: &Path, bits: &RangeInclusive<u32>) -> Option<String> {
    let size = |certificate: &Certificate| {
        let der = certificate.public_key();
        let (_, key) = SubjectPublicKeyInfo::from_der(&der).ok()?;
        let PublicKey::RSA(key) = key.parsed().ok()? else { return None };
        x509_parser::num_bigint::BigUint::from_bytes_be(key.modulus).bits().try_into().ok()
    };
    let found =
        Certificate::read_all(path).ok()?.iter().filter_map(size).find(|it| !bits.contains(it))?;
    Some(format!("{} has an RSA key of {found} bits", path.display()))
}
