//! `raft-server cert`: makes authorities, and issues, renews, revokes and shows certificates.

mod authority;
mod certificate;
mod cluster_directory;
mod command;
mod host;
mod issue;
mod layout;
mod lists;
mod pem;
mod renew;
mod revocations;
mod revoke;
mod show;
mod trust;

pub(super) use authority::{Authority, Request, new_cluster_id};
pub(super) use certificate::Certificate;
pub(super) use cluster_directory::{
    CLIENT_AUTHORITY_DIRECTORY, CLIENT_AUTHORITY_FILE, CLIENT_AUTHORITY_NAME,
};
pub(super) use command::{CertCommand, run};
pub(super) use host::Host;
pub(super) use layout::{AUTHORITY_FILE, REVOKED_FILE};
pub(crate) use trust::{Trust, TrustFiles};
