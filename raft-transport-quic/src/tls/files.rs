//! The files of certificates and keys.

use std::path::{Path, PathBuf};

use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::crypto::Crypto;
use super::error::TlsError;
use super::identity::PeerIdentity;
use super::pem_text::read_pem;
use super::shared_lists::SharedLists;

/// The paths of the three PEM files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    /// The certificates of the trusted authorities: at least one.
    pub ca: PathBuf,
    /// The local certificate, followed by any intermediate ones.
    pub certificate: PathBuf,
    /// The local private key.
    pub key: PathBuf,
}

impl TlsFiles {
    /// A warning for operators if other users of the system have access to the private key.
    #[cfg(unix)]
    #[must_use]
    pub fn key_warning(&self) -> Option<String> {
        use std::os::unix::fs::PermissionsExt;

        const OF_OTHER_USERS: u32 = 0o077;
        let mode = std::fs::metadata(&self.key).ok()?.permissions().mode() & 0o7777;
        (mode & OF_OTHER_USERS != 0).then(|| {
            let path = self.key.display();
            format!(
                "the private key {path} has mode {mode:04o}: its group or all users of this \
                 machine have access to it; run: chmod 600 {path}"
            )
        })
    }

    /// A warning for operators if other users of the system have access to the private key. Never
    /// on this platform, whose permissions are not checked.
    #[cfg(not(unix))]
    #[must_use]
    pub fn key_warning(&self) -> Option<String> {
        None
    }
}

/// The files of a certificate, and those of the revocation lists and of the authorities of clients if there
/// are any.
#[derive(Clone, Debug)]
pub(super) struct Sources {
    pub(super) files: TlsFiles,
    pub(super) revocation_lists: Option<PathBuf>,
    pub(super) shared_lists: SharedLists,
    pub(super) client_ca: Option<PathBuf>,
    /// The holder of a certificate that names none. Without it, such a certificate is refused.
    pub(super) holder: Option<PeerIdentity>,
    pub(super) crypto: Crypto,
    /// The certificate and the key for dialling, if they are not those of `files`.
    pub(super) dialling: Option<(PathBuf, PathBuf)>,
}

/// What the files contain, in PEM form. One revocation list may be in DER form.
#[derive(Hash)]
pub(super) struct Contents {
    pub(super) ca: Vec<u8>,
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) revocation_lists: Option<Vec<u8>>,
    pub(super) shared_lists: Vec<(PathBuf, Vec<u8>)>,
    pub(super) client_ca: Option<Vec<u8>>,
    pub(super) dialling: Option<(Vec<u8>, Vec<u8>)>,
}

impl Sources {
    /// The three files alone.
    pub(super) fn of(files: TlsFiles) -> Self {
        Self {
            files,
            revocation_lists: None,
            shared_lists: SharedLists::default(),
            client_ca: None,
            holder: None,
            crypto: Crypto(None),
            dialling: None,
        }
    }

    /// The files with which this side dials, if it has a certificate for that.
    pub(super) fn dialling_files(&self) -> Option<TlsFiles> {
        let (certificate, key) = self.dialling.clone()?;
        Some(TlsFiles { ca: self.files.ca.clone(), certificate, key })
    }

    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        let TlsFiles { ca, certificate, key } = &self.files;
        let lists = self.revocation_lists.as_deref();
        let client_ca = self.client_ca.as_deref();
        let read_dialling = |(certificate, key): &(PathBuf, PathBuf)| {
            let certificate = read("the certificate for dialling", certificate)?;
            Ok::<_, TlsError>((certificate, read("the private key for dialling", key)?))
        };
        Ok(Contents {
            dialling: self.dialling.as_ref().map(read_dialling).transpose()?,
            ca: read("the CA file", ca)?,
            certificate: read("the certificate", certificate)?,
            key: read("the private key", key)?,
            revocation_lists: lists.map(read_lists).transpose()?,
            shared_lists: read_each_list(&self.shared_lists.other_than(lists))?,
            client_ca: client_ca.map(|path| read("the CA file for clients", path)).transpose()?,
        })
    }
}

/// Whether these bytes are one revocation list in DER form, as etcd reads it.
pub(super) fn is_der_list(bytes: &[u8]) -> bool {
    CertificateRevocationList::from_der(bytes).is_ok_and(|(rest, _)| rest.is_empty())
}

pub(super) fn read_lists(path: &Path) -> Result<Vec<u8>, TlsError> {
    let der = std::fs::read(path).ok().filter(|bytes| is_der_list(bytes));
    der.map_or_else(|| read("the revocation lists", path), Ok)
}

pub(super) fn read_each_list(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Vec<u8>)>, TlsError> {
    paths.iter().map(|path| Ok((path.clone(), read_lists(path)?))).collect()
}

pub(super) fn read(what: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    read_pem(path).map_err(|source| TlsError::Unreadable { what, path: path.to_owned(), source })
}
