//! Encodes and signs a revocation list (RFC 5280 §5.1).
//!
//! A list counts by the exact bytes of its issuer's name and of its serial numbers. rcgen reproduces neither: it keeps
//! one attribute of each type, and makes every number positive.

use std::collections::BTreeMap;

use rcgen::{KeyPair, PublicKeyData, SigningKey};
use ring::digest::{SHA256, digest};
use rustls_pki_types::alg_id;
use time::OffsetDateTime;
use x509_parser::num_bigint::{BigInt, BigUint};
use x509_parser::prelude::ParsedExtension;

use super::certificate::Certificate;
use super::lifetime::Lifetime;

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const IMPLICIT_0: u8 = 0x80;
const EXPLICIT_0: u8 = 0xa0;
/// The identifiers of extensions: 2.5.29.35 and 2.5.29.20.
const AUTHORITY_KEY_IDENTIFIER: [u8; 3] = [0x55, 29, 35];
const CRL_NUMBER: [u8; 3] = [0x55, 29, 20];

/// The list of an authority, in DER form. `revoked` has the bytes of serial numbers, and the times of their revocation.
pub(super) fn signed(
    revoked: &BTreeMap<Vec<u8>, OffsetDateTime>,
    number: BigUint,
    authority: &Certificate,
    key: &KeyPair,
) -> Result<Vec<u8>, rcgen::Error> {
    let algorithms = [
        (&rcgen::PKCS_ECDSA_P256_SHA256, alg_id::ECDSA_SHA256),
        (&rcgen::PKCS_ECDSA_P384_SHA384, alg_id::ECDSA_SHA384),
        (&rcgen::PKCS_ED25519, alg_id::ED25519),
        (&rcgen::PKCS_RSA_SHA256, alg_id::RSA_PKCS1_SHA256),
    ];
    let found = algorithms.into_iter().find(|(it, _)| *it == key.algorithm());
    let algorithm = value(SEQUENCE, &found.ok_or(rcgen::Error::UnsupportedSignatureAlgorithm)?.1);
    let entry = |(serial, at): (&Vec<u8>, _)| sequence(&[value(INTEGER, serial), time(at)]);
    let entries: Vec<_> = revoked.iter().map(entry).collect();
    let extension = |identifier: [u8; 3], content: Vec<u8>| {
        sequence(&[value(OBJECT_IDENTIFIER, &identifier), value(OCTET_STRING, &content)])
    };
    let extensions = sequence(&[
        extension(
            AUTHORITY_KEY_IDENTIFIER,
            sequence(&[value(IMPLICIT_0, &key_identifier(authority, key))]),
        ),
        extension(CRL_NUMBER, value(INTEGER, &BigInt::from(number).to_signed_bytes_be())),
    ]);
    let (this_update, next_update) = Lifetime::OF_AUTHORITY.validity();
    let content = sequence(&[
        // Version 2.
        value(INTEGER, &[1]),
        algorithm.clone(),
        authority.fields().subject().as_raw().to_vec(),
        time(&this_update),
        time(&next_update),
        if entries.is_empty() { Vec::new() } else { sequence(&entries) },
        value(EXPLICIT_0, &extensions),
    ]);
    let signature = value(BIT_STRING, &[&[0][..], &key.sign(&content)?].concat());
    Ok(sequence(&[content, algorithm, signature]))
}

/// Other programs find the authority of a list by the identifier in its certificate.
fn key_identifier(authority: &Certificate, key: &KeyPair) -> Vec<u8> {
    for extension in authority.fields().extensions() {
        if let ParsedExtension::SubjectKeyIdentifier(identifier) = extension.parsed_extension() {
            return identifier.0.to_vec();
        }
    }
    digest(&SHA256, &key.subject_public_key_info()).as_ref()[..20].to_vec()
}

fn time(time: &OffsetDateTime) -> Vec<u8> {
    let parts = [time.month().into(), time.day(), time.hour(), time.minute(), time.second()];
    let (year, rest) = (time.year(), parts.map(|part| format!("{part:02}")).concat());
    if (1950..2050).contains(&year) {
        value(UTC_TIME, format!("{:02}{rest}Z", year % 100).as_bytes())
    } else {
        value(GENERALIZED_TIME, format!("{year:04}{rest}Z").as_bytes())
    }
}

fn sequence(values: &[Vec<u8>]) -> Vec<u8> {
    value(SEQUENCE, &values.concat())
}

fn value(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut length = BigUint::from(content.len()).to_bytes_be();
    if content.len() >= 0x80 {
        length.insert(0, 0x80 | u8::try_from(length.len()).expect("a length has at most 8 bytes"));
    }
    [&[tag][..], &length, content].concat()
}
