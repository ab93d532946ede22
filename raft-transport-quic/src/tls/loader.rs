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
use super::shared_lists::SharedLists;

/// Loads a certificate, and loads it again when its files change.
///
/// The host calls [`TlsLoader::look`] from time to time. Only the contents of the files count, so that it
/// does not matter whether they are written, replaced by others, or reached through links that change.
pub struct TlsLoader {
    sources: Sources,
    identity: TlsIdentity,
    changes: Changes,
}

/// What a certificate may have beside its three files.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct LoadOptions {
    /// The file of the certificate revocation lists.
    pub revocation_lists: Option<PathBuf>,
    /// The lists of the other ports of the process. They apply too, and `revocation_lists` is added to them.
    pub shared_lists: SharedLists,
    /// As for [`TlsLoader::load_with_client_ca`].
    pub client_ca: Option<PathBuf>,
    /// As for [`TlsLoader::load_as`].
    pub holder: Option<PeerIdentity>,
    /// As for [`TlsLoader::load_as_with`]. It is used only with a `holder`.
    pub second_library: Option<&'static dyn SecondLibrary>,
    /// The files of another certificate of the same holder, and of its key, with which this side dials. That is for an authority
    /// that issues one usage in each certificate.
    pub dialling: Option<(PathBuf, PathBuf)>,
}

impl TlsLoader {
    /// As [`TlsIdentity::load`], with any of the options that the other constructors take.
    ///
    /// # Errors
    /// As [`TlsIdentity::load`], and when the two certificates name different holders.
    pub fn load_with(files: TlsFiles, options: LoadOptions) -> Result<Self, TlsError> {
        let LoadOptions {
            revocation_lists,
            shared_lists,
            client_ca,
            holder,
            second_library,
            dialling,
        } = options;
        let crypto = Crypto(second_library.filter(|_| holder.is_some() && client_ca.is_none()));
        let sources =
            Sources { files, revocation_lists, shared_lists, client_ca, holder, crypto, dialling };
        let found = sources.read();
        let changes = Changes::since(&found);
        let identity = TlsIdentity::new(&sources, &found?)?;
        identity.log_warnings(&sources);
        if let Some(file) = &sources.revocation_lists {
            sources.shared_lists.add(file.clone());
        }
        Ok(Self { sources, identity, changes })
    }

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
        Self::load_with(files, LoadOptions { revocation_lists, client_ca, ..<_>::default() })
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
        let holder = Some(holder);
        Self::load_with(
            files,
            LoadOptions { revocation_lists, client_ca, holder, ..<_>::default() },
        )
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
        let (holder, second_library) = (Some(holder), Some(second));
        let options =
            LoadOptions { revocation_lists, client_ca, holder, second_library, ..<_>::default() };
        Self::load_with(files, options)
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
            identity.log_warnings(sources);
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

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, NodeId};

    use super::*;
    use crate::tls::issuer::{Issued, Template, Usage};

    #[test]
    fn renewal_of_either_certificate_needs_a_trusted_authority() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, issued: &Issued| {
            let [certificate, key] =
                ["pem", "key"].map(|it| directory.path().join(format!("{name}.{it}")));
            std::fs::write(&certificate, issued.pem()).unwrap();
            std::fs::write(&key, issued.key_pem()).unwrap();
            (certificate, key)
        };
        let [ca, other] = ["ca", "other"].map(|it| Template::authority(it).self_signed().unwrap());
        let holder = PeerIdentity::Node { cluster: ClusterId(1), node: NodeId(1) };
        let issue = |name: &str, by: &Issued| {
            let usage = if name == "serving" { Usage::ServerAuth } else { Usage::ClientAuth };
            write(name, &Template::holder(name, &holder).usages(&[usage]).signed_by(by).unwrap())
        };
        for renewed in ["serving", "dialling"] {
            let (certificate, key) = issue("serving", &ca);
            let options = LoadOptions { dialling: Some(issue("dialling", &ca)), ..<_>::default() };
            let files = TlsFiles { ca: write("ca", &ca).0, certificate, key };
            let mut loader = TlsLoader::load_with(files, options).unwrap();
            for (authority, is_accepted) in [(&ca, true), (&other, false)] {
                issue(renewed, authority);
                let outcome = loader.look().or_else(|| loader.look()).unwrap();
                assert_eq!(outcome.is_ok(), is_accepted, "{renewed}: {outcome:?}");
            }
        }
    }
}
