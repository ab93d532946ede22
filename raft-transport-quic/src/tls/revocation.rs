//! Lists of revoked certificates (RFC 5280 §5).

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, OwnedCertRevocationList, RevocationOptionsBuilder,
    UnknownStatusPolicy,
};

/// The revocation lists of the authorities, for the certificates of dialled nodes. rustls itself checks
/// those only together with a host name, which nodes do not have.
///
/// An authority without a list has revoked no certificate. A list whose next update is overdue counts.
#[derive(Debug)]
pub(super) struct RevocationLists(Vec<CertRevocationList<'static>>);

impl RevocationLists {
    pub(super) fn parse(lists: &[CertificateRevocationListDer<'_>]) -> Result<Self, webpki::Error> {
        let parse = |list: &CertificateRevocationListDer<'_>| {
            OwnedCertRevocationList::from_der(list.as_ref()).map(CertRevocationList::from)
        };
        lists.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Refuses a chain with a revoked certificate.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        roots: &RootCertStore,
        now: UnixTime,
    ) -> Result<(), Error> {
        let lists: Vec<_> = self.0.iter().collect();
        let Ok(options) = RevocationOptionsBuilder::new(&lists) else { return Ok(()) };
        let options = options.with_status_policy(UnknownStatusPolicy::Allow).build();
        let checked = EndEntityCert::try_from(certificate).and_then(|certificate| {
            let verified = certificate.verify_for_usage(
                webpki::ALL_VERIFICATION_ALGS,
                &roots.roots,
                intermediates,
                now,
                KeyUsage::server_auth(),
                Some(options),
                None,
            );
            verified.map(drop)
        });
        checked.map_err(|error| {
            let problem = if error == webpki::Error::CertRevoked {
                CertificateError::Revoked
            } else {
                CertificateError::Other(OtherError(Arc::new(error)))
            };
            problem.into()
        })
    }
}
