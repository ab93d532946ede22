//! The revocation list of one authority, in a file that may have those of others.

use std::collections::BTreeMap;
use std::path::Path;

use rcgen::KeyPair;
use time::OffsetDateTime;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::certificate::Certificate;
use super::lists::{List, Lists};
use super::{lifetime, list_der, pem};
use crate::process::exit::Failure;

/// What an authority has revoked.
#[derive(Default, Debug)]
pub struct Revocations {
    /// The serial numbers as the certificates encode them, each with the time of its revocation.
    revoked: BTreeMap<Vec<u8>, OffsetDateTime>,
    /// The highest number of its lists.
    number: BigUint,
    /// The rest of the file.
    others: Lists,
}

impl Revocations {
    /// Reads all lists of an authority in a file. Only the authority of another program may have none yet.
    pub fn read(path: &Path, authority: &Certificate) -> Result<Self, Failure> {
        let mut found = Self::default();
        if !matches!(path.try_exists(), Ok(false)) {
            found.include(path, authority)?;
        }
        if found.number == BigUint::default() && authority.cluster().is_some() {
            let fault = "is missing or lacks the list of its authority, so that what is revoked is unknown: \
                         restore it from a backup, or from the tls_crl file of a node";
            return Err(pem::unusable(path, fault));
        }
        Ok(found)
    }

    /// Adds the lists of the authority in a copy of the file, which may be ahead of a restored one.
    pub fn include_copy(&mut self, path: &Path, authority: &Certificate) -> Result<(), Failure> {
        let mut copy = Self::default();
        copy.include(path, authority)?;
        self.revoked.extend(copy.revoked);
        self.number = copy.number.max(self.number.clone());
        Ok(())
    }

    fn include(&mut self, path: &Path, authority: &Certificate) -> Result<(), Failure> {
        let own = authority.fields();
        let no_list = || pem::unusable(path, "contains something else than revocation lists");
        for block in pem::read(path)? {
            let (_, list) =
                CertificateRevocationList::from_der(&block.contents).map_err(|_| no_list())?;
            let is_signed = list.verify_signature(own.public_key()).is_ok();
            if !is_signed && list.issuer().as_raw() == own.subject().as_raw() {
                return Err(pem::unusable(
                    path,
                    "has a list in the name of this authority that it has not signed: restore the file from a \
                     backup, or remove that list",
                ));
            }
            // Release 0.1.2 leaves repeated attributes out of the name.
            let mut parts = list.issuer().iter_attributes();
            if !is_signed || !parts.all(|part| own.subject().iter_attributes().any(|it| it == part))
            {
                self.others.add(&List::parse(&block.contents).ok_or_else(no_list)?);
                continue;
            }
            self.number = self.number.clone().max(list.crl_number().cloned().unwrap_or_default());
            for entry in list.iter_revoked_certificates() {
                self.revoked
                    .insert(entry.raw_serial().to_vec(), entry.revocation_date.to_datetime());
            }
        }
        Ok(())
    }

    /// Whether the certificate's serial number is revoked.
    pub fn contains(&self, certificate: &Certificate) -> bool {
        let serial = certificate.fields().serial.clone();
        self.revoked.keys().any(|bytes| BigUint::from_bytes_be(bytes) == serial)
    }

    /// Revokes a certificate as of now, unless it is revoked already.
    pub fn add(&mut self, certificate: &Certificate) {
        self.revoked
            .entry(certificate.fields().raw_serial().to_vec())
            .or_insert_with(lifetime::now);
    }

    /// The lists of the file, with the next list of the authority in place of its earlier ones.
    pub fn signed_by(&self, authority: &Certificate, key: &KeyPair) -> Result<Lists, rcgen::Error> {
        let der = list_der::signed(&self.revoked, &self.number + 1_u8, authority, key)?;
        let mut lists = Lists::default();
        lists.add(&List::parse(&der).ok_or(rcgen::Error::CouldNotParseCertificate)?);
        lists.add_all(&self.others);
        Ok(lists)
    }
}
