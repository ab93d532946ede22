//! An authority in a directory: `ca.pem`, `ca.key`, its revocation list, and a copy of each certificate that it
//! has issued.

use std::fs::File;
use std::path::{Path, PathBuf};

use raft_core::ClusterId;
use raft_server_operations::certificates::lifetime::Lifetime;
use raft_server_operations::certificates::{
    AUTHORITY_FILE, CLUSTER_UNIT, Certificate, ClusterDirectory, Host, ISSUED_DIRECTORY, KEY_FILE,
    Lists, REVOKED_FILE, Revocations, lifetime, pem,
};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::stderr::lines;
use raft_transport_quic::tls::issuer::{Issuer, KeyPair, Template, Usage};
use raft_transport_quic::tls::{PeerIdentity, read_pem};
use rcgen::PublicKeyData;
use ring::rand::{SecureRandom, SystemRandom};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;

use crate::new_files::{NewFiles, PRIVATE, PUBLIC};

/// An authority with its private key.
pub(crate) struct Authority {
    directory: PathBuf,
    certificate: Certificate,
    issuer: Issuer,
}

/// What a certificate is to state.
pub(crate) struct Request {
    pub(crate) holder: PeerIdentity,
    pub(crate) hosts: Vec<Host>,
    pub(crate) lifetime: Lifetime,
}

impl Request {
    fn template(&self) -> Template {
        let holder = &self.holder;
        let template = match holder {
            PeerIdentity::Node { node, .. } => Template::holder(&format!("node {node}"), holder),
            // A client accepts no connections.
            PeerIdentity::Client { name, .. } => {
                Template::holder(name, holder).usages(&[Usage::ClientAuth])
            }
        };
        let with_host = |template: Template, host: &Host| match host {
            Host::Address(address) => template.names(&[&address.to_string()]),
            Host::Name(name) => template.host_name(name),
        };
        self.hosts.iter().fold(template, with_host).valid(self.lifetime.validity())
    }
}

impl Authority {
    /// Makes an authority, and adds its certificate and key to `files`. The caller adds the revocation lists.
    pub(crate) fn create(
        directory: &Path,
        (name, cluster): (&str, ClusterId),
        lifetime: Lifetime,
        files: &mut NewFiles,
    ) -> Result<Self, Failure> {
        // Revocation lists name their authority, so that no two may have the same name.
        let name = format!("{name} {:08x}", u32::from_be_bytes(random()?));
        let issued = Template::cluster_authority(&name)
            .unit(&format!("{CLUSTER_UNIT}{cluster}"))
            .valid(lifetime.validity())
            .serial(new_serial()?)
            .self_signed()
            .map_err(not_made)?;
        let certificate = Certificate::parse(directory, issued.der().to_vec())?;
        files.add(directory.join(KEY_FILE), issued.key_pem(), PRIVATE);
        files.add(directory.join(AUTHORITY_FILE), certificate.pem(), PUBLIC);
        Ok(Self { directory: directory.to_owned(), certificate, issuer: issued.into_issuer() })
    }

    /// Reads an authority. Its `ca.pem` may contain further certificates.
    pub(crate) fn open(directory: &Path) -> Result<Self, Failure> {
        let (path, key_path) = (directory.join(AUTHORITY_FILE), directory.join(KEY_FILE));
        if matches!(key_path.try_exists(), Ok(false)) {
            let remedy = "name the directory with ca.pem and ca.key with --authority";
            return Err(pem::unusable(&key_path, format_args!("does not exist: {remedy}")));
        }
        let key = read_key(&key_path)?;
        let has_key = |certificate: &Certificate| {
            *certificate.fields().public_key().subject_public_key.data == *key.public_key_raw()
        };
        let certificate =
            Certificate::read_all(&path)?.into_iter().find(has_key).ok_or_else(|| {
                pem::unusable(&key_path, format_args!("is not the key of {}", path.display()))
            })?;
        let fields = certificate.fields();
        if fields.version().0 > 0 && !fields.is_ca() {
            return Err(pem::unusable(&path, "is not the certificate of an authority"));
        }
        // rcgen panics at an empty part of a name.
        if fields.subject().iter().any(|part| part.iter().next().is_none()) {
            return Err(pem::unusable(&path, "has a malformed subject"));
        }
        drop(fields);
        let issuer = match Issuer::from_ca_cert_der(&certificate.der().into(), key) {
            Ok(issuer) => issuer,
            // rcgen does not read every name. Lists need only the key, and `certify` refuses the wrong name.
            Err(_) => Template::default().issuer(read_key(&key_path)?),
        };
        Ok(Self { directory: directory.to_owned(), certificate, issuer })
    }

    /// Waits until no other process renews or revokes with this authority. The lock lasts as long as the file.
    pub(super) fn lock(&self) -> Result<File, Failure> {
        let path = self.directory.join(KEY_FILE);
        let locked = File::open(&path).and_then(|file| file.lock().map(|()| file));
        locked.map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot lock {}: {error}", path.display()))
        })
    }

    pub(crate) const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// What nodes and clients trust, in PEM form.
    pub(crate) fn certificate_pem(&self) -> String {
        self.certificate.pem()
    }

    /// A list without certificates, in PEM form.
    pub(crate) fn empty_revocation_list(&self) -> Result<String, Failure> {
        Ok(self.sign(&Revocations::default())?.pem())
    }

    /// The lists of the file with its next revocation list.
    pub(super) fn sign(&self, revocations: &Revocations) -> Result<Lists, Failure> {
        revocations.signed_by(&self.certificate, self.issuer.key()).map_err(not_made)
    }

    pub(crate) fn revoked_path(&self) -> PathBuf {
        self.directory.join(REVOKED_FILE)
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The other authorities of its cluster, and the nodes and clients beside it.
    pub(crate) fn surroundings(&self) -> ClusterDirectory {
        ClusterDirectory::around(&self.directory, self.certificate.cluster())
    }

    /// Issues a certificate with a new key, and adds `STEM.pem` and `STEM.key` to `files`.
    pub(crate) fn issue(
        &self,
        request: &Request,
        stem: &Path,
        files: &mut NewFiles,
    ) -> Result<Certificate, Failure> {
        let key = KeyPair::generate().map_err(not_made)?;
        let certificate = self.certify(request, &key)?;
        // The copy comes first, so that a crash leaves no certificate that `revoke` does not find.
        self.record(&certificate, files);
        files.add(stem.with_extension("key"), key.serialize_pem(), PRIVATE);
        files.add(stem.with_extension("pem"), self.chain_pem(&certificate), PUBLIC);
        Ok(certificate)
    }

    /// Signs a certificate for a key.
    pub(super) fn certify(
        &self,
        request: &Request,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, Failure> {
        let template = request.template().end_entity().serial(new_serial()?);
        let der = template.certify(key, &self.issuer).map_err(not_made)?.der().to_vec();
        let certificate = Certificate::parse(&self.directory, der)?;
        if !certificate.is_issued_by(&self.certificate) {
            let fault = "has a subject that this program cannot reproduce: issue with the authority's own tools";
            return Err(pem::unusable(&self.directory.join(AUTHORITY_FILE), fault));
        }
        Ok(certificate)
    }

    /// Warns if the authority expires before a certificate of it.
    pub(crate) fn warn_if_outlasted(&self, certificate: &Certificate) {
        if self.certificate.expires() < certificate.expires() {
            let end = lifetime::expiry(self.certificate.expires());
            lines(format_args!("warning: the authority is valid only until {end}: replace it"));
        }
    }

    /// A certificate, followed by that of this authority if it is an intermediate one.
    pub(super) fn chain_pem(&self, certificate: &Certificate) -> String {
        let is_root = self.certificate.is_root();
        if is_root { certificate.pem() } else { certificate.pem() + &self.certificate.pem() }
    }

    /// Adds the copy of a certificate to `files`, unless there is one: it can then be revoked without its file.
    pub(super) fn record(&self, certificate: &Certificate, files: &mut NewFiles) {
        let path =
            self.directory.join(ISSUED_DIRECTORY).join(format!("{}.pem", certificate.serial()));
        if !path.exists() {
            files.add(path, certificate.pem(), PUBLIC);
        }
    }

    /// The certificates that it has issued, as far as it has copies.
    pub(super) fn issued(&self) -> Result<Vec<Certificate>, Failure> {
        let mut found = copies(&self.directory)?;
        found.retain(|certificate| certificate.is_issued_by(&self.certificate));
        Ok(found)
    }
}

/// The copies in the directory of an authority: what it has issued, and what it has renewed of other authorities.
pub(super) fn copies(authority: &Path) -> Result<Vec<Certificate>, Failure> {
    let directory = authority.join(ISSUED_DIRECTORY);
    if !directory.exists() {
        return Ok(Vec::new());
    }
    let unreadable = |error| pem::unusable(&directory, format_args!("cannot be read: {error}"));
    let mut found = Vec::new();
    for entry in std::fs::read_dir(&directory).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        let is_empty = path.metadata().is_ok_and(|file| file.len() == 0);
        if path.extension().is_some_and(|extension| extension == "pem") && !is_empty {
            found.push(Certificate::read(&path)?);
        }
    }
    found.sort_by_cached_key(Certificate::expires);
    Ok(found)
}

/// A random cluster id.
pub(crate) fn new_cluster_id() -> Result<ClusterId, Failure> {
    Ok(ClusterId(u128::from_be_bytes(random()?)))
}

/// The failure of the library that signs.
#[allow(clippy::needless_pass_by_value, reason = "used with map_err")]
fn not_made(error: rcgen::Error) -> Failure {
    Failure::new(Exit::Failure, format!("cannot make the certificate or revocation list: {error}"))
}

fn read_key(path: &Path) -> Result<KeyPair, Failure> {
    let bytes = read_pem(path)
        .map_err(|error| pem::unusable(path, format_args!("cannot be read: {error}")))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok();
    key.and_then(|key| KeyPair::try_from(&key).ok()).ok_or_else(|| {
        let fault = "is no unencrypted PKCS #8 key of P-256, P-384, Ed25519 or RSA; \
                     `openssl pkcs8 -topk8 -nocrypt` converts other forms";
        pem::unusable(path, fault)
    })
}

/// By default it would follow from the key, which a renewal keeps. It is positive and has no leading zero.
fn new_serial() -> Result<Vec<u8>, Failure> {
    let mut serial: [u8; 16] = random()?;
    serial[0] = serial[0] & 0x3f | 0x40;
    Ok(serial.to_vec())
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], Failure> {
    let mut bytes = [0; BYTES];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled
        .map(|()| bytes)
        .map_err(|_| Failure::new(Exit::Failure, "the system provides no random numbers"))
}
