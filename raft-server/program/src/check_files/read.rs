//! Finds and reads the files of nodes and clients.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use raft_core::ClusterId;
use raft_server_operations::certificates::{Certificate, Host, REVOKED_FILE, TrustFiles, identity};
use raft_server_operations::config;
use raft_server_operations::config::{Config, Settings};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{Storage, bootstrap_warning};
use raft_server_operations::terminal::printable::one_line;
use raft_server_protocol::program_name::PROGRAM;
use raft_transport_quic::tls::{TlsFiles, TlsIdentity, TlsLoader};

use super::findings::Findings;
use crate::client_file::ClientFile;
use crate::product::Product;

const NODE_FILE: &str = "node.toml";
const CLIENT_FILE: &str = "client.toml";

/// A configuration that is valid by itself.
pub(super) struct Node {
    pub(super) path: PathBuf,
    pub(super) config: Config,
    /// Each right that its roles grant.
    pub(super) rights: BTreeSet<String>,
}

/// The certificate that the file of a node or of a client names.
pub(super) struct Holder {
    pub(super) path: PathBuf,
    pub(super) tls: TlsIdentity,
}

/// What could be read.
#[derive(Default)]
pub(super) struct Files {
    pub(super) nodes: Vec<Node>,
    pub(super) holders: Vec<Holder>,
}

impl Files {
    /// Reads the files that the paths name. `above` overrides each configuration.
    pub(super) fn read<P: Product>(
        paths: &[PathBuf],
        above: &Settings,
        findings: &mut Findings,
    ) -> Result<Self, Failure> {
        let mut files = Self::default();
        let mut seen = BTreeSet::new();
        for named in paths {
            for path in expanded(named)? {
                if !seen.insert(std::path::absolute(&path).unwrap_or_else(|_| path.clone())) {
                    continue;
                }
                let read = if path.ends_with(CLIENT_FILE) {
                    files.read_client(&path, findings)
                } else {
                    files.read_node::<P>(&path, above, findings)
                };
                if let Err(problem) = read {
                    let (path, problem) =
                        (path.display().to_string(), problem.replace('\n', "\n  "));
                    findings.problems.push(if problem.contains(&path) {
                        problem
                    } else {
                        format!("{path}: {problem}")
                    });
                }
            }
        }
        Ok(files)
    }

    fn read_node<P: Product>(
        &mut self,
        path: &Path,
        above: &Settings,
        findings: &mut Findings,
    ) -> Result<(), String> {
        let settings =
            above.clone().or(config::read_file(path).map_err(|error| error.to_string())?);
        let rights = settings.roles.as_ref().map(|roles| roles.rights()).unwrap_or_default();
        let (config, warnings) = config::load_for(P::Storage::KIND, above.clone(), Some(path))
            .map_err(|error| error.to_string())?;
        findings.warn(warnings.iter().map(ToString::to_string));
        findings.warn(bootstrap_warning(&config));
        let key_warning = config.tls.as_ref().and_then(TlsFiles::key_warning);
        findings.warn(key_warning.into_iter().chain(etcd_host_warning(&config)));
        let loaded = identity::read(&config);
        if let Some(trust) = TrustFiles::of(&config) {
            findings.warn(trust.read().dependent_authorities());
            findings.problems.extend(stale_lists(path, &trust, config.cluster));
        }
        if let Ok(Some(loader)) = &loaded {
            findings.warn(identity::warnings(&config, loader.identity()));
            self.add_holder(path, loader, findings);
        }
        // The files of that port may be on the machine of the node only.
        let port = config.etcd.as_ref().and_then(|port| port.files.as_ref());
        if port.is_some_and(|files| files.certificate.exists()) {
            match P::CHECK_ETCD_CERTIFICATE(&config) {
                Ok(warnings) => findings.warn(warnings),
                Err(failure) => findings.problems.push(failure.into_message()),
            }
        }
        self.nodes.push(Node { path: path.to_owned(), config, rights });
        loaded.map_err(|error| error.to_string())?;
        Ok(())
    }

    fn read_client(&mut self, path: &Path, findings: &mut Findings) -> Result<(), String> {
        let file = ClientFile::read(path).map_err(|error| error.to_string())?;
        file.check_paths(path).map_err(|error| error.to_string())?;
        findings.warn(file.tls_files().key_warning());
        let loader = TlsLoader::load(file.tls_files(), file.crl.clone()).map_err(one_line)?;
        let trust = TrustFiles { ca: file.ca, client_ca: None, lists: file.crl };
        // A client need not check nodes against a list.
        if trust.lists.is_some() {
            findings.problems.extend(stale_lists(
                path,
                &trust,
                loader.identity().identity().cluster(),
            ));
        }
        self.add_holder(path, &loader, findings);
        Ok(())
    }

    fn add_holder(&mut self, path: &Path, loader: &TlsLoader, findings: &mut Findings) {
        let tls = loader.identity().clone();
        findings.warn(tls.usage_warning().into_iter().chain(tls.expiry_warning(SystemTime::now())));
        findings.warn(tls.revocation_warnings());
        self.holders.push(Holder { path: path.to_owned(), tls });
    }
}

/// A problem if an authority beside the directory of a node or client has revoked more than its lists have.
fn stale_lists(path: &Path, files: &TrustFiles, cluster: ClusterId) -> Option<String> {
    let current = files.read().ahead(path.parent()?, cluster)?.join(REVOKED_FILE);
    let (path, current) = (path.display(), current.display());
    Some(files.lists.as_ref().map_or_else(
        || format!("{path} has no tls_crl, and accepts what {current} revokes: name a copy of that file"),
        |lists| format!("{} is stale, and lacks revocations: replace it by {current}", lists.display()),
    ))
}

/// A file itself, or the files of nodes and clients in a directory and in those directly below it.
fn expanded(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let unreadable =
        |error| Failure::new(Exit::Config, format!("cannot read {}: {error}", path.display()));
    let entries = path.read_dir().map_err(unreadable)?.map(|entry| Ok(entry?.path()));
    let mut directories: Vec<PathBuf> = entries.collect::<Result<_, _>>().map_err(unreadable)?;
    directories.retain(|entry| entry.is_dir());
    directories.push(path.to_owned());
    directories.sort();
    let named = |name| directories.iter().map(move |directory| directory.join(name));
    let found: Vec<_> =
        named(NODE_FILE).chain(named(CLIENT_FILE)).filter(|file| file.exists()).collect();
    if found.is_empty() {
        let text = format!(
            "{} has no {NODE_FILE}, nor has a directory in it: name the files",
            path.display()
        );
        return Err(Failure::new(Exit::Config, text));
    }
    Ok(found)
}

/// A warning if the certificate of a node lacks a host at which clients of etcd reach it with TLS.
pub(crate) fn etcd_host_warning(config: &Config) -> Option<String> {
    config.services.client_urls.iter().find_map(|url| host_warning(config, url))
}

fn host_warning(config: &Config, url: &str) -> Option<String> {
    let address = url.strip_prefix("https://")?;
    let host: Host = address.rsplit_once(':')?.0.parse().ok()?;
    let own = config.etcd.as_ref()?.files.as_ref().map(|files| &files.certificate);
    let path = own.or_else(|| Some(&config.tls.as_ref()?.certificate))?;
    let hosts = Certificate::read(path).ok()?.hosts();
    let is_named = hosts.iter().any(|name| name.covers(&host));
    (!is_named).then(|| {
        let path = path.display();
        let all: Vec<_> = hosts.iter().chain([&host]).map(ToString::to_string).collect();
        let all = all.join(",");
        let all = if all.contains('*') { format!("'{all}'") } else { all };
        let remedy = if own.is_some() {
            format!("have it issued for {all}")
        } else {
            format!("`{PROGRAM} cert renew {path} --host {all}`")
        };
        format!("{path} does not name {host}, so that clients of etcd refuse it there: {remedy}")
    })
}
