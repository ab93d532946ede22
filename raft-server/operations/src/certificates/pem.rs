//! Files in PEM form.

use std::fmt::Display;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_transport_quic::tls::read_pem;
use x509_parser::pem::Pem;

use crate::process::exit::{Exit, Failure};
use crate::terminal::printable::one_line;

/// The label of a certificate.
pub const CERTIFICATE: &str = "CERTIFICATE";
/// The label of a revocation list.
pub const REVOCATION_LIST: &str = "X509 CRL";

/// The blocks of a file: at least one.
pub fn read(path: &Path) -> Result<Vec<Pem>, Failure> {
    if path.is_dir() {
        return Err(unusable(path, "is a directory: name the PEM files in it"));
    }
    let bytes = read_pem(path).map_err(|error| {
        Failure::new(Exit::Config, format!("cannot read {}: {error}", path.display()))
    })?;
    let blocks: Result<Vec<Pem>, _> = Pem::iter_from_buffer(&bytes).collect();
    blocks
        .ok()
        .filter(|blocks| !blocks.is_empty())
        .ok_or_else(|| unusable(path, "is not in PEM form"))
}

/// The text of a block.
pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    const LINE_BYTES: usize = 48;
    let lines: String = der.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// The failure of a file whose content cannot be used. `fault` continues a sentence that begins with the path.
pub fn unusable(path: &Path, fault: impl Display) -> Failure {
    Failure::new(Exit::Config, one_line(format_args!("{} {fault}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_behind_a_byte_order_mark_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ca.pem");
        let saved = format!("\u{feff}{}", encode(CERTIFICATE, b"der")).replace('\n', "\r\n");
        std::fs::write(&path, saved.repeat(2)).unwrap();
        let contents: Vec<_> =
            read(&path).unwrap().into_iter().map(|block| block.contents).collect();
        assert_eq!(contents, [b"der".to_vec(), b"der".to_vec()]);
    }

    #[test]
    fn directory_is_refused_with_the_remedy() {
        let error = read(Path::new(".")).unwrap_err().to_string();
        assert_eq!(error, ". is a directory: name the PEM files in it");
    }
}
