//! Loads renewed certificates from their files.

use std::fmt;
use std::path::PathBuf;

use super::changes::Changes;
use super::crypto::Crypto;
use super::error::TlsError;
use super::files::{Sources, TlsFiles};
use super::identity::PeerIdentity;
use super::own::TlsIdentity;
use super::second_library::SecondLibrary;

/// Loads a certificate, and loads it again when its files change.
///
/// The host calls [`TlsLoader::look`] from time to time. Only the contents of the files count, so that it
/// does not matter whether they are written, replaced by others, or reached through links that change.
pub struct TlsLoader {
    sources: Sources,
    identity: TlsIdentity,
    changes: Changes,
}

impl TlsLoader {
    /// As [`TlsIdentity::load`], with a file of certificate revocation lists if there is one.
    ///
    /// # Errors
    /// As [`TlsIdentity::load`].
    pub fn load(files: TlsFiles, revocation_lists: Option<PathBuf>) -> Result<Self, TlsError> {
        Self::load_with_client_ca(files, revocation_lists, None)
    }

    /// As [`TlsLoader::load`], with a file of the authorities of clients if there is one. Then a certificate that
    /// names a client must be of one of these, and one that names a node of an authority in [`TlsFiles::ca`].
    ///
    /// # Errors
    /// As [`TlsIdentity::load`].
    pub fn load_with_client_ca(
        files: TlsFiles,
        revocation_lists: Option<PathBuf>,
        client_ca: Option<PathBuf>,
    ) -> Result<Self, TlsError> {
        Self::of(Sources { revocation_lists, client_ca, ..Sources::of(files) })
    }

    /// As [`TlsLoader::load_with_client_ca`], for a certificate that need not name its holder, as under
    /// [`PeerRules::Address`](super::PeerRules::Address). If it names none, `holder` is its
    /// [identity](TlsIdentity::identity).
    ///
    /// # Errors
    /// As [`TlsIdentity::load`].
    pub fn load_as(
        holder: PeerIdentity,
        files: TlsFiles,
        revocation_lists: Option<PathBuf>,
        client_ca: Option<PathBuf>,
    ) -> Result<Self, TlsError> {
        Self::of(Sources {
            revocation_lists,
            client_ca,
            holder: Some(holder),
            ..Sources::of(files)
        })
    }

    /// As [`TlsLoader::load_as`], with a second library for the certificates that webpki or ring cannot handle. It is
    /// not used if clients have authorities of their own: the certificate of such an authority would pass as that of a
    /// node.
    ///
    /// # Errors
    /// As [`TlsIdentity::load`].
    pub fn load_as_with(
        holder: PeerIdentity,
        files: TlsFiles,
        revocation_lists: Option<PathBuf>,
        client_ca: Option<PathBuf>,
        second: &'static dyn SecondLibrary,
    ) -> Result<Self, TlsError> {
        let crypto = Crypto(client_ca.is_none().then_some(second));
        Self::of(Sources { files, revocation_lists, client_ca, holder: Some(holder), crypto })
    }

    fn of(sources: Sources) -> Result<Self, TlsError> {
        let found = sources.read();
        let changes = Changes::since(&found);
        let identity = TlsIdentity::new(&sources, &found?)?;
        identity.log_warnings(&sources.files);
        Ok(Self { sources, identity, changes })
    }

    /// The certificate in use. It and its clones are renewed by [`TlsLoader::look`].
    #[must_use]
    pub const fn identity(&self) -> &TlsIdentity {
        &self.identity
    }

    /// Reads the files, and renews the certificate if they have changed. Files that may still be written are
    /// left alone: a change is loaded once two looks have found it. Returns `None` if nothing is new.
    ///
    /// # Errors
    /// Why the changed files cannot be used. The earlier contents stay in use, and each look tries again; the
    /// same reason is returned once.
    pub fn look(&mut self) -> Option<Result<(), TlsError>> {
        let Self { sources, identity, changes } = self;
        changes.look(sources.read(), |contents| {
            let renewed = TlsIdentity::new(sources, &contents)?;
            check_authority(&sources.files, identity, &renewed)?;
            identity.renew(&renewed)?;
            identity.log_warnings(&sources.files);
            Ok(())
        })
    }
}

/// Refuses authorities that do not accept the local certificate any more: the others have certificates of
/// the same authority, so that every connection would end.
fn check_authority(
    files: &TlsFiles,
    used: &TlsIdentity,
    renewed: &TlsIdentity,
) -> Result<(), TlsError> {
    let own_refusal = |identity: &TlsIdentity| identity.current().loaded().own_refusal.clone();
    match own_refusal(renewed) {
        Some(reason) if own_refusal(used).is_none() => {
            let TlsFiles { ca, certificate, .. } = files.clone();
            Err(TlsError::OwnAuthorityMissing { ca, certificate, reason })
        }
        Some(_) | None => Ok(()),
    }
}

impl fmt::Debug for TlsLoader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsLoader").field("sources", &self.sources).finish_non_exhaustive()
    }
}
