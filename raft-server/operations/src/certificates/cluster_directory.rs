//! The directory that `init` has written: the authorities of one cluster side by side, and the directories of its
//! nodes and clients.

use std::fs::File;
use std::path::{Path, PathBuf};

use raft_core::ClusterId;

use super::certificate::Certificate;
use super::layout::{AUTHORITY_FILE, REVOKED_FILE, is_authority_directory};
use super::lists::Lists;
use super::revocations::Revocations;

/// Where `init` puts the authority of clients, beside that of nodes.
pub const CLIENT_AUTHORITY_DIRECTORY: &str = "client-authority";
/// The file with the authority of clients, in the directory of a node.
pub const CLIENT_AUTHORITY_FILE: &str = "client-ca.pem";
/// The name that `init` gives to the authority of clients.
pub const CLIENT_AUTHORITY_NAME: &str = "raft client authority";

/// What is beside the directory of an authority, a node or a client.
#[derive(Default, Debug)]
pub struct ClusterDirectory {
    root: Option<PathBuf>,
    directories: Vec<PathBuf>,
    /// The authorities that this program has made for the cluster, each with its directory.
    pub authorities: Vec<(PathBuf, Certificate)>,
}

impl ClusterDirectory {
    /// Looks into the parent of a directory. Without a cluster, as for the authority of another program, nothing
    /// there belongs to it.
    pub fn around(directory: &Path, cluster: Option<ClusterId>) -> Self {
        let Some(cluster) = cluster else { return Self::default() };
        let parent = directory.file_name().and_then(|_| directory.parent());
        let parent = parent.map_or_else(|| directory.join(".."), Path::to_owned);
        let root = Path::new(".").join(&parent);
        let entries = root.read_dir().into_iter().flatten().flatten();
        let mut directories: Vec<_> = entries.map(|entry| parent.join(entry.file_name())).collect();
        directories.sort();
        let mut authorities = Vec::new();
        for directory in directories.iter().filter(|it| is_authority_directory(it)) {
            let found = Certificate::read_all(&directory.join(AUTHORITY_FILE)).unwrap_or_default();
            let found = found.into_iter().filter(|it| it.cluster() == Some(cluster));
            authorities.extend(found.map(|certificate| (directory.clone(), certificate)));
        }
        Self { root: Some(root), directories, authorities }
    }

    /// Waits until no other process renews or revokes here, if the directory can be locked.
    pub fn lock(&self) -> Option<File> {
        let file = File::open(self.root.as_ref()?).ok()?;
        file.lock().ok().map(|()| file)
    }

    /// The list that each authority has in its own directory.
    pub fn current_lists(&self) -> Lists {
        let mut current = Lists::default();
        for (directory, authority) in &self.authorities {
            let path = directory.join(REVOKED_FILE);
            if Revocations::read(&path, authority).is_ok()
                && let Some(list) = Lists::read(&path).unwrap_or_default().of(authority)
            {
                current.add(list);
            }
        }
        current
    }

    /// The files `revoked.pem` that have a list of one of the authorities.
    pub fn list_files(&self) -> Vec<(PathBuf, Lists)> {
        let paths = self.directories.iter().map(|directory| directory.join(REVOKED_FILE));
        let files = paths.filter_map(|path| Lists::read(&path).ok().map(|lists| (path, lists)));
        files
            .filter(|(_, lists)| self.authorities.iter().any(|(_, it)| lists.of(it).is_some()))
            .collect()
    }

    /// Whether an authority is one for clients only, by its name or by the files of the nodes.
    pub fn is_of_clients(&self, authority: &Certificate) -> bool {
        let fields = authority.fields();
        let mut names = fields.subject().iter_common_name().filter_map(|name| name.as_str().ok());
        let is_in_its_place = |(directory, other): &(PathBuf, Certificate)| {
            other == authority && directory.ends_with(CLIENT_AUTHORITY_DIRECTORY)
        };
        names.any(|name| name.starts_with(CLIENT_AUTHORITY_NAME))
            || self.authorities.iter().any(is_in_its_place)
            || self.is_only_in(authority, CLIENT_AUTHORITY_FILE, AUTHORITY_FILE)
    }

    /// Whether a node here trusts an authority for nodes, and refuses its clients.
    pub fn is_of_nodes(&self, authority: &Certificate) -> bool {
        self.is_only_in(authority, AUTHORITY_FILE, CLIENT_AUTHORITY_FILE)
    }

    /// Whether a node has both files, and the authority in the first one only.
    fn is_only_in(&self, authority: &Certificate, with: &str, without: &str) -> bool {
        self.directories.iter().any(|directory| {
            let has = |name| {
                Certificate::read_all(&directory.join(name)).ok().map(|it| it.contains(authority))
            };
            (has(with), has(without)) == (Some(true), Some(false))
        })
    }
}
