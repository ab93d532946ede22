//! A file with the revocation lists of several authorities.

use std::collections::BTreeSet;
use std::path::Path;

use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::certificate::Certificate;
use super::pem;
use crate::process::exit::Failure;

/// The lists that count: those that no other one replaces.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Lists(Vec<List>);

/// One revocation list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct List {
    /// The name of its authority, in DER form.
    issuer: Vec<u8>,
    /// Zero if it has none.
    pub number: BigUint,
    pub(crate) serials: Vec<BigUint>,
    /// Which part of the certificates of its authority it covers, if not all.
    partition: Option<Vec<u8>>,
    der: Vec<u8>,
}

impl Lists {
    /// Reads the lists of a file, or one in DER form. Their signatures are not checked.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        if let Some(list) = std::fs::read(path).ok().and_then(|der| List::parse(&der)) {
            return Ok(Self(vec![list]));
        }
        let mut found = Self::default();
        for block in pem::read(path)?.into_iter().filter(|it| it.label == pem::REVOCATION_LIST) {
            let list = List::parse(&block.contents);
            found.add(&list.ok_or_else(|| pem::unusable(path, "has a malformed revocation list"))?);
        }
        Ok(found)
    }

    /// Adds a list in place of its earlier issues, unless a later one is here.
    pub fn add(&mut self, list: &List) {
        if self.0.iter().any(|own| own == list || own.replaces(list)) {
            return;
        }
        let place = self.0.iter().position(|own| list.replaces(own)).unwrap_or(self.0.len());
        self.0.retain(|own| !list.replaces(own));
        self.0.insert(place, list.clone());
    }

    /// Adds each of the other lists.
    pub fn add_all(&mut self, others: &Self) {
        others.0.iter().for_each(|list| self.add(list));
    }

    /// The list of an authority with the highest number.
    pub fn of(&self, authority: &Certificate) -> Option<&List> {
        let fields = authority.fields();
        let own = self.0.iter().filter(|list| list.issuer == fields.subject().as_raw());
        own.max_by_key(|list| &list.number)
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

impl List {
    /// `None` if it is malformed.
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (_, list) = CertificateRevocationList::from_der(der).ok()?;
        let partition = list.tbs_cert_list.find_extension(&OID_X509_EXT_ISSUER_DISTRIBUTION_POINT);
        Some(Self {
            issuer: list.issuer().as_raw().to_vec(),
            number: list.crl_number().cloned().unwrap_or_default(),
            serials: list.iter_revoked_certificates().map(|it| it.serial().clone()).collect(),
            partition: partition.map(|extension| extension.value.to_vec()),
            der: der.to_vec(),
        })
    }

    /// Another key may have the same name, so no list goes whose entries would be lost.
    fn replaces(&self, other: &Self) -> bool {
        (&self.issuer, &self.partition) == (&other.issuer, &other.partition)
            && other.number != BigUint::default()
            && other.number < self.number
            && other
                .serials
                .iter()
                .collect::<BTreeSet<_>>()
                .is_subset(&self.serials.iter().collect())
    }
}
