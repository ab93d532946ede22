//! The certificates with which clients over TCP have renewed those of their open connections.
//!
//! A server cannot ask a client for its present certificate. It learns of a renewal only from another handshake. If
//! that one proves the same key and the same names, the client of the earlier connection could present it too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::loaded::not_after;

pub(super) type Chain = Vec<CertificateDer<'static>>;
/// The key, the subject and the alternative names of a certificate.
type KeyAndNames = [Vec<u8>; 3];

/// For each client with an open connection, the verified chain that expires last.
#[derive(Default, Debug)]
pub(super) struct RenewedClients(Mutex<BTreeMap<KeyAndNames, Weak<watch::Sender<Chain>>>>);

impl RenewedClients {
    /// Notes the chain of a completed handshake. The result has the latest chain of that client while it is held.
    pub(super) fn note(&self, chain: &[CertificateDer<'static>]) -> Arc<watch::Sender<Chain>> {
        let own = Arc::new(watch::Sender::new(chain.to_vec()));
        let Some(client) = chain.first().and_then(|der| key_and_names(der)) else { return own };
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(latest) = clients.get(&client).and_then(Weak::upgrade) else {
            clients.retain(|_, latest| latest.strong_count() > 0);
            clients.insert(client, Arc::downgrade(&own));
            return own;
        };
        latest.send_modify(|latest| {
            if latest[..] != *chain && chain_not_after(chain) > chain_not_after(latest) {
                *latest = chain.to_vec();
            }
        });
        latest
    }
}

/// The earliest end of the validity of these certificates.
#[must_use]
pub fn chain_not_after(chain: &[CertificateDer<'_>]) -> Option<SystemTime> {
    chain.iter().filter_map(not_after).min()
}

fn key_and_names(der: &[u8]) -> Option<KeyAndNames> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let names = certificate.get_extension_unique(&OID_X509_EXT_SUBJECT_ALT_NAME).ok()?;
    let names = names.map(|it| it.value).unwrap_or_default();
    Some([certificate.public_key().raw, certificate.subject().as_raw(), names].map(<[u8]>::to_vec))
}
