//! The client of a call, and its credentials.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use bytes::Bytes;
use raft_server_port::budgets::{Class, ConnectionBudget};
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::store::Account;
use raft_server_store::etcd_types::{Code, Error};
use ring::digest::{SHA256, digest};

use super::access_log::Origin;

/// The client of a call, as its port knows it.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(super) grants: Grants,
    address: IpAddr,
    /// Whether nobody else can read the connection.
    is_confidential: bool,
    pub(super) naming: Naming,
    /// SHA-256 of its token.
    pub(super) token: Option<Bytes>,
    /// The token itself, if it has the form of a signed one.
    pub(super) signed_token: Option<Bytes>,
    /// The account that the token has proved earlier in the same call.
    pub(super) login: Option<Account>,
    /// Of its connection.
    budget: Option<Arc<ConnectionBudget>>,
    /// Whether its connection has read the key `health`, and has not listed the alarms since.
    is_checking_health: Option<Arc<AtomicBool>>,
    /// In which its ranges wait for room.
    range_class: Class,
}

/// What the name in a certificate means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Naming {
    /// It must be that of a user.
    Uri,
    /// It is that of a user. Any other one, or none, only permits reading the state of a member.
    CommonName,
    /// It names no user.
    Ignored,
}

/// A caller with the user that it has proved to be.
#[derive(Clone, Debug)]
pub(crate) struct Authorized {
    pub(crate) grants: Grants,
    /// `None` while authentication is disabled.
    pub(crate) account: Option<Account>,
}

impl Caller {
    /// A client at an address, with the rights of its certificate. `has_tls`: the connection is encrypted.
    #[must_use]
    pub const fn new(grants: Grants, address: IpAddr, has_tls: bool) -> Self {
        let is_confidential = has_tls || address.to_canonical().is_loopback();
        Self {
            grants,
            address,
            is_confidential,
            naming: Naming::Uri,
            token: None,
            signed_token: None,
            login: None,
            budget: None,
            is_checking_health: None,
            range_class: Class::Range,
        }
    }

    /// The same client with a token of [`Services::authenticate`](crate::service::Services::authenticate).
    #[must_use]
    pub fn with_token(&self, token: &[u8]) -> Self {
        let signed_token = token.contains(&b'.').then(|| Bytes::copy_from_slice(token));
        Self { token: Some(digest_of(token)), signed_token, login: None, ..self.clone() }
    }

    /// The same client, which has a verified certificate and is named by the common name in that, if there is one.
    pub(crate) fn with_common_name(self) -> Self {
        Self { naming: Naming::CommonName, ..self }
    }

    /// The same client, which only a token makes a user.
    pub(crate) fn without_named_user(self) -> Self {
        Self { naming: Naming::Ignored, ..self }
    }

    /// The same client on one connection, whose calls wait for room for their responses.
    pub(crate) fn with_budget(self, budget: Arc<ConnectionBudget>) -> Self {
        Self { budget: Some(budget), is_checking_health: Some(Arc::default()), ..self }
    }

    /// Notes a read of a key. `etcdctl endpoint health` reads the key `health`, and then lists the alarms with the same
    /// request as `alarm list` and `alarm disarm`. Only that read tells the commands apart.
    pub(crate) fn note_read(&self, key: &[u8]) {
        if let Some(is_checking) = self.is_checking_health.as_ref().filter(|_| key == b"health") {
            is_checking.store(true, Relaxed);
        }
    }

    /// Whether a list of the alarms is the second call of a health check. This ends the check.
    pub(crate) fn end_health_check(&self) -> bool {
        self.is_checking_health.as_ref().is_some_and(|it| it.swap(false, Relaxed))
    }

    /// The same client in a call that passes its ranges on as responses of a stream.
    pub(crate) fn in_stream(self) -> Self {
        Self { range_class: Class::Stream, ..self }
    }

    pub(crate) const fn range_class(&self) -> Class {
        self.range_class
    }

    pub(crate) const fn budget(&self) -> Option<&Arc<ConnectionBudget>> {
        self.budget.as_ref()
    }

    /// The same client for the rest of a call that waits or streams. It outlasts the idle time of its token, but not
    /// the password of its user.
    pub(crate) fn logged_in(&self, authorized: &Authorized) -> Self {
        Self { login: authorized.account.clone(), ..self.clone() }
    }

    /// The rights of its certificate.
    pub(crate) const fn grants(&self) -> &Grants {
        &self.grants
    }

    pub(crate) fn origin(&self) -> Origin<'_> {
        Origin { address: self.address.to_canonical(), certificate: self.grants.certificate() }
    }

    /// The name by which budgets are kept.
    pub(crate) fn identity(&self, account: Option<&Account>) -> String {
        match (account, self.grants.certificate()) {
            (Some(account), _) => format!("user {}", account.user),
            (None, Some(name)) => format!("certificate {name}"),
            (None, None) => format!("address {}", self.address.to_canonical()),
        }
    }

    /// Checks that the connection may carry passwords and tokens.
    pub(crate) fn check_confidential(&self) -> Result<(), Error> {
        const TEXT: &str = "passwords and tokens are accepted over TLS or from loopback addresses only: set \
                            etcd_security to \"tls\" or \"mutual-tls\", or set etcd_plain_passwords";
        if self.is_confidential { Ok(()) } else { Err(Error::new(Code::PermissionDenied, TEXT)) }
    }
}

pub(crate) fn digest_of(token: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, token).as_ref())
}

pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
