//! `raft-server cert`: makes authorities, and issues, renews, revokes and shows certificates.

mod authority;
mod certificate;
mod command;
mod host;
mod issue;
mod pem;
mod renew;
mod revocations;
mod revoke;
mod show;

pub(super) use authority::{AUTHORITY_FILE, Authority, REVOKED_FILE, Request, new_cluster_id};
pub(super) use certificate::Certificate;
pub(super) use command::{CertCommand, run};
pub(super) use host::Host;
pub(super) use issue::CLIENT_AUTHORITY_DIRECTORY;
