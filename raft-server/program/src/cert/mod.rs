//! `raft-server cert`: makes authorities, and issues, renews, revokes and shows certificates.

mod authority;
mod command;
mod issue;
mod renew;
mod revoke;
mod show;

pub(crate) use authority::{Authority, Request, new_cluster_id};
pub(crate) use command::{CertCommand, run};
