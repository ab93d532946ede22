//! The files in the directory of an authority.

use std::path::Path;

/// The file of an authority's certificate.
pub const AUTHORITY_FILE: &str = "ca.pem";
/// The file of its revocation list.
pub const REVOKED_FILE: &str = "revoked.pem";
/// The file of its private key.
pub const KEY_FILE: &str = "ca.key";
/// The directory with the copies of certificates.
pub const ISSUED_DIRECTORY: &str = "issued";

/// Whether a directory is that of an authority, whose key may have been taken away.
pub(crate) fn is_authority_directory(directory: &Path) -> bool {
    directory.join(KEY_FILE).exists() || directory.join(ISSUED_DIRECTORY).is_dir()
}
