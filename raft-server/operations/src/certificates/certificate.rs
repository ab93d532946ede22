//! A certificate that was read from a file.

use std::net::IpAddr;
use std::path::Path;

use raft_core::ClusterId;
use raft_transport_quic::tls::PeerIdentity;
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::host::Host;
use super::pem;
use crate::process::exit::Failure;

/// What precedes the cluster id in the organizational unit of an authority.
pub const CLUSTER_UNIT: &str = "cluster ";

/// A certificate that can be parsed, in DER form.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Certificate(Vec<u8>);

impl Certificate {
    /// `path` is for the message.
    pub fn parse(path: &Path, der: Vec<u8>) -> Result<Self, Failure> {
        match X509Certificate::from_der(&der) {
            Ok(_) => Ok(Self(der)),
            Err(error) => {
                Err(pem::unusable(path, format_args!("has a malformed certificate: {error}")))
            }
        }
    }

    /// All certificates of a file: at least one.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, Failure> {
        let blocks = pem::read(path)?.into_iter().filter(|block| block.label == pem::CERTIFICATE);
        let found: Vec<Self> =
            blocks.map(|block| Self::parse(path, block.contents)).collect::<Result<_, _>>()?;
        if found.is_empty() {
            Err(pem::unusable(path, "contains no certificate"))
        } else {
            Ok(found)
        }
    }

    /// The first certificate of a file: that of the holder.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        Ok(Self::read_all(path)?.swap_remove(0))
    }

    /// Its DER encoding.
    pub fn der(&self) -> &[u8] {
        &self.0
    }

    /// Its PEM encoding.
    pub fn pem(&self) -> String {
        pem::encode(pem::CERTIFICATE, &self.0)
    }

    /// Parses its fields.
    pub fn fields(&self) -> X509Certificate<'_> {
        X509Certificate::from_der(&self.0).expect("it was parsed before").1
    }

    /// The node or client that it names.
    pub fn holder(&self) -> Option<PeerIdentity> {
        PeerIdentity::from_certificate(&self.0).ok()
    }

    /// The holder, or else the subject.
    pub fn name(&self) -> String {
        self.holder().map_or_else(|| self.fields().subject().to_string(), |it| it.to_string())
    }

    /// The serial number, in hexadecimal digits.
    pub fn serial(&self) -> String {
        self.fields().serial.to_str_radix(16)
    }

    /// The end of its validity.
    pub fn expires(&self) -> OffsetDateTime {
        self.fields().validity().not_after.to_datetime()
    }

    /// The host names and addresses for which it is valid.
    pub fn hosts(&self) -> Vec<Host> {
        let fields = self.fields();
        let Ok(Some(names)) = fields.subject_alternative_name() else { return Vec::new() };
        let host = |name: &GeneralName<'_>| {
            if let GeneralName::DNSName(name) = name {
                return Some(Host::Name(name.to_ascii_lowercase()));
            }
            let GeneralName::IPAddress(bytes) = name else { return None };
            let short = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            short
                .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
                .ok()
                .map(Host::Address)
        };
        names.value.general_names.iter().filter_map(host).collect()
    }

    /// Whether the holder of `authority` has signed it.
    pub fn is_issued_by(&self, authority: &Self) -> bool {
        let (own, authority) = (self.fields(), authority.fields());
        own.issuer().as_raw() == authority.subject().as_raw()
            && own.verify_signature(Some(authority.public_key())).is_ok()
    }

    /// Whether it is its own issuer.
    pub fn is_root(&self) -> bool {
        let fields = self.fields();
        fields.subject().as_raw() == fields.issuer().as_raw()
    }

    /// The cluster for which an authority was made, unless another program has made it.
    pub fn cluster(&self) -> Option<ClusterId> {
        let fields = self.fields();
        let mut units = fields.subject().iter_organizational_unit();
        units.find_map(|unit| cluster_id(unit.as_str().ok()?.strip_prefix(CLUSTER_UNIT)?).ok())
    }

    /// Whether both have the same public key.
    pub fn has_key_of(&self, other: &Self) -> bool {
        self.public_key() == other.public_key()
    }

    /// Its key, for comparisons with many others: each call parses the certificate.
    pub fn public_key(&self) -> Vec<u8> {
        self.fields().public_key().raw.to_vec()
    }
}

/// Parses a cluster id as a configuration has it.
pub fn cluster_id(text: &str) -> Result<ClusterId, &'static str> {
    let is_complete = text.len() == 32 && text.chars().all(|c| c.is_ascii_hexdigit());
    text.parse().ok().filter(|_| is_complete).ok_or("write 32 hexadecimal digits")
}
