//! One list of revoked certificates (RFC 5280 §5).

use std::collections::BTreeSet;
use std::fmt::Display;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use webpki::OwnedCertRevocationList;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::files::is_der_list;
use super::holder::printable;
use super::signed::Signed;

/// A list of a supported form, which the authority that it names has signed if that is known.
#[derive(Debug)]
pub(super) struct List {
    pub(super) der: Vec<u8>,
    /// The name of its authority, in DER form and for messages.
    pub(super) issuer: Vec<u8>,
    pub(super) name: String,
    pub(super) signer: Signer,
    pub(super) serials: BTreeSet<BigUint>,
    number: Option<BigUint>,
    /// Which part of the certificates of its authority it covers, if not all.
    partition: Option<Vec<u8>>,
}

/// Who has signed a list.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Signer {
    /// The known authority that it names, which has this key.
    Named(Vec<u8>),
    /// A known authority with another name, which has this key.
    Misnamed(Vec<u8>),
    /// No known authority whose signatures can be verified.
    Unknown,
}

impl List {
    /// The lists in a file. An error says what is wrong and what to do.
    pub(super) fn all(file: &[u8], known: &[&Signed]) -> Result<Vec<Self>, String> {
        if is_der_list(file) {
            return Ok(vec![Self::parse(file, known)?]);
        }
        CertificateRevocationListDer::pem_slice_iter(file)
            .map(|der| Self::parse(&der.map_err(malformed)?, known))
            .collect()
    }

    /// Whether this is a later issue of another list. One that cannot be verified may be of another key, and is not.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        (&self.issuer, &self.signer, &self.partition)
            == (&other.issuer, &other.signer, &other.partition)
            && self.signer != Signer::Unknown
            && other.number.is_some()
            && other.number < self.number
    }

    fn parse(der: &[u8], known: &[&Signed]) -> Result<Self, String> {
        let (_, list) = CertificateRevocationList::from_der(der).map_err(malformed)?;
        let name = printable(&list.issuer().to_string());
        if let Err(error) = OwnedCertRevocationList::from_der(der) {
            let form = if list.version().is_none() {
                "is of version 1".to_owned()
            } else if list.extensions().is_empty() {
                "has no extensions".to_owned()
            } else if error == webpki::Error::UnsupportedDeltaCrl {
                "is a delta list".to_owned()
            } else if error == webpki::Error::UnsupportedIndirectCrl {
                "is an indirect list".to_owned()
            } else {
                format!("has a form that is not supported ({error})")
            };
            return Err(format!(
                "the list of {name} {form}: have that authority issue a complete list of version 2, with a CRL \
                 number and a next update"
            ));
        }
        let extension = |oid| list.tbs_cert_list.find_extension(&oid).map(|it| it.value.to_vec());
        let issuer = list.issuer().as_raw();
        let (named, others): (Vec<&Signed>, Vec<_>) = known
            .iter()
            .filter(|it| it.algorithms().next().is_some())
            .partition(|authority| authority.subject == issuer);
        let key_among =
            |some: &[&Signed]| some.iter().find(|it| it.has_signed(der)).map(|it| it.key.clone());
        let signer = if named.is_empty() {
            key_among(&others).map_or(Signer::Unknown, Signer::Misnamed)
        } else {
            Signer::Named(key_among(&named).ok_or_else(|| {
                format!(
                    "the list of {name} is not signed by the trusted authority of that name, or is signed in a way \
                     that is not supported, such as with SHA-1: replace it by a list that this authority has signed. \
                     If the name has a new key, first renew the local certificate and the CA file"
                )
            })?)
        };
        Ok(Self {
            der: der.to_vec(),
            issuer: issuer.to_vec(),
            name,
            signer,
            serials: list.iter_revoked_certificates().map(|it| it.serial().clone()).collect(),
            number: list.crl_number().cloned(),
            partition: extension(OID_X509_EXT_ISSUER_DISTRIBUTION_POINT),
        })
    }
}

fn malformed(error: impl Display) -> String {
    format!("a list is malformed ({error}): copy the file from its authority again")
}
