//! Mutual TLS: certificates, keys, and the identities that they prove.
//!
//! All nodes and clients of a cluster have certificates of a common authority. Several authorities
//! may be trusted at a time, so that one can be replaced by another, and clients may have authorities
//! of their own ([`TlsLoader::load_with_client_ca`]). Each certificate contains the
//! [`PeerIdentity`] of its holder as a URI. TLS proves that the certificate is genuine;
//! [`accepted_identity`] and [`dialled_identity`] then check that the holder is the expected one,
//! before any application data is read. Nodes whose certificates lack that URI follow other [`PeerRules`].
//!
//! Certificates may be renewed while they are in use: [`TlsLoader`] loads changed files, and a connection
//! ends when the certificate of the other side is refused ([`TlsIdentity::until_refused`]). A connection between
//! nodes outlasts the expiry of a certificate that was renewed in time.

mod certificate_names;
mod changes;
mod check;
mod ciphers;
mod client_authorities;
mod config;
#[macro_use]
mod crypto;
mod current;
mod error;
mod etcd_trust;
mod files;
mod holder;
mod identity;
mod in_memory;
#[cfg(feature = "issuer")]
pub mod issuer;
mod loaded;
mod loader;
mod negotiated;
mod own;
mod path_rules;
mod peer_rules;
mod peer_verifier;
mod pem_text;
mod policies;
mod protocol;
mod renewed_clients;
mod revocation;
mod revocation_list;
#[cfg(test)]
mod revocation_tests;
mod second_library;
mod shared_lists;
mod signed;
mod tcp;
mod tcp_client;
mod tcp_files;
mod tcp_loader;
mod verify;

pub(crate) use certificate_names::CertificateNames;
pub(crate) use check::{check_node, check_protocol};
pub(crate) use config::{client_config_under, server_config_under};
pub(crate) use negotiated::peer_names;
pub(crate) use peer_rules::host_of;

pub use check::{Refusal, accepted_identity, dialled_identity};
pub use ciphers::{CipherError, Ciphers, TlsVersion};
pub use config::{client_config, server_config};
pub use error::TlsError;
pub use files::TlsFiles;
pub use identity::{IdentityError, PeerIdentity};
pub use loader::{LoadOptions, TlsLoader};
pub use negotiated::{negotiated_protocol, peer_identity, peer_not_after};
pub use own::TlsIdentity;
pub use peer_rules::{AddressRules, AllowedNames, PeerRules, SERVER_NAME};
pub use pem_text::read_pem;
pub use protocol::Protocol;
pub use renewed_clients::chain_not_after;
pub use revocation::RevocationLists;
pub use second_library::{PathFinder, SecondLibrary};
pub use shared_lists::SharedLists;
pub use tcp::{ClientCertificates, TcpCertificate, tcp_server_config};
pub use tcp_client::tcp_client_config;
pub use tcp_files::{TcpFiles, common_name};
pub use tcp_loader::TcpLoader;
