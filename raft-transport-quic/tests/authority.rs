//! A certificate authority for tests.

use std::path::{Path, PathBuf};

use raft_core::{ClusterId, NodeId};
use raft_transport_quic::tls::issuer::{self, Template, revocation_list};
use raft_transport_quic::tls::{PeerIdentity, TlsError, TlsFiles, TlsIdentity, TlsLoader};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tempfile::TempDir;

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);

pub(crate) struct Authority(issuer::Issued);

/// A certificate with its key and the trusted authority, as PEM.
pub(crate) struct Issued {
    pub(crate) ca: String,
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) serial: u64,
}

/// The files of a certificate, in a temporary directory.
pub(crate) struct Stored {
    pub(crate) files: TlsFiles,
    /// Where revocation lists may be written.
    pub(crate) lists: PathBuf,
    _directory: TempDir,
}

pub(crate) const fn holder(node: NodeId) -> PeerIdentity {
    PeerIdentity::Node { cluster: CLUSTER, node }
}

pub(crate) fn files_in(directory: &Path) -> TlsFiles {
    let [ca, certificate, key] =
        ["ca.pem", "node.pem", "node.key"].map(|file| directory.join(file));
    TlsFiles { ca, certificate, key }
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        Self(Template::authority(name).self_signed().unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    pub(crate) fn sign(&self, template: Template) -> Issued {
        let serial = fastrand::u64(1..);
        let issued = template.serial(serial).signed_by(&self.0).unwrap();
        Issued { ca: self.pem(), certificate: issued.pem(), key: issued.key_pem(), serial }
    }

    /// A certificate with these URIs as its names, valid from the start of one year to the start of
    /// another.
    pub(crate) fn issue_for_years(&self, uris: &[&str], first: i32, last: i32) -> Issued {
        self.sign(uris.iter().fold(Template::new("under test"), Template::uri).years(first, last))
    }

    /// A certificate as kubeadm issues it, for host names and IP addresses. A name may also be a URI.
    pub(crate) fn issue_for_hosts(&self, common_name: &str, names: &[&str]) -> Issued {
        self.sign(Template::new(common_name).names(names))
    }

    /// The list of the certificates that are revoked, as PEM. One with more certificates is newer.
    pub(crate) fn revocation_list(&self, revoked: &[&Issued]) -> String {
        let serials: Vec<_> = revoked.iter().map(|issued| issued.serial).collect();
        let list = revocation_list(1 + serials.len() as u64, &serials);
        list.signed_by(&self.0).unwrap().pem().unwrap()
    }

    pub(crate) fn issue(&self, uris: &[&str]) -> Issued {
        self.issue_for_years(uris, 2020, 2500)
    }

    pub(crate) fn issue_to(&self, identity: &PeerIdentity) -> Issued {
        self.issue(&[&identity.to_string()])
    }

    pub(crate) fn node(&self, node: NodeId) -> TlsIdentity {
        self.node_of(CLUSTER, node)
    }

    pub(crate) fn node_of(&self, cluster: ClusterId, node: NodeId) -> TlsIdentity {
        self.issue_to(&PeerIdentity::Node { cluster, node }).load().unwrap()
    }
}

impl Issued {
    /// Replaces the trusted authority.
    pub(crate) fn with_trusted(mut self, authority: &Authority) -> Self {
        self.ca = authority.pem();
        self
    }

    pub(crate) fn certificate_der(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(self.certificate.as_bytes()).unwrap()
    }

    pub(crate) fn load(&self) -> Result<TlsIdentity, TlsError> {
        let [ca, certificate, key] = [&self.ca, &self.certificate, &self.key].map(String::as_bytes);
        TlsIdentity::from_pem(&files_in(Path::new("")), ca, certificate, key)
    }

    pub(crate) fn write(&self, files: &TlsFiles) {
        std::fs::write(&files.ca, &self.ca).unwrap();
        std::fs::write(&files.certificate, &self.certificate).unwrap();
        std::fs::write(&files.key, &self.key).unwrap();
    }

    pub(crate) fn store(&self) -> Stored {
        let directory = tempfile::tempdir().unwrap();
        let (files, lists) = (files_in(directory.path()), directory.path().join("revoked.pem"));
        self.write(&files);
        Stored { files, lists, _directory: directory }
    }
}

impl Stored {
    pub(crate) fn load(&self) -> TlsLoader {
        TlsLoader::load(self.files.clone(), None).unwrap()
    }

    /// Writes these revocation lists, and loads the files with them.
    pub(crate) fn load_with_lists(&self, lists: &str) -> Result<TlsLoader, TlsError> {
        std::fs::write(&self.lists, lists).unwrap();
        TlsLoader::load(self.files.clone(), Some(self.lists.clone()))
    }
}
