//! The local certificate.

use std::net::SocketAddr;
use std::time::SystemTime;

use quinn::{Connection, Side};
use rustls::pki_types::{ServerName, UnixTime};
use webpki::EndEntityCert;

use super::current::Current;
use super::error::TlsError;
use super::files::{Contents, Sources, TlsFiles};
use super::identity::PeerIdentity;
use super::loaded::Loaded;
use super::negotiated::{have_same_holder, peer_chain};
use super::peer_rules::{AddressRules, host_of};
use super::pem_text::plain;

/// The local certificate with its private key, and the trusted authorities.
///
/// Clones share them: after [`TlsIdentity::renew`] every port and client that was opened with a clone uses
/// the renewed ones.
#[derive(Clone, Debug)]
pub struct TlsIdentity {
    identity: PeerIdentity,
    current: Current,
}

impl TlsIdentity {
    /// Reads the three files and checks that they belong together and are valid now. Logs a warning
    /// if other users have access to the private key, or if the certificate does not permit its usage.
    ///
    /// To load renewed files while they are in use, see [`TlsLoader`](super::TlsLoader).
    ///
    /// # Errors
    /// The first problem, with the file that has it.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let sources = Sources::of(files.clone());
        let loaded = Self::new(&sources, &sources.read()?)?;
        loaded.log_warnings(&sources);
        Ok(loaded)
    }

    /// As [`TlsIdentity::load`], from PEM text. Errors name the paths in `files`, which are not
    /// read.
    ///
    /// # Errors
    /// As [`TlsIdentity::load`].
    pub fn from_pem(
        files: &TlsFiles,
        ca: &[u8],
        certificate: &[u8],
        key: &[u8],
    ) -> Result<Self, TlsError> {
        let contents = Contents {
            ca: plain(ca),
            certificate: plain(certificate),
            key: plain(key),
            revocation_lists: None,
            shared_lists: Vec::new(),
            client_ca: None,
            dialling: None,
        };
        Self::new(&Sources::of(files.clone()), &contents)
    }

    pub(super) fn new(sources: &Sources, contents: &Contents) -> Result<Self, TlsError> {
        let loaded = Loaded::new(sources, contents)?;
        Ok(Self { identity: loaded.identity.clone(), current: Current::new(loaded) })
    }

    /// The identity in the local certificate, or the one that was given for a certificate without any.
    #[must_use]
    pub const fn identity(&self) -> &PeerIdentity {
        &self.identity
    }

    /// Whether the local certificate itself contains the identity.
    #[must_use]
    pub fn names_its_holder(&self) -> bool {
        let loaded = self.current.loaded();
        loaded
            .certified_key
            .cert
            .first()
            .is_some_and(|der| PeerIdentity::from_certificate(der).is_ok())
    }

    /// Why the peers would refuse the local certificate if they have the same authorities, the same revocation lists and
    /// these rules, when this node dials them or they dial it at `address` (`host:port`).
    #[must_use]
    pub fn refusal_at(&self, address: &str, rules: &AddressRules) -> Option<String> {
        let loaded = self.current.loaded();
        let refusal = |side| loaded.verify(loaded.chain_for(side), side, UnixTime::now()).err();
        let names = |(side, dialled)| rules.check(loaded.chain_for(side).first()?, dialled).err();
        let hosts = [(Side::Client, Some(host_of(address))), (Side::Server, None)];
        let chains = [Side::Server, Side::Client].into_iter().find_map(refusal);
        chains.or_else(|| hosts.into_iter().find_map(names))
    }

    /// Whether the local certificate has this host name or IP address among its subject alternative names.
    #[must_use]
    pub fn is_valid_for_host(&self, host: &str) -> bool {
        let Ok(name) = ServerName::try_from(host) else { return false };
        let loaded = self.current.loaded();
        let Some(der) = loaded.certified_key.cert.first() else { return false };
        let Ok(certificate) = EndEntityCert::try_from(der) else { return false };
        certificate.verify_is_valid_for_subject_name(&name).is_ok()
    }

    /// The end of the validity of the local certificate, or of the one for dialling if that is earlier.
    #[must_use]
    pub fn not_after(&self) -> SystemTime {
        self.current.loaded().not_after
    }

    /// The earliest end of the validity of a trusted authority or of an intermediate certificate of the local chain.
    #[must_use]
    pub fn authority_not_after(&self) -> SystemTime {
        self.current.loaded().authority_not_after
    }

    /// Why the holder of this certificate would now refuse that of `other`, in a connection that either of them
    /// may open. Only the chain is verified, not the identity in it.
    #[must_use]
    pub fn refusal_of(&self, other: &Self) -> Option<String> {
        let (own, others) = (self.current.loaded(), other.current.loaded());
        // Only nodes are dialled.
        let sides = [
            self.identity.node().map(|_| Side::Server),
            other.identity.node().map(|_| Side::Client),
        ];
        let refusal = |side| own.verify(others.chain_for(side), side, UnixTime::now()).err();
        sides.into_iter().flatten().find_map(refusal)
    }

    /// Replaces the certificate, the key, the authorities and the revocation lists by renewed ones. New
    /// connections use them; [`TlsIdentity::until_refused`] checks the existing ones.
    ///
    /// # Errors
    /// When the renewed certificate names another holder. The earlier one stays in use then.
    pub fn renew(&self, renewed: &Self) -> Result<(), TlsError> {
        if renewed.identity != self.identity {
            return Err(TlsError::OtherHolder {
                expected: self.identity.clone(),
                found: renewed.identity.clone(),
            });
        }
        self.current.replace(renewed.current.loaded());
        Ok(())
    }

    /// Waits until the other side of a connection has no valid certificate any more, and returns the
    /// reason: it has expired, was revoked, or its authority is not trusted any more. The caller closes the
    /// connection with [`CloseCode::Certificate`](crate::CloseCode::Certificate).
    pub async fn until_refused(&self, connection: &Connection) -> String {
        let chain = peer_chain(connection).unwrap_or_default();
        self.current.until_refused(&chain, connection.side(), UnixTime::now).await
    }

    /// As [`TlsIdentity::until_refused`], but after an expiry the certificate that the other side has now counts in
    /// place of the expired one. `dial` returns a new connection on which that node has proved its identity.
    /// `validated` is the address of the handshake of `connection`.
    pub(crate) async fn until_refused_unless_renewed<F: Future<Output = Option<Connection>>>(
        &self,
        (connection, validated): (&Connection, SocketAddr),
        dial: impl Fn() -> F,
    ) -> String {
        let presented = |it: &Connection| (peer_chain(it).unwrap_or_default(), it.side());
        let renewed = || {
            let dialled = dial();
            async move {
                let same = dialled.await.filter(|it| have_same_holder((connection, validated), it));
                same.as_ref().map(presented)
            }
        };
        self.current
            .until_refused_unless_renewed(presented(connection), UnixTime::now, renewed)
            .await
    }

    /// A warning for operators if the certificate restricts its usage and lacks one that its holder needs:
    /// a node needs `serverAuth` and `clientAuth`, a client `clientAuth`.
    #[must_use]
    pub fn usage_warning(&self) -> Option<String> {
        self.current.loaded().usage_warning()
    }

    /// The [warnings](super::RevocationLists::warnings) about the revocation lists in use. A loader logs them.
    #[must_use]
    pub fn revocation_warnings(&self) -> Vec<String> {
        self.current.loaded().lists.warnings().to_vec()
    }

    /// A warning for operators if the certificate has expired at this time or expires soon: if less than 30
    /// days and less than a quarter of its validity are left.
    #[must_use]
    pub fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        self.current.loaded().expiry_warning(now)
    }

    pub(super) const fn current(&self) -> &Current {
        &self.current
    }

    pub(super) fn log_warnings(&self, sources: &Sources) {
        let of_dialling = sources.dialling_files().and_then(|it| it.key_warning());
        let of_own = [sources.files.key_warning(), of_dialling, self.usage_warning()];
        let of_own = of_own.into_iter().flatten();
        for warning in of_own.chain(self.revocation_warnings()) {
            tracing::warn!("{warning}");
        }
    }
}
