//! A file with the revocation lists of several authorities.

use std::path::Path;

use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::certificate::Certificate;
use super::pem;
use crate::process::exit::Failure;

/// The list with the highest number of each authority, which is the one that counts.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Lists(Vec<List>);

/// One revocation list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct List {
    /// The name of its authority, in DER form.
    issuer: Vec<u8>,
    pub number: BigUint,
    pub serials: Vec<BigUint>,
    der: Vec<u8>,
}

impl Lists {
    /// Reads the lists of a file. Their signatures are not checked.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let mut found = Self::default();
        for block in pem::read(path)?.into_iter().filter(|it| it.label == pem::REVOCATION_LIST) {
            let (_, list) = CertificateRevocationList::from_der(&block.contents)
                .map_err(|_| pem::unusable(path, "has a malformed revocation list"))?;
            found.add(&List {
                issuer: list.issuer().as_raw().to_vec(),
                number: list.crl_number().cloned().unwrap_or_default(),
                serials: list.iter_revoked_certificates().map(|it| it.serial().clone()).collect(),
                der: block.contents.clone(),
            });
        }
        Ok(found)
    }

    /// Adds a list, unless its authority has a later one here.
    pub fn add(&mut self, list: &List) {
        match self.0.iter_mut().find(|own| own.issuer == list.issuer) {
            Some(own) if own.number < list.number => own.clone_from(list),
            Some(_) => {}
            None => self.0.push(list.clone()),
        }
    }

    pub fn add_all(&mut self, others: &Self) {
        others.0.iter().for_each(|list| self.add(list));
    }

    pub fn of(&self, authority: &Certificate) -> Option<&List> {
        let fields = authority.fields();
        self.0.iter().find(|list| list.issuer == fields.subject().as_raw())
    }

    /// Whether the list of its authority has a certificate.
    pub fn contains(&self, certificate: &Certificate) -> bool {
        let fields = certificate.fields();
        let has_it = |list: &List| {
            list.issuer == fields.issuer().as_raw() && list.serials.contains(&fields.serial)
        };
        self.0.iter().any(has_it)
    }

    /// The text of the file.
    pub fn pem(&self) -> String {
        self.0.iter().map(|list| pem::encode(pem::REVOCATION_LIST, &list.der)).collect()
    }
}
