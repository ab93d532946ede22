//! `raft-server cert`: makes authorities, and issues, renews, revokes and shows certificates.

mod authority;
mod certificate;
mod cluster_directory;
mod command;
mod host;
mod issue;
mod lists;
mod pem;
mod renew;
mod revocations;
mod revoke;
mod show;
mod trust;

pub(super) use authority::{AUTHORITY_FILE, Authority, REVOKED_FILE, Request, new_cluster_id};
pub(super) use certificate::Certificate;
pub(super) use cluster_directory::{
    CLIENT_AUTHORITY_DIRECTORY, CLIENT_AUTHORITY_FILE, CLIENT_AUTHORITY_NAME,
};
pub(super) use command::{CertCommand, run};
pub(super) use host::Host;
pub(crate) use trust::{Trust, TrustFiles};
