//! Decides whether a chain is revoked.

use std::cell::Cell;
use std::iter::once;
use std::path::{Path, PathBuf};

use rustls::Error;
use rustls::pki_types::CertificateDer;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::crypto::Crypto;
use super::error::TlsError;
use super::holder::Holder;
use super::revocation_list::{List, Signer};
use super::signed::Signed;
use super::verify::refused;

/// The most signatures that are verified for one chain. After that a matching name suffices for a revocation.
const SIGNATURES_MAX: usize = 100;

/// The revocation lists of a file, checked against the trusted authorities. Every port and every dial decides with
/// them, and a program that writes lists can ask them what a node will do.
///
/// A certificate is revoked if the list of its issuer has its serial number, or if that issuer is revoked. This holds
/// for trusted authorities too, unless they are roots. An authority without a list has revoked no certificate. A list
/// whose next update is overdue counts.
#[derive(Default, Debug)]
pub struct RevocationLists {
    /// Those that no other list replaces.
    lists: Vec<List>,
    /// Those of other ports. Their own loaders warn about them.
    shared: Vec<Self>,
    trusted: Vec<Signed>,
    warnings: Vec<String>,
    crypto: Crypto,
}

/// A revoked certificate, and the one in a list that is the cause.
type Revoked<'a> = (&'a Signed, &'a Signed);

impl RevocationLists {
    /// Checks the content of the file at `path`: lists as [`read_pem`](super::read_pem) returns them, or one list in
    /// DER form. `own` is the local chain, if there is one; its intermediate certificates also verify lists.
    ///
    /// # Errors
    /// When a list is malformed, has a form that is not supported, or is not signed by the authority that it names.
    pub fn new(
        path: &Path,
        file: &[u8],
        trusted: &[CertificateDer<'_>],
        own: &[CertificateDer<'_>],
    ) -> Result<Self, TlsError> {
        Self::with(path, file, trusted, own, Crypto(None))
    }

    /// As [`RevocationLists::new`], with these algorithms.
    pub(super) fn with(
        path: &Path,
        file: &[u8],
        trusted: &[CertificateDer<'_>],
        own: &[CertificateDer<'_>],
        crypto: Crypto,
    ) -> Result<Self, TlsError> {
        let unusable = |detail: String| {
            TlsError::Unusable(format!(
                "{} contains no usable revocation list: {detail}",
                path.display()
            ))
        };
        let parsed = Signed::all(trusted, crypto).zip(Signed::all(own, crypto));
        let (trusted, own) = parsed.ok_or_else(|| {
            unusable("a certificate that has to verify it is malformed: replace that".to_owned())
        })?;
        let known: Vec<_> = trusted.iter().chain(own.iter().skip(1)).collect();
        let all = List::all(file, &known).map_err(unusable)?;
        if all.is_empty() {
            let (what, detail) = ("usable revocation list", "nothing found".to_owned());
            return Err(TlsError::NotPem { what, path: path.to_owned(), detail });
        }
        let mut warnings = list_warnings(&all, own.first());
        if String::from_utf8_lossy(file).matches("BEGIN X509 CRL").count() > all.len() {
            let text = "a list does not count, because its first line is not exactly -----BEGIN X509 CRL-----";
            warnings.push(text.to_owned());
        }
        let counts: Vec<_> =
            all.iter().map(|list| !all.iter().any(|it| it.replaces(list))).collect();
        let lists = all.into_iter().zip(counts).filter_map(|(list, counts)| counts.then_some(list));
        let checked = Self { lists: lists.collect(), trusted, crypto, ..Self::default() };
        warnings.extend(checked.authority_warnings());
        let warnings = warnings.iter().map(|text| format!("{}: {text}", path.display())).collect();
        Ok(Self { warnings, ..checked })
    }

    /// Checks the files of other ports in the same way, and obeys them too.
    pub(super) fn add_shared(
        &mut self,
        files: &[(PathBuf, Vec<u8>)],
        trusted: &[CertificateDer<'_>],
        own: &[CertificateDer<'_>],
        crypto: Crypto,
    ) -> Result<(), TlsError> {
        for (path, file) in files {
            self.shared.push(Self::with(path, file, trusted, own, crypto)?);
        }
        Ok(())
    }

    /// Why the holder of a certificate is refused, if it is revoked. Nothing else of the chain is verified.
    #[must_use]
    pub fn refusal(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Option<String> {
        once(self).chain(&self.shared).find_map(|it| it.own_refusal(certificate, intermediates))
    }

    fn own_refusal(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Option<String> {
        if self.lists.is_empty() {
            return None;
        }
        let subject = || Holder::of(certificate).subject;
        let Some(chain) = Signed::all(once(certificate).chain(intermediates), self.crypto) else {
            return Some(format!("the chain of {} has a malformed certificate", subject()));
        };
        let all: Vec<_> = chain.iter().chain(&self.trusted).collect();
        let revoked = self.revoked_among(&all, Some(&chain[0]));
        let (_, cause) = revoked.iter().find(|(it, _)| it.der == chain[0].der)?;
        let Holder { subject: authority, issuer, .. } = Holder::of(&cause.der);
        Some(if cause.der == chain[0].der {
            format!("the certificate of {} is revoked by {issuer}", subject())
        } else {
            let subject = subject();
            format!("the certificate of {subject} is revoked by {issuer}, with that of {authority}")
        })
    }

    /// Warnings for operators: which lists do not count or cannot be verified, and which trusted authorities are revoked.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// As [`RevocationLists::refusal`], for a handshake. It follows the verification of the chain.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        self.refusal(certificate, intermediates).map_or(Ok(()), |reason| Err(refused(reason)))
    }

    /// Whether any list has this serial number.
    pub(super) fn has_serial(&self, serial: &BigUint) -> bool {
        self.lists.iter().any(|list| list.serials.contains(serial))
    }

    /// Which of these certificates are revoked. `holder` is the one that is presented as its holder's own.
    ///
    /// webpki would check only the path that it finds, which ends at the first trusted certificate. So this goes the
    /// other way: from the certificates in the lists to all that their keys have signed.
    fn revoked_among<'a>(&self, all: &[&'a Signed], holder: Option<&Signed>) -> Vec<Revoked<'a>> {
        let verified = Cell::new(0);
        let has_signed = |authority: &Signed, der: &[u8]| {
            verified.replace(verified.get() + 1) >= SIGNATURES_MAX || authority.has_signed(der)
        };
        let has_issued = |authority: &Signed, it: &Signed| {
            authority.subject == it.issuer
                && (authority.may_have_signed(&it.der) || has_signed(authority, &it.der))
        };
        let is_listed = |it: &Signed| {
            let is_of_issuer = |list: &List| {
                let mut issuers = all.iter().filter(|other| other.subject == it.issuer);
                list.issuer == it.issuer
                    || !matches!(list.signer, Signer::Named(_))
                        && issuers.any(|issuer| has_signed(issuer, &list.der))
            };
            self.lists.iter().any(|list| list.serials.contains(&it.serial) && is_of_issuer(list))
        };
        // A root often shares its serial number with the first certificate that it has issued.
        let can_be_listed = |it: &Signed| {
            it.subject != it.issuer
                || holder.is_some_and(|holder| holder.der == it.der)
                || all.iter().any(|other| other.key != it.key && has_issued(other, it))
        };
        let (listed, mut rest): (Vec<&Signed>, Vec<_>) =
            all.iter().partition(|it| is_listed(it) && can_be_listed(it));
        let mut revoked: Vec<_> = listed.into_iter().map(|it| (it, it)).collect();
        let mut next = 0;
        while let Some(&(above, cause)) = revoked.get(next) {
            let falls = |it: &mut &Signed| it.key == above.key || has_issued(above, it);
            revoked.extend(rest.extract_if(.., falls).map(|it| (it, cause)));
            next += 1;
        }
        revoked
    }

    /// Warnings about the trusted certificates that the lists concern.
    fn authority_warnings(&self) -> Vec<String> {
        let trusted: Vec<_> = self.trusted.iter().collect();
        let revoked = self.revoked_among(&trusted, None);
        let warning = |it: &Signed| {
            let Holder { subject, issuer, .. } = Holder::of(&it.der);
            let list = self.lists.iter().find(|list| list.issuer == it.issuer);
            if let Some((_, cause)) = revoked.iter().find(|(other, _)| other.der == it.der) {
                let remedy = if cause.key == it.key && cause.serial != it.serial {
                    format!(
                        "if it was only reissued, remove just the certificate {:X} from",
                        cause.serial
                    )
                } else {
                    format!("remove the certificate with the serial number {:X} from", it.serial)
                };
                Some(format!(
                    "{subject} in the CA file is revoked, and so is all that its key has signed: {remedy} that file"
                ))
            } else if it.subject == it.issuer {
                let is_authority = X509Certificate::from_der(&it.der).is_ok_and(|it| it.1.is_ca());
                (is_authority && list?.serials.contains(&it.serial)).then(|| {
                    format!(
                        "the serial number of the root {subject} does not count for what that has issued: to \
                         withdraw a root, remove it from the CA file"
                    )
                })
            } else {
                let has_issuer = trusted.iter().any(|other| other.subject == it.issuer);
                let has_root = trusted.iter().any(|other| other.subject == other.issuer);
                let has_entries = self.lists.iter().any(|list| !list.serials.is_empty());
                (has_root && has_entries && !has_issuer).then(|| {
                    format!(
                        "{subject} in the CA file is trusted even if its issuer {issuer} is revoked, because that is \
                         not in the file: add the issuer, or remove {subject}"
                    )
                })
            }
        };
        self.trusted.iter().filter_map(warning).collect()
    }
}

/// A warning for each list that does not count as it seems to. `own` is the local certificate.
fn list_warnings(all: &[List], own: Option<&Signed>) -> Vec<String> {
    let has_named = all.iter().any(|list| matches!(list.signer, Signer::Named(_)));
    let warning = |list: &List| {
        let later: Vec<_> = all.iter().filter(|it| it.replaces(list)).collect();
        let is_kept = |serial| {
            let mut latest = later.iter().filter(|it| !later.iter().any(|next| next.replaces(it)));
            latest.any(|it| it.serials.contains(serial))
        };
        let problem = match list.signer {
            _ if !later.is_empty() && list.serials.iter().all(is_kept) => return None,
            _ if !later.is_empty() => {
                "does not count, because another one has a higher CRL number. That one lacks some of its serial \
                 numbers: revoke those again, or remove the earlier list"
            }
            Signer::Named(_) => return None,
            // One file serves all holders, whichever of the two authorities of a cluster they trust.
            Signer::Unknown if has_named && own.is_some_and(|it| it.issuer == list.issuer) => {
                return None;
            }
            Signer::Unknown => {
                "cannot be verified, because no trusted authority with a supported key has that name. It does \
                 not count as the list of a trusted authority: check that it is the right one"
            }
            Signer::Misnamed(_) => {
                "is signed by a trusted authority with another name. It counts for that one here, but not in other \
                 programs, and may lack earlier revocations: revoke all those certificates again"
            }
        };
        Some(format!("the revocation list of {} {problem}", list.name))
    };
    all.iter().filter_map(warning).collect()
}
