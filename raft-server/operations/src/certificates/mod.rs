//! The certificates, certificate authorities and revocation lists that a node reads, and their renewal while it runs.

pub mod administrator;
mod certificate;
mod cluster_directory;
mod host;
pub mod identity;
pub mod key_sizes;
mod layout;
pub mod lifetime;
mod list_der;
mod lists;
pub mod pem;
mod port_certificate;
pub mod renewal;
mod revocations;
#[cfg(feature = "openssl")]
pub mod second_library;
pub mod self_signed;
mod trust;

pub use certificate::{CLUSTER_UNIT, Certificate, cluster_id};
pub use cluster_directory::{
    CLIENT_AUTHORITY_DIRECTORY, CLIENT_AUTHORITY_FILE, CLIENT_AUTHORITY_NAME, ClusterDirectory,
};
pub use host::Host;
pub use layout::{AUTHORITY_FILE, ISSUED_DIRECTORY, KEY_FILE, REVOKED_FILE};
pub use lists::{List, Lists};
pub use port_certificate::PortCertificate;
pub use revocations::Revocations;
pub use trust::{Trust, TrustFiles};
