//! A certificate authority for tests.

use std::path::PathBuf;

use raft_core::{ClusterId, NodeId};
use raft_transport_quic::tls::{PeerIdentity, TlsError, TlsFiles, TlsIdentity};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SanType, SerialNumber,
    date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);

pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate with its key and the trusted authority, as PEM.
pub(crate) struct Issued {
    pub(crate) ca: String,
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = CertificateParams::new([]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        Self { issuer: CertifiedIssuer::self_signed(params, key).unwrap() }
    }

    pub(crate) fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A certificate with these URIs as its names, valid from the start of one year to the start of
    /// another.
    pub(crate) fn issue_for_years(&self, uris: &[&str], first: i32, last: i32) -> Issued {
        self.issue_for_usage(uris, first, last, &[])
    }

    /// As [`Authority::issue_for_years`], restricted to these usages if there are any.
    pub(crate) fn issue_for_usage(
        &self,
        uris: &[&str],
        first: i32,
        last: i32,
        usages: &[ExtendedKeyUsagePurpose],
    ) -> Issued {
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "under test");
        params.not_before = date_time_ymd(first, 1, 1);
        params.not_after = date_time_ymd(last, 1, 1);
        let names = uris.iter().map(|&uri| SanType::URI(uri.to_owned().try_into().unwrap()));
        params.subject_alt_names.extend(names);
        params.extended_key_usages = usages.to_vec();
        self.sign(&params)
    }

    /// A certificate as kubeadm issues it, for host names and IP addresses. A name may also be a URI.
    pub(crate) fn issue_for_hosts(&self, common_name: &str, names: &[&str]) -> Issued {
        let (uris, hosts): (Vec<_>, Vec<_>) =
            names.iter().map(ToString::to_string).partition(|name| name.contains("://"));
        let mut params = CertificateParams::new(hosts).unwrap();
        params
            .subject_alt_names
            .extend(uris.into_iter().map(|uri| SanType::URI(uri.try_into().unwrap())));
        params.distinguished_name.push(DnType::CommonName, common_name);
        self.sign(&params)
    }

    fn sign(&self, params: &CertificateParams) -> Issued {
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Issued { ca: self.pem(), certificate: certificate.pem(), key: key.serialize_pem() }
    }

    /// The list of the certificates that are revoked, as PEM. One with more certificates is newer.
    pub(crate) fn revocation_list(&self, revoked: &[&Issued]) -> String {
        let crl_number = SerialNumber::from(1 + revoked.len() as u64);
        let revoked = revoked.iter().map(|issued| RevokedCertParams {
            serial_number: issued.serial_number(),
            revocation_time: date_time_ymd(2021, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2021, 1, 1),
            next_update: date_time_ymd(2022, 1, 1),
            crl_number,
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().pem().unwrap()
    }

    pub(crate) fn issue(&self, uris: &[&str]) -> Issued {
        self.issue_for_years(uris, 2020, 2500)
    }

    pub(crate) fn issue_to(&self, identity: &PeerIdentity) -> Issued {
        self.issue(&[&identity.to_string()])
    }

    pub(crate) fn node(&self, node: NodeId) -> TlsIdentity {
        self.node_of(CLUSTER, node)
    }

    pub(crate) fn node_of(&self, cluster: ClusterId, node: NodeId) -> TlsIdentity {
        self.issue_to(&PeerIdentity::Node { cluster, node }).load().unwrap()
    }
}

impl Issued {
    /// Replaces the trusted authority.
    pub(crate) fn with_trusted(mut self, authority: &Authority) -> Self {
        self.ca = authority.pem();
        self
    }

    pub(crate) fn certificate_der(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(self.certificate.as_bytes()).unwrap()
    }

    fn serial_number(&self) -> SerialNumber {
        let der = self.certificate_der();
        let (_, certificate) = X509Certificate::from_der(&der).unwrap();
        SerialNumber::from_slice(certificate.raw_serial())
    }

    pub(crate) fn load(&self) -> Result<TlsIdentity, TlsError> {
        let [ca, certificate, key] = ["ca.pem", "node.pem", "node.key"].map(PathBuf::from);
        TlsIdentity::from_pem(
            &TlsFiles { ca, certificate, key },
            self.ca.as_bytes(),
            self.certificate.as_bytes(),
            self.key.as_bytes(),
        )
    }
}
