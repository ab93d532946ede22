//! The log lines about failed logins, and about the clients that change access. The store logs the changes themselves.

use std::fmt::Display;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_server_store::access::quoted_name;
use raft_server_store::etcd_types::{Code, Error};
use raft_transport_quic::LogLimit;

/// The name by which log filters select the lines about access.
const TARGET: &str = "raft_server::access";

/// Any client can fail at any rate, so failures have limits. Each kind has its own: expired tokens, which are common,
/// must not hide wrong passwords.
#[derive(Debug, Default)]
pub(crate) struct AccessLog {
    passwords: LogLimit,
    credentials: LogLimit,
    changes: LogLimit,
    failed_logins: AtomicU64,
}

/// Where a call comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    pub(crate) address: IpAddr,
    /// The name in the certificate of the client.
    pub(super) certificate: Option<&'a str>,
}

impl AccessLog {
    /// Logs that a login with a password has failed, unless the client is not the cause.
    pub(crate) fn on_failed_login(&self, origin: Origin<'_>, user: &str, error: &Error) {
        let is_of_node = matches!(error.code(), Code::Unavailable | Code::ResourceExhausted);
        if is_of_node || *error == Error::AUTH_NOT_ENABLED {
            return;
        }
        self.failed_logins.fetch_add(1, Ordering::Relaxed);
        let line = format!("failed login of user {}: {error}", quoted_name(user));
        warn_within(&self.passwords, origin, &line);
    }

    /// Logs that a token or a certificate proves no user.
    pub(super) fn on_refused_credentials(&self, origin: Origin<'_>, reason: &str) {
        warn_within(&self.credentials, origin, &format_args!("failed login: {reason}"));
    }

    /// Logs how the request for a change has ended.
    pub(crate) fn on_change(&self, origin: Origin<'_>, change: &str, error: Option<&Error>) {
        if let Some(error) = error {
            let line = format!("a client's request to {change} has failed: {error}");
            return warn_within(&self.changes, origin, &line);
        }
        let Origin { address, certificate } = origin;
        tracing::info!(target: TARGET, from = %address, certificate, "a client's request to {change} has succeeded");
    }

    /// Logins with a password that have failed, with or without a line.
    pub(crate) fn failed_logins(&self) -> u64 {
        self.failed_logins.load(Ordering::Relaxed)
    }
}

fn warn_within(limit: &LogLimit, Origin { address, certificate }: Origin<'_>, line: &dyn Display) {
    if let Some(suppressed) = limit.allow() {
        tracing::warn!(target: TARGET, from = %address, certificate, suppressed, "{line}");
    }
}
