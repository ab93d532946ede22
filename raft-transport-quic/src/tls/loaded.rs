//! The content of the files of a certificate, checked.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quinn::Side;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, TrustAnchor, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys, RootCertStore};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::client_authorities::ClientAuthorities;
use super::crypto::{Crypto, provider};
use super::error::TlsError;
use super::etcd_trust::EtcdTrust;
use super::files::{Contents, Sources, TlsFiles};
use super::holder::Holder;
use super::identity::{IdentityError, PeerIdentity};
use super::revocation::RevocationLists;
use super::verify::{ClientVerifier, ServerVerifier, describe, reason};

/// The local certificate with its private key, and what verifies the certificates of others.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) identity: PeerIdentity,
    pub(super) certified_key: Arc<CertifiedKey>,
    pub(super) crypto: Crypto,
    /// For nodes that this side dials.
    of_dialled: ServerVerifier,
    /// For nodes that dial this side, and for clients unless they have authorities of their own.
    of_dialling: ClientVerifier,
    of_clients: Option<ClientAuthorities>,
    /// For nodes, if their certificates need not name them.
    of_etcd: Option<EtcdTrust>,
    pub(super) lists: RevocationLists,
    /// Why the trusted authorities do not accept the local certificate, if so. A revocation does not count.
    pub(super) own_refusal: Option<String>,
    serving: OwnCertificate,
    /// The same, unless it has files of its own.
    pub(super) dialling: OwnCertificate,
    /// The earlier end of the two.
    pub(super) not_after: SystemTime,
    /// The earliest of the trusted authorities and of the local intermediate certificates.
    pub(super) authority_not_after: SystemTime,
}

/// A local certificate with its private key.
#[derive(Clone, Debug)]
pub(super) struct OwnCertificate {
    pub(super) key: Arc<CertifiedKey>,
    path: PathBuf,
    validity: (SystemTime, SystemTime),
}

impl OwnCertificate {
    fn new(files: &TlsFiles, (pem, key): (&[u8], &[u8]), crypto: Crypto) -> Result<Self, TlsError> {
        let chain = certificates("certificate", &files.certificate, pem)?;
        let key = Arc::new(certified_key(files, chain, key, crypto)?);
        let validity = check_dates(&files.certificate, &key.cert[0])?;
        Ok(Self { key, path: files.certificate.clone(), validity })
    }
}

impl Loaded {
    /// Checks that the parts belong together and are valid now. Errors name the files in `sources`.
    pub(super) fn new(sources: &Sources, contents: &Contents) -> Result<Self, TlsError> {
        let (files, crypto) = (&sources.files, sources.crypto);
        let mut authorities = certificates("CA certificate", &files.ca, &contents.ca)?;
        let roots = trusted(&files.ca, &authorities)?;
        let serving = OwnCertificate::new(files, (&contents.certificate, &contents.key), crypto)?;
        let dialling = match sources.dialling_files().zip(contents.dialling.as_ref()) {
            Some((files, (pem, key))) => OwnCertificate::new(&files, (pem, key), crypto)?,
            None => serving.clone(),
        };
        let (chain, not_after) = (&serving.key.cert, serving.validity.1.min(dialling.validity.1));
        let (identity, found) = (holder(sources, &serving)?, holder(sources, &dialling)?);
        if found != identity {
            let path = dialling.path.display();
            let problem =
                format!("{path}: the certificate for dialling names {found}, not {identity}");
            return Err(TlsError::Unusable(problem));
        }
        let has_lists = contents.revocation_lists.is_some();
        if has_lists {
            check_names(&files.ca, &authorities, &roots, &roots)?;
        }
        let of_etcd = sources.holder.is_some().then(|| {
            EtcdTrust::new(&authorities, &roots, contents.revocation_lists.as_deref(), crypto)
        });
        let mut of_clients = None;
        if let Some((path, pem)) = sources.client_ca.as_ref().zip(contents.client_ca.as_ref()) {
            let found = certificates("CA certificate", path, pem)?;
            let client_roots = trusted(path, &found)?;
            if has_lists {
                check_names(path, &found, &client_roots, &client_roots)?;
                check_names(path, &found, &client_roots, &roots)?;
            }
            let verifier = ClientVerifier::new(Arc::clone(&client_roots), provider())?;
            of_clients = Some(ClientAuthorities::new(verifier, &client_roots, &roots));
            authorities.extend(found);
        }
        let file = sources.revocation_lists.as_ref().zip(contents.revocation_lists.as_ref());
        let lists =
            file.map(|(path, file)| RevocationLists::with(path, file, &authorities, chain, crypto));
        let mut lists = lists.transpose()?.unwrap_or_default();
        lists.add_shared(&contents.shared_lists, &authorities, chain, crypto)?;
        let intermediates = chain[1..].iter().chain(&dialling.key.cert[1..]);
        let ends = authorities.iter().chain(intermediates).filter_map(self::not_after);
        let authority_not_after = ends.min().unwrap_or(not_after);
        let refusal = |own: &OwnCertificate, side| {
            own_refusal((&own.key.cert, side), &roots, of_clients.as_ref(), of_etcd.as_ref())
        };
        let is_apart = serving.path != dialling.path;
        let of_serving = if is_apart { refusal(&serving, Side::Client)? } else { None };
        let own_refusal = refusal(&dialling, Side::Server)?.or(of_serving);
        Ok(Self {
            identity,
            crypto,
            of_dialling: ClientVerifier::new(Arc::clone(&roots), provider())?,
            of_dialled: ServerVerifier::new(roots, provider()),
            lists,
            of_clients,
            of_etcd,
            own_refusal,
            not_after,
            authority_not_after,
            certified_key: Arc::clone(&serving.key),
            serving,
            dialling,
        })
    }

    /// The local chain that the other side of a connection verifies, if that is `side`.
    pub(super) fn chain_for(&self, side: Side) -> &[CertificateDer<'static>] {
        match side {
            Side::Client => &self.serving.key.cert,
            Side::Server => &self.dialling.key.cert,
        }
    }

    /// Verifies the certificate of the other side of a connection, on which this one is `side`.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(), String> {
        let Some((certificate, intermediates)) = chain.split_first() else {
            return Err("the other side presented no certificate".to_owned());
        };
        let verified = match side {
            Side::Client => self.verify_dialled(certificate, intermediates, now),
            Side::Server => self.verify_dialling(certificate, intermediates, now),
        };
        verified.map_err(|error| reason(&error))
    }

    /// Verifies the chain of a node that this side dials.
    pub(super) fn verify_dialled(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify_node(certificate, intermediates, Side::Client, now)
    }

    /// Verifies the chain of a node or client that dials this side, at any port. The identity that the
    /// certificate claims selects the authorities.
    pub(super) fn verify_dialling(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if let Some(authorities) = &self.of_clients
            && let Ok(PeerIdentity::Client { .. }) = PeerIdentity::from_certificate(certificate)
        {
            authorities.verifier.verify(certificate, intermediates, now)?;
            return self.lists.check(certificate, intermediates);
        }
        self.verify_node(certificate, intermediates, Side::Server, now)
    }

    /// Verifies a chain with the authorities of nodes.
    fn verify_node(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(), Error> {
        let permitted = ClientAuthorities::for_node(self.of_clients.as_ref(), intermediates);
        let by_webpki = || match side {
            Side::Client => self.of_dialled.verify(certificate, &permitted, now),
            Side::Server => self.of_dialling.verify(certificate, &permitted, now),
        };
        let Some(trust) = &self.of_etcd else {
            return by_webpki().and_then(|()| self.lists.check(certificate, intermediates));
        };
        trust.verify((certificate, &permitted), side, now, by_webpki)?;
        trust.check_revocation(&self.lists, certificate, intermediates)
    }

    /// A warning for operators if the certificate does not permit what its holder does with it.
    pub(super) fn usage_warning(&self) -> Option<String> {
        // A node accepts connections and dials.
        let as_server = self.identity.node().map(|_| (&self.serving, "serverAuth"));
        let mut needed = as_server.into_iter().chain([(&self.dialling, "clientAuth")]);
        let (own, missing) = needed.find(|(own, name)| {
            let parsed = X509Certificate::from_der(&own.key.cert[0]).ok();
            let usage = parsed.as_ref().and_then(|(_, it)| it.extended_key_usage().ok()?);
            usage.map(|it| it.value).is_some_and(|usage| {
                !usage.any
                    && !if *name == "serverAuth" { usage.server_auth } else { usage.client_auth }
            })
        })?;
        let has_both_uses = as_server.is_some() && self.serving.path == self.dialling.path;
        Some(format!(
            "our own certificate {} ({}) restricts its usage and lacks {missing}: others refuse \
             connections; issue it with {}, or without an extended key usage",
            own.path.display(),
            self.identity,
            if has_both_uses { "serverAuth and clientAuth" } else { missing }
        ))
    }

    /// A warning for operators if the certificate has expired, or has less than a quarter of its validity
    /// left and less than 30 days.
    pub(super) fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        let warning =
            |it: &OwnCertificate| expiry_warning(&it.path, &it.key.cert[0], it.validity, now);
        warning(&self.serving).or_else(|| warning(&self.dialling))
    }
}

/// Why the other side of a connection, which is `side`, would not accept a local chain with these authorities.
fn own_refusal(
    (chain, side): (&[CertificateDer<'_>], Side),
    roots: &Arc<RootCertStore>,
    of_clients: Option<&ClientAuthorities>,
    of_etcd: Option<&EtcdTrust>,
) -> Result<Option<String>, TlsError> {
    let (intermediates, now) =
        (ClientAuthorities::for_node(of_clients, &chain[1..]), UnixTime::now());
    let without_lists = ClientVerifier::new(Arc::clone(roots), provider())?;
    let by_webpki = || match side {
        Side::Server => without_lists.verify(&chain[0], &intermediates, now),
        Side::Client => ServerVerifier::new(Arc::clone(roots), provider()).verify(
            &chain[0],
            &intermediates,
            now,
        ),
    };
    let accepted = of_etcd.map_or_else(by_webpki, |trust| {
        trust.verify((&chain[0], &intermediates), side, now, by_webpki)
    });
    Ok(accepted.err().map(|error| reason(&error)))
}

/// The identity in the local certificate, or else the one that the host has given.
fn holder(sources: &Sources, own: &OwnCertificate) -> Result<PeerIdentity, TlsError> {
    match (PeerIdentity::from_certificate(&own.key.cert[0]), &sources.holder) {
        (Ok(named), _) => Ok(named),
        (Err(IdentityError::Missing { .. }), Some(given)) => Ok(given.clone()),
        (Err(source), _) => Err(TlsError::NoIdentity { path: own.path.clone(), source }),
    }
}

pub(super) fn certified_key(
    files: &TlsFiles,
    chain: Vec<CertificateDer<'static>>,
    key: &[u8],
    crypto: Crypto,
) -> Result<CertifiedKey, TlsError> {
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| TlsError::NotPem {
        what: "private key",
        path: files.key.clone(),
        detail: error.to_string(),
    })?;
    let own = chain[0].clone();
    crypto.certified_key(chain, key).map_err(|error| {
        if error == Error::InconsistentKeys(InconsistentKeys::KeyMismatch) {
            TlsError::KeyMismatch { key: files.key.clone(), certificate: files.certificate.clone() }
        } else if let Error::InvalidCertificate(problem) = &error {
            TlsError::Unusable(format!(
                "{}: {}",
                files.certificate.display(),
                describe(problem, &own)
            ))
        } else {
            let further = if crypto.0.is_some() { ", P-521" } else { "" };
            TlsError::Unusable(format!(
                "{}: {error}; a key must be RSA with 2048 to 4096 bits, P-256, P-384{further} or Ed25519",
                files.key.display()
            ))
        }
    })
}

/// Parses certificates: at least one.
pub(super) fn certificates(
    what: &'static str,
    path: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let not_pem = |detail: String| TlsError::NotPem { what, path: path.to_owned(), detail };
    let found: Vec<_> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|error| not_pem(error.to_string()))?;
    if found.is_empty() { Err(not_pem("nothing found".to_owned())) } else { Ok(found) }
}

pub(super) fn trusted(
    path: &Path,
    authorities: &[CertificateDer<'_>],
) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|error| TlsError::NotPem {
            what: "usable CA certificate",
            path: path.to_owned(),
            detail: error.to_string(),
        })?;
    }
    Ok(Arc::new(roots))
}

/// Refuses authorities with the same name and different keys. A certificate is looked up in the lists with the name of
/// its authority.
pub(super) fn check_names(
    path: &Path,
    authorities: &[CertificateDer<'_>],
    roots: &RootCertStore,
    others: &RootCertStore,
) -> Result<(), TlsError> {
    for (certificate, root) in authorities.iter().zip(&roots.roots) {
        let is_other = |other: &TrustAnchor<'_>| {
            other.subject == root.subject
                && other.subject_public_key_info != root.subject_public_key_info
        };
        if others.roots.iter().any(is_other) {
            let Holder { subject, .. } = Holder::of(certificate);
            return Err(TlsError::SameName { path: path.to_owned(), subject });
        }
    }
    Ok(())
}

/// Checks that a certificate is valid now. Returns the beginning and the end of its validity.
pub(super) fn check_dates(path: &Path, der: &[u8]) -> Result<(SystemTime, SystemTime), TlsError> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|error| TlsError::NotPem {
        what: "certificate",
        path: path.to_owned(),
        detail: error.to_string(),
    })?;
    let validity = certificate.validity();
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| i64::try_from(since.as_secs()).unwrap_or(i64::MAX));
    let Holder { subject, not_before, not_after, .. } = Holder::of(der);
    if now > validity.not_after.timestamp() {
        return Err(TlsError::Expired { path: path.to_owned(), subject, not_after });
    }
    if now < validity.not_before.timestamp() {
        return Err(TlsError::NotYetValid { path: path.to_owned(), subject, not_before });
    }
    Ok((time(validity.not_before.timestamp()), time(validity.not_after.timestamp())))
}

/// As [`Loaded::expiry_warning`], for the certificate in a file, which is valid between two times.
pub(super) fn expiry_warning(
    path: &Path,
    der: &[u8],
    (begin, end): (SystemTime, SystemTime),
    now: SystemTime,
) -> Option<String> {
    const LEFT_MIN: Duration = Duration::from_secs(30 * 24 * 3600);
    let validity = end.duration_since(begin).unwrap_or_default();
    let left = end.duration_since(now).unwrap_or_default();
    if left >= LEFT_MIN.min(validity / 4) {
        return None;
    }
    let Holder { subject, not_after, .. } = Holder::of(der);
    let expires = if left.is_zero() { "expired" } else { "expires" };
    Some(format!(
        "our own certificate {} ({subject}) {expires} on {not_after}: replace it by a renewed one",
        path.display()
    ))
}

/// The end of the validity of a certificate.
pub(super) fn not_after(der: &CertificateDer<'_>) -> Option<SystemTime> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    Some(time(certificate.validity().not_after.timestamp()))
}

fn time(timestamp: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(timestamp).unwrap_or(0))
}
