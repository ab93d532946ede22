//! The client that may administer a cluster without roles.

use raft_core::ClusterId;
use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::roles::ADMINISTRATOR;

use super::certificate::Certificate;
use crate::config::Config;

/// The only client of a cluster that `dev` has created.
pub const DEV_CLIENT: &str = "dev";

/// The common name of the authority that `dev` creates.
pub fn dev_authority(cluster: ClusterId) -> String {
    format!("{PROGRAM}{}", dev_suffix(cluster))
}

/// The name of that client. In other clusters than those of `dev`, a certificate named `dev` is that of an application.
pub fn of(config: &Config) -> &'static str {
    let trusted = config.client_ca.as_ref().or_else(|| Some(&config.tls.as_ref()?.ca));
    let authorities = trusted.and_then(|path| Certificate::read_all(path).ok()).unwrap_or_default();
    match &authorities[..] {
        [only] if only.name().ends_with(&dev_suffix(config.cluster)) => DEV_CLIENT,
        _ => ADMINISTRATOR,
    }
}

fn dev_suffix(cluster: ClusterId) -> String {
    format!(" dev {cluster}")
}
