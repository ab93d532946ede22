//! The authorities that a node or a client trusts, and its revocation lists.

use std::path::{Path, PathBuf};

use raft_core::ClusterId;
use raft_server_protocol::program_name::PROGRAM;

use super::certificate::Certificate;
use super::cluster_directory::ClusterDirectory;
use super::lists::Lists;
use crate::config::Config;
use crate::terminal::printable::one_line;

/// The files that decide whom a node or a client accepts.
#[derive(Clone, Debug)]
pub struct TrustFiles {
    /// The authorities of nodes.
    pub ca: PathBuf,
    /// The authorities of clients, if they are separate.
    pub client_ca: Option<PathBuf>,
    /// The revocation lists.
    pub lists: Option<PathBuf>,
}

/// Their content. A file that cannot be read counts as empty: loading the certificate reports it.
#[derive(Debug)]
pub struct Trust {
    of_nodes: Vec<Certificate>,
    of_clients: Vec<Certificate>,
    lists: Lists,
}

impl TrustFiles {
    /// `None` for a node without a certificate.
    pub fn of(config: &Config) -> Option<Self> {
        Some(Self {
            ca: config.tls.as_ref()?.ca.clone(),
            client_ca: config.client_ca.clone(),
            lists: config.revocation_lists.clone(),
        })
    }

    /// Reads the files. An unreadable file counts as empty.
    pub fn read(&self) -> Trust {
        let read = |path: &Path| Certificate::read_all(path).unwrap_or_default();
        Trust {
            of_nodes: read(&self.ca),
            of_clients: self.client_ca.as_deref().map(read).unwrap_or_default(),
            lists: self.lists.as_deref().and_then(|it| Lists::read(it).ok()).unwrap_or_default(),
        }
    }
}

impl Trust {
    /// A warning for each authority of clients that another one has certified. Clients know only the authorities
    /// of nodes, and accept every chain that leads to one of them.
    pub fn dependent_authorities(&self) -> Vec<String> {
        let dependent =
            self.of_clients.iter().filter(|it| !it.is_root() && !self.of_nodes.contains(it));
        let warning = |authority: &Certificate| {
            one_line(format_args!(
                "the authority {} in tls_client_ca is no independent root: if its chain leads to an authority in \
                 tls_ca, it can pose as a node towards clients; replace it by one from `{PROGRAM} cert ca`",
                authority.name()
            ))
        };
        dependent.map(warning).collect()
    }

    /// A warning for each trusted authority whose list is gone, or older than it was.
    pub(crate) fn lost_lists(&self, earlier: &Self) -> Vec<String> {
        let warning = |authority: &Certificate| {
            let before = &earlier.lists.of(authority)?.number;
            let change = match self.lists.of(authority) {
                None => "is gone".to_owned(),
                Some(list) if list.number < *before => {
                    format!("went back from number {before} to {}", list.number)
                }
                Some(_) => return None,
            };
            Some(one_line(format_args!(
                "the revocation list of {} {change}, so that revoked certificates may be accepted again: put the \
                 current lists of all authorities into the tls_crl file",
                authority.name()
            )))
        };
        self.of_nodes.iter().chain(&self.of_clients).filter_map(warning).collect()
    }

    /// The directory of a trusted authority beside `directory` that has revoked more than these lists have.
    pub fn ahead(&self, directory: &Path, cluster: ClusterId) -> Option<PathBuf> {
        let around = ClusterDirectory::around(directory, Some(cluster));
        let current = around.current_lists();
        let is_ahead = |authority: &Certificate| {
            let own = self.lists.of(authority).map_or(&[][..], |list| &list.serials);
            (self.of_nodes.contains(authority) || self.of_clients.contains(authority))
                && current
                    .of(authority)
                    .is_some_and(|it| it.serials.iter().any(|it| !own.contains(it)))
        };
        around.authorities.into_iter().find(|(_, it)| is_ahead(it)).map(|(directory, _)| directory)
    }
}
