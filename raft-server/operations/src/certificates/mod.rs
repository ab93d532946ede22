//! The certificates, certificate authorities and revocation lists that a node reads, and their renewal while it runs.

pub mod certificate;
pub mod cluster_directory;
pub mod host;
pub mod identity;
pub mod key_sizes;
pub mod layout;
pub mod lifetime;
mod list_der;
pub mod lists;
pub mod pem;
pub mod port_certificate;
pub mod renewal;
pub mod revocations;
#[cfg(feature = "openssl")]
pub mod second_library;
pub mod self_signed;
pub mod trust;
