//! Warns of what renewed certificates change in whom the node trusts.

use std::time::SystemTime;

use raft_server_node::{CertificateLoader, renew_certificates};
use raft_transport_quic::tls::TlsError;

use super::trust::{Trust, TrustFiles};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::certificates";

/// A loader, and the authorities and lists that it has loaded last.
struct Compared<L> {
    loader: L,
    files: TrustFiles,
    trust: Trust,
}

/// Renews a certificate whenever its files have changed.
pub fn renew(loader: impl CertificateLoader, files: TrustFiles) -> impl Future<Output = ()> {
    // Now, and not when the task first runs: this is what the loader has read.
    let trust = files.read();
    warn(trust.dependent_authorities());
    renew_certificates(Compared { loader, files, trust })
}

impl<L: CertificateLoader> CertificateLoader for Compared<L> {
    fn load_changes(&mut self) -> Option<Result<(), TlsError>> {
        Some(self.loader.load_changes()?.map(|()| {
            let loaded = self.files.read();
            warn(loaded.lost_lists(&self.trust));
            warn(loaded.dependent_authorities());
            self.trust = loaded;
        }))
    }

    fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        self.loader.expiry_warning(now)
    }
}

fn warn(warnings: impl IntoIterator<Item = String>) {
    warnings.into_iter().for_each(|warning| tracing::warn!(target: TARGET, "{warning}"));
}
