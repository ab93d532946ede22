//! The files of a server over TCP whose certificates need no [`PeerIdentity`](super::PeerIdentity).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use quinn::Side;
use rustls::Error;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::CertifiedKey;

use super::certificate_names::CertificateNames;
use super::crypto::{Crypto, provider};
use super::current::Verifies;
use super::error::TlsError;
use super::etcd_trust::EtcdTrust;
use super::files::{TlsFiles, read, read_each_list, read_lists};
use super::holder::Holder;
use super::loaded::{certificates, certified_key, check_dates, check_names, not_after, trusted};
use super::revocation::RevocationLists;
use super::verify::{ClientVerifier, reason, refused};

/// The files of a server over TCP, and whom it accepts.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TcpFiles {
    /// The certificate of the server, followed by any intermediate ones (PEM).
    pub certificate: PathBuf,
    /// Its private key (PEM).
    pub key: PathBuf,
    /// The authorities of clients (PEM). Without them no client is asked for a certificate.
    pub ca: Option<PathBuf>,
    /// Their revocation lists (PEM), or one list in DER.
    pub revocation_lists: Option<PathBuf>,
    /// The files of the revocation lists of the process's other ports. They apply too.
    pub shared_lists: Vec<PathBuf>,
    /// If there are any, the certificate of a client must be valid for one of these host names or IP addresses.
    pub client_hosts: Vec<String>,
}

#[derive(Hash)]
pub(super) struct TcpContents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    ca: Option<Vec<u8>>,
    revocation_lists: Option<Vec<u8>>,
    shared_lists: Vec<(PathBuf, Vec<u8>)>,
}

/// The content of the files, checked.
#[derive(Debug)]
pub(super) struct TcpLoaded {
    pub(super) certified_key: Arc<CertifiedKey>,
    pub(super) crypto: Crypto,
    pub(super) validity: (SystemTime, SystemTime),
    /// The earliest of the authorities and of the intermediate certificates.
    pub(super) authority_not_after: SystemTime,
    pub(super) files: TcpFiles,
    pub(super) lists: RevocationLists,
    verifier: Option<(ClientVerifier, EtcdTrust)>,
}

impl TcpFiles {
    /// A server that asks no client for a certificate.
    #[must_use]
    pub const fn new(certificate: PathBuf, key: PathBuf) -> Self {
        Self {
            certificate,
            key,
            ca: None,
            revocation_lists: None,
            shared_lists: Vec::new(),
            client_hosts: Vec::new(),
        }
    }

    /// As [`TlsFiles::key_warning`].
    #[must_use]
    pub fn key_warning(&self) -> Option<String> {
        self.of_own_certificate().key_warning()
    }

    pub(super) fn read(&self) -> Result<TcpContents, TlsError> {
        Ok(TcpContents {
            certificate: read("the certificate", &self.certificate)?,
            key: read("the private key", &self.key)?,
            ca: self.ca.as_deref().map(|path| read("the CA file for clients", path)).transpose()?,
            revocation_lists: self.revocation_lists.as_deref().map(read_lists).transpose()?,
            shared_lists: read_each_list(&self.shared_lists)?,
        })
    }

    fn of_own_certificate(&self) -> TlsFiles {
        let (certificate, key) = (self.certificate.clone(), self.key.clone());
        TlsFiles { ca: PathBuf::new(), certificate, key }
    }
}

impl TcpLoaded {
    pub(super) fn new(
        files: &TcpFiles,
        contents: &TcpContents,
        crypto: Crypto,
    ) -> Result<Self, TlsError> {
        let chain = certificates("certificate", &files.certificate, &contents.certificate)?;
        let validity = check_dates(&files.certificate, &chain[0])?;
        let certified_key =
            certified_key(&files.of_own_certificate(), chain, &contents.key, crypto)?;
        let (mut authorities, mut verifier) = (Vec::new(), None);
        let mut lists = RevocationLists::default();
        if let Some((path, pem)) = files.ca.as_ref().zip(contents.ca.as_ref()) {
            authorities = certificates("CA certificate", path, pem)?;
            let roots = trusted(path, &authorities)?;
            if let Some((list_path, file)) =
                files.revocation_lists.as_ref().zip(contents.revocation_lists.as_ref())
            {
                check_names(path, &authorities, &roots, &roots)?;
                let own = &certified_key.cert;
                lists = RevocationLists::with(list_path, file, &authorities, own, crypto)?;
            }
            lists.add_shared(&contents.shared_lists, &authorities, &certified_key.cert, crypto)?;
            let trust =
                EtcdTrust::new(&authorities, &roots, contents.revocation_lists.as_deref(), crypto);
            verifier = Some((ClientVerifier::new(roots, provider())?, trust));
        }
        let ends = authorities.iter().chain(&certified_key.cert[1..]).filter_map(not_after);
        Ok(Self {
            authority_not_after: ends.min().unwrap_or(validity.1),
            certified_key: Arc::new(certified_key),
            crypto,
            files: files.clone(),
            lists,
            validity,
            verifier,
        })
    }

    pub(super) fn verify_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some((verifier, trust)) = &self.verifier else {
            return Err(refused("no authority of clients is trusted here".to_owned()));
        };
        let by_webpki = || verifier.verify(certificate, intermediates, now);
        trust.verify((certificate, intermediates), Side::Server, now, by_webpki)?;
        trust.check_revocation(&self.lists, certificate, intermediates)?;
        let hosts = &self.files.client_hosts;
        if hosts.is_empty() || hosts.iter().any(|host| is_valid_for_host(certificate, host)) {
            return Ok(());
        }
        let (subject, hosts) = (Holder::of(certificate).subject, hosts.join(", "));
        Err(refused(format!(
            "the certificate of {subject} names none of the allowed hosts: {hosts}"
        )))
    }
}

impl Verifies for TcpLoaded {
    fn verify_chain(
        &self,
        chain: &[CertificateDer<'_>],
        _: Side,
        now: UnixTime,
    ) -> Result<(), String> {
        let (own, intermediates) = chain.split_first().ok_or("the client has no certificate")?;
        self.verify_client(own, intermediates, now).map_err(|error| reason(&error))
    }
}

/// The common name in the subject of a certificate, if that is not empty. Of several, the last counts, as in Go.
#[must_use]
pub fn common_name(certificate: &[u8]) -> Option<String> {
    Some(CertificateNames::of(certificate)?.common_name).filter(|name| !name.is_empty())
}

pub(super) fn is_valid_for_host(certificate: &[u8], host: &str) -> bool {
    CertificateNames::of(certificate)
        .is_some_and(|names| names.covers(host.trim_matches(['[', ']'])))
}
