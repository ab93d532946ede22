//! A certificate authority, and certificates for nodes and clients, for tests and small clusters.
//!
//! [`write_cluster`] writes the files of all nodes, and [`node_files`] names those of one.
//!
//! An installation with an authority of its own does not need this module: nodes check only the
//! chain of a certificate and the `raft://` name in it (see [`PeerIdentity`]).

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use raft_core::{ClusterId, NodeId};
use raft_transport_quic::tls::issuer::{Issuer, KeyPair, Template};
use raft_transport_quic::tls::{PeerIdentity, TlsFiles};

/// Writes a certificate and a key for each of these nodes that has no certificate in the directory, valid for
/// [`Validity::ten_years`]. The first call creates the directory and the authority; a later one adds nodes.
/// No file is replaced. Call it from one process at a time.
///
/// | file | who needs it |
/// | --- | --- |
/// | `ca.pem` | every node |
/// | `node-ID.pem`, `node-ID.key` | that node |
/// | `ca.key` | only this function, to add a node. Whoever has it can pass for any node |
///
/// ```
/// use raft_core::{ClusterId, NodeId};
/// use raft_server_protocol::certificates::{node_files, write_cluster};
/// use raft_transport_quic::tls::TlsIdentity;
///
/// let directory = tempfile::tempdir()?;
/// write_cluster(&directory, ClusterId(7), [1, 2, 3].map(NodeId))?;
/// let tls = TlsIdentity::load(&node_files(&directory, NodeId(2)))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// When a file cannot be read or written, or one exists without its counterpart.
pub fn write_cluster(
    directory: impl AsRef<Path>,
    cluster: ClusterId,
    nodes: impl IntoIterator<Item = NodeId>,
) -> Result<(), CertificateError> {
    let directory = directory.as_ref();
    std::fs::create_dir_all(directory).map_err(file_error("create", directory))?;
    for node in nodes {
        let TlsFiles { ca, certificate, key } = node_files(directory, node);
        if !certificate.exists() {
            let authority = Authority::open(&ca, &directory.join("ca.key"), cluster)?;
            let holder = PeerIdentity::Node { cluster, node };
            authority.issue(&holder, Validity::ten_years())?.create(&certificate, &key)?;
        }
    }
    Ok(())
}

/// The files of a node in a directory of [`write_cluster`].
#[must_use]
pub fn node_files(directory: impl AsRef<Path>, node: NodeId) -> TlsFiles {
    let directory = directory.as_ref();
    TlsFiles {
        ca: directory.join("ca.pem"),
        certificate: directory.join(format!("node-{node}.pem")),
        key: directory.join(format!("node-{node}.key")),
    }
}

/// A certificate authority for nodes and clients.
#[derive(Debug)]
pub struct Authority {
    certificate_pem: String,
    issuer: Issuer,
}

/// A certificate with its private key, both PEM.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The certificate.
    pub certificate_pem: String,
    /// The key, unencrypted.
    pub key_pem: String,
}

/// The years in which a certificate is valid, each from the first of January.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Validity {
    /// The first year of validity.
    pub from_year: i32,
    /// The year in which it expires.
    pub to_year: i32,
}

/// A failure to make or to store a certificate.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// The certificate could not be made.
    #[error("cannot make the certificate of {subject}: {source}")]
    Make {
        /// The holder.
        subject: String,
        /// The error of the library.
        source: rcgen::Error,
    },
    /// A file could not be read or written.
    #[error("cannot {operation} {}: {source}", path.display())]
    File {
        /// The operation that failed.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
}

impl Validity {
    /// Ten years from the beginning of last year.
    #[must_use]
    pub fn ten_years() -> Self {
        const SECONDS_A_YEAR: u64 = 31_556_952;
        let seconds =
            SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |now| now.as_secs());
        let year = 1970 + i32::try_from(seconds / SECONDS_A_YEAR).unwrap_or(0);
        Self { from_year: year - 1, to_year: year + 9 }
    }
}

impl Authority {
    /// A new authority with a new key.
    ///
    /// # Errors
    /// When the key or the certificate cannot be made.
    pub fn new(name: &str) -> Result<Self, CertificateError> {
        let Validity { from_year, to_year } = Validity::ten_years();
        let template = Template::cluster_authority(name).years(from_year, to_year);
        let issued = template.self_signed().map_err(make_error(name))?;
        Ok(Self { certificate_pem: issued.pem(), issuer: issued.into_issuer() })
    }

    /// The authority in these files, which are created if there is no certificate.
    fn open(certificate: &Path, key: &Path, cluster: ClusterId) -> Result<Self, CertificateError> {
        if !certificate.exists() {
            let authority = Self::new(&format!("cluster {cluster}"))?;
            let certificate_pem = authority.certificate_pem.clone();
            let key_pem = authority.issuer.key().serialize_pem();
            Issued { certificate_pem, key_pem }.create(certificate, key)?;
            return Ok(authority);
        }
        let read = |path| std::fs::read_to_string(path).map_err(file_error("read", path));
        let invalid = |path| move |error| file_error("use", path)(io::Error::other(error));
        let (certificate_pem, key_pem) = (read(certificate)?, read(key)?);
        let key = KeyPair::from_pem(&key_pem).map_err(invalid(key))?;
        let issuer =
            Issuer::from_ca_cert_pem(&certificate_pem, key).map_err(invalid(certificate))?;
        Ok(Self { certificate_pem, issuer })
    }

    /// The authority's own certificate, PEM, which nodes and clients trust.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// A certificate for a node or client.
    ///
    /// # Errors
    /// When the key or the certificate cannot be made.
    ///
    /// # Panics
    /// When a year of `validity` is outside of the range of dates (-9999 to 9999).
    pub fn issue(
        &self,
        holder: &PeerIdentity,
        validity: Validity,
    ) -> Result<Issued, CertificateError> {
        let uri = holder.to_string();
        let template = Template::holder(&uri, holder).years(validity.from_year, validity.to_year);
        let issued = template.signed_by(&self.issuer).map_err(make_error(&uri))?;
        Ok(Issued { certificate_pem: issued.pem(), key_pem: issued.key_pem() })
    }
}

impl Issued {
    /// Writes the two files. A new key file has mode 0600; an existing one keeps its mode.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(&self, certificate: &Path, key: &Path) -> Result<(), CertificateError> {
        let mut options = OpenOptions::new();
        self.write_with(options.create(true).truncate(true), "write", certificate, key)
    }

    /// As [`write`](Self::write), and fails at a file that exists.
    fn create(&self, certificate: &Path, key: &Path) -> Result<(), CertificateError> {
        self.write_with(OpenOptions::new().create_new(true), "create", certificate, key)
    }

    /// The key comes first: a certificate without it would pass for a complete pair.
    fn write_with(
        &self,
        options: &mut OpenOptions,
        operation: &'static str,
        certificate: &Path,
        key: &Path,
    ) -> Result<(), CertificateError> {
        for (path, text, mode) in
            [(key, &self.key_pem, 0o600), (certificate, &self.certificate_pem, 0o644)]
        {
            let file = options.write(true).mode(mode).open(path);
            let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
            written.map_err(file_error(operation, path))?;
        }
        Ok(())
    }
}

fn file_error(operation: &'static str, path: &Path) -> impl Fn(io::Error) -> CertificateError {
    move |source| CertificateError::File { operation, path: path.to_owned(), source }
}

fn make_error(subject: &str) -> impl Fn(rcgen::Error) -> CertificateError {
    move |source| CertificateError::Make { subject: subject.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use raft_transport_quic::tls::{TlsError, TlsIdentity};

    use super::*;

    fn load(directory: &Path, validity: Validity) -> Result<TlsIdentity, TlsError> {
        let authority = Authority::new("an authority").unwrap();
        let holder = PeerIdentity::Node { cluster: ClusterId(7), node: NodeId(3) };
        let files = TlsFiles {
            ca: directory.join("ca.pem"),
            certificate: directory.join("node.pem"),
            key: directory.join("node.key"),
        };
        std::fs::write(&files.ca, authority.certificate_pem()).unwrap();
        let issued = authority.issue(&holder, validity).unwrap();
        issued.write(&files.certificate, &files.key).unwrap();
        TlsIdentity::load(&files)
    }

    #[test]
    fn issued_certificate_names_its_holder() {
        let directory = tempfile::tempdir().unwrap();
        let identity = load(directory.path(), Validity::ten_years()).unwrap();
        assert_eq!(identity.identity().to_string(), format!("raft://{}/node/3", ClusterId(7)));
    }

    #[test]
    fn validity_is_that_of_the_request() {
        let directory = tempfile::tempdir().unwrap();
        let past = Validity { from_year: 2010, to_year: 2011 };
        assert!(matches!(load(directory.path(), past), Err(TlsError::Expired { .. })));
        let future = Validity { from_year: 2400, to_year: 2401 };
        assert!(matches!(load(directory.path(), future), Err(TlsError::NotYetValid { .. })));
    }

    #[test]
    fn node_that_is_added_later_is_trusted_by_the_earlier_ones() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path().join("new");
        let files = |node| node_files(&directory, NodeId(node));
        write_cluster(&directory, ClusterId(7), [NodeId(1)]).unwrap();
        let first = TlsIdentity::load(&files(1)).unwrap();
        let first_key = std::fs::read(files(1).key).unwrap();
        write_cluster(&directory, ClusterId(7), [1, 2].map(NodeId)).unwrap();
        assert_eq!(first.refusal_of(&TlsIdentity::load(&files(2)).unwrap()), None);
        assert_eq!(std::fs::read(files(1).key).unwrap(), first_key);
        let authority = TlsFiles { key: directory.join("ca.key"), ..files(1) };
        assert_eq!((authority.key_warning(), files(2).key_warning()), (None, None));
    }

    #[test]
    fn incomplete_authority_is_reported_and_not_replaced() {
        for (lost, named) in [("ca.key", "cannot read"), ("ca.pem", "cannot create")] {
            let directory = tempfile::tempdir().unwrap();
            let write = |node| write_cluster(&directory, ClusterId(7), [NodeId(node)]);
            write(1).unwrap();
            std::fs::remove_file(directory.path().join(lost)).unwrap();
            write(1).unwrap();
            let error = write(2).unwrap_err().to_string();
            assert!(error.starts_with(named) && error.contains("ca.key"), "{error}");
        }
    }

    #[test]
    fn key_file_is_readable_by_its_owner_alone() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        load(directory.path(), Validity::ten_years()).unwrap();
        let mode =
            std::fs::metadata(directory.path().join("node.key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
