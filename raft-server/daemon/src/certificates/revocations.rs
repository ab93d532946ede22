//! The revocation list of one authority, in a file that may have those of others.

use std::collections::BTreeMap;
use std::path::Path;

use rcgen::{CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, RevokedCertParams};
use time::OffsetDateTime;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer, ParsedExtension};

use super::certificate::Certificate;
use super::lifetime::Lifetime;
use super::{lifetime, pem};
use crate::process::exit::Failure;

/// What an authority has revoked.
#[derive(Default, Debug)]
pub struct Revocations {
    /// The serial numbers, each with the time of its revocation.
    revoked: BTreeMap<BigUint, OffsetDateTime>,
    /// The highest number of its lists.
    number: BigUint,
    /// The rest of the file, in PEM form.
    others: String,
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
        for block in pem::read(path)? {
            let (_, list) = CertificateRevocationList::from_der(&block.contents).map_err(|_| {
                pem::unusable(path, "contains something else than revocation lists")
            })?;
            if list.issuer().as_raw() != own.subject().as_raw() {
                self.others += &pem::encode(&block.label, &block.contents);
                continue;
            }
            if list.verify_signature(own.public_key()).is_err() {
                return Err(pem::unusable(
                    path,
                    "has a list in the name of this authority that it has not signed",
                ));
            }
            self.number = self.number.clone().max(list.crl_number().cloned().unwrap_or_default());
            for entry in list.iter_revoked_certificates() {
                self.revoked.insert(entry.serial().clone(), entry.revocation_date.to_datetime());
            }
        }
        Ok(())
    }

    pub fn contains(&self, certificate: &Certificate) -> bool {
        self.revoked.contains_key(&certificate.fields().serial)
    }

    pub fn add(&mut self, certificate: &Certificate) {
        self.revoked.entry(certificate.fields().serial.clone()).or_insert_with(lifetime::now);
    }

    /// The text of the file, with the next list of the authority in place of its earlier ones.
    pub fn signed_by(
        &self,
        authority: &Certificate,
        issuer: &Issuer<'_, KeyPair>,
    ) -> Result<String, rcgen::Error> {
        let entry = |(serial, time): (&BigUint, &OffsetDateTime)| RevokedCertParams {
            serial_number: serial.to_bytes_be().into(),
            revocation_time: *time,
            reason_code: None,
            invalidity_date: None,
        };
        let (this_update, next_update) = Lifetime::OF_AUTHORITY.validity();
        let params = CertificateRevocationListParams {
            this_update,
            next_update,
            crl_number: (&self.number + 1_u8).to_bytes_be().into(),
            issuing_distribution_point: None,
            revoked_certs: self.revoked.iter().map(entry).collect(),
            key_identifier_method: key_identifier(authority),
        };
        let list = params.signed_by(issuer)?;
        Ok(pem::encode(pem::REVOCATION_LIST, list.der()) + &self.others)
    }
}

/// Other programs find the authority of a list by the identifier in its certificate.
fn key_identifier(authority: &Certificate) -> KeyIdMethod {
    for extension in authority.fields().extensions() {
        if let ParsedExtension::SubjectKeyIdentifier(identifier) = extension.parsed_extension() {
            return KeyIdMethod::PreSpecified(identifier.0.to_vec());
        }
    }
    KeyIdMethod::Sha256
}
