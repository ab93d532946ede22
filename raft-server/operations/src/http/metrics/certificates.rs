//! Metrics of the node's certificate and of the authorities.

use std::fmt;
use std::time::SystemTime;

use raft_server_node::metrics::Page;

use crate::http::watched::{About, unix_seconds};

/// The ends of the validities and the present time, in seconds since 1970.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Expiries {
    certificate: u64,
    authority: u64,
    now: u64,
}

impl Expiries {
    pub(super) fn of(about: &About) -> Self {
        let authority = about.certificates().map(|it| it.authority_not_after()).min();
        Self {
            certificate: unix_seconds(about.first_expiry()),
            authority: authority.map_or(0, unix_seconds),
            now: unix_seconds(SystemTime::now()),
        }
    }

    pub(super) fn write(self, page: &mut Page<'_, '_>) -> fmt::Result {
        let days_left = |expiry: u64| expiry.saturating_sub(self.now) / (24 * 3600);
        for (name, help, value) in [
            (
                "raft_tls_certificate_days_left",
                "Whole days until this node's certificate expires, 0 after expiry",
                days_left(self.certificate),
            ),
            (
                "raft_tls_authority_expiry_timestamp_seconds",
                "Unix time at which the first trusted CA certificate expires",
                self.authority,
            ),
            (
                "raft_tls_authority_days_left",
                "Whole days until the first trusted CA certificate expires, 0 after expiry",
                days_left(self.authority),
            ),
        ] {
            page.gauge(name, help, value)?;
        }
        Ok(())
    }
}
