//! Who makes a call, and what it may do.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use bytes::Bytes;
use raft_server_store::access::{Denied, Grants};
use raft_server_store::etcd_types::store::Account;
use raft_server_store::etcd_types::{Code, Error};
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use super::access_log::Origin;
use super::message_budgets::{Class, ConnectionBudget};
use super::read_threads::ReadKind;
use super::signed_tokens::Claims;
use super::state::Services;

const NO_SUCH_USER: &str = "no user has the name in the certificate";

/// The client of a call, as its port knows it.
#[derive(Clone, Debug)]
pub struct Caller {
    grants: Grants,
    address: IpAddr,
    /// Whether nobody else can read the connection.
    is_confidential: bool,
    naming: Naming,
    /// SHA-256 of its token.
    token: Option<Bytes>,
    /// The token itself, if it has the form of a signed one.
    signed_token: Option<Bytes>,
    /// The account that the token has proved earlier in the same call.
    login: Option<Account>,
    /// Of its connection.
    budget: Option<Arc<ConnectionBudget>>,
    /// Whether its connection has read the key `health`, and has not listed the alarms since.
    is_checking_health: Option<Arc<AtomicBool>>,
    /// In which its ranges wait for room.
    range_class: Class,
}

/// What the name in a certificate means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Naming {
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
    pub(super) grants: Grants,
    /// `None` while authentication is disabled.
    pub(super) account: Option<Account>,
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

    /// The same client with a token of [`Services::authenticate`].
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
    pub(super) fn note_read(&self, key: &[u8]) {
        if let Some(is_checking) = self.is_checking_health.as_ref().filter(|_| key == b"health") {
            is_checking.store(true, Relaxed);
        }
    }

    /// Whether a list of the alarms is the second call of a health check. This ends the check.
    pub(super) fn end_health_check(&self) -> bool {
        self.is_checking_health.as_ref().is_some_and(|it| it.swap(false, Relaxed))
    }

    /// The same client in a call that passes its ranges on as responses of a stream.
    pub(super) fn in_stream(self) -> Self {
        Self { range_class: Class::Stream, ..self }
    }

    pub(super) const fn range_class(&self) -> Class {
        self.range_class
    }

    pub(super) const fn budget(&self) -> Option<&Arc<ConnectionBudget>> {
        self.budget.as_ref()
    }

    /// The same client for the rest of a call that waits or streams. It outlasts the idle time of its token, but not
    /// the password of its user.
    pub(super) fn logged_in(&self, authorized: &Authorized) -> Self {
        Self { login: authorized.account.clone(), ..self.clone() }
    }

    /// The rights of its certificate.
    pub(crate) const fn grants(&self) -> &Grants {
        &self.grants
    }

    pub(super) fn origin(&self) -> Origin<'_> {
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
    pub(super) fn check_confidential(&self) -> Result<(), Error> {
        const TEXT: &str = "passwords and tokens are accepted over TLS or from loopback addresses only: set \
                            etcd_security to \"tls\" or \"mutual-tls\", or set etcd_plain_passwords";
        if self.is_confidential { Ok(()) } else { Err(Error::new(Code::PermissionDenied, TEXT)) }
    }
}

impl Services {
    /// Finds the user of a caller, and checks its rights. This node may not have applied the login or the grant
    /// yet, so it catches up before it refuses.
    pub(super) async fn permit(
        &self,
        caller: &Caller,
        check: impl Fn(&Grants) -> Result<(), Denied>,
    ) -> Result<Authorized, Error> {
        self.until_replayed().await?;
        let attempt = |authorized: Result<Authorized, Error>| {
            let authorized = authorized?;
            check(&authorized.grants)?;
            Ok(authorized)
        };
        let last_attempt =
            || attempt(self.authorize(caller).inspect_err(|error| self.log_refusal(caller, error)));
        match attempt(self.authorize(caller)) {
            Ok(authorized) if authorized.account.is_some() || caller.token.is_none() => {
                Ok(authorized)
            }
            Ok(_) | Err(_) if self.0.node.leadership().leader.is_none() => last_attempt(),
            Ok(_) | Err(_) => Box::pin(self.read_barrier()).await.and_then(|()| last_attempt()),
        }
    }

    /// Logs why the credentials of a caller prove no user. A caller without any has not tried to log in.
    fn log_refusal(&self, caller: &Caller, error: &Error) {
        if *error != Error::USER_EMPTY {
            let reason = if caller.token.is_some() { error.text() } else { NO_SUCH_USER };
            self.0.access_log.on_refused_credentials(caller.origin(), reason);
        }
    }

    /// Logs a new client of the native port whose certificate names no user, while authentication is enabled.
    pub(crate) fn log_if_unknown(&self, caller: &Caller) {
        let user = self.user_of_certificate(&caller.grants);
        if user.is_some_and(|(_, account)| account.user.is_empty()) {
            self.0.access_log.on_refused_credentials(caller.origin(), NO_SUCH_USER);
        }
    }

    /// Checks that a caller may read the status and the alarms. As in etcd, a common name needs no user for that:
    /// `etcdctl endpoint health` runs with such certificates.
    pub(crate) async fn permit_health_check(&self, caller: &Caller) -> Result<(), Error> {
        if caller.naming == Naming::CommonName && caller.token.is_none() {
            return self.until_replayed().await;
        }
        self.permit(caller, |_| Ok(())).await.map(drop)
    }

    /// Reads, and checks the rights again: the read may have waited until after a revocation.
    pub(super) async fn read_if_permitted<T>(
        &self,
        caller: &Caller,
        check: impl Fn(&Grants) -> Result<(), Denied>,
        read: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let authorized = self.permit(caller, &check).await?;
        let result = read.await?;
        check(&self.authorize_again(caller, &authorized)?.grants)?;
        Ok(result)
    }

    /// Checks that a caller may administer the cluster. `purpose` completes "needed to ...".
    pub(crate) async fn permit_administration(
        &self,
        caller: &Caller,
        purpose: &'static str,
    ) -> Result<Authorized, Error> {
        self.permit(caller, |grants| grants.permit_administration(purpose)).await
    }

    /// Checks that a caller may write all keys of a lease.
    pub(super) async fn permit_lease(&self, grants: &Grants, lease: i64) -> Result<(), Error> {
        if grants.is_unrestricted() {
            return Ok(());
        }
        let grants = grants.clone();
        self.read(ReadKind::Key, move |reader, _| reader.permit_lease(lease, &grants)).await
    }

    /// The user of a token, or else the one with the name in the certificate.
    pub(super) fn authorize(&self, caller: &Caller) -> Result<Authorized, Error> {
        // A signature is not verified under the lock of the tables.
        let claims = self.claims_of(caller);
        self.0.reader.tables(|tables| {
            let name = caller.grants.certificate().filter(|_| caller.naming != Naming::Ignored);
            let account = match (&caller.token, name) {
                _ if !tables.users.is_enabled => None,
                (Some(_), _) if caller.login.is_some() => caller.login.clone(),
                (Some(token), _) => {
                    caller.check_confidential()?;
                    let idle_max = self.0.config.options.token_idle_time_max;
                    let account = match claims {
                        Some(claims) => claims.account(&tables.users),
                        None => tables.tokens.use_at(token, Instant::now(), idle_max),
                    };
                    Some(account.ok_or(Error::INVALID_TOKEN)?)
                }
                (None, Some(name)) => {
                    Some(tables.users.account(name).ok_or(Error::PERMISSION_DENIED)?)
                }
                (None, None) if caller.naming == Naming::CommonName => {
                    return Err(Error::PERMISSION_DENIED);
                }
                (None, None) => None,
            };
            let grants = caller.grants.with_user(tables.users.rights(account.as_ref())?);
            Ok(Authorized { grants, account })
        })
    }

    /// What the signed token of a caller states, if that is valid and still has to be checked.
    fn claims_of(&self, caller: &Caller) -> Option<Arc<Claims>> {
        let token = caller.signed_token.as_ref().filter(|_| caller.login.is_none())?;
        let tokens = self.0.config.options.signed_tokens.as_ref()?;
        tokens.claims(token, caller.token.as_ref()?, unix_seconds())
    }

    /// The present rights of a caller that was authorized before.
    pub(super) fn authorize_again(
        &self,
        caller: &Caller,
        before: &Authorized,
    ) -> Result<Authorized, Error> {
        self.authorize(&caller.logged_in(before))
    }

    /// The rights and the account of a client that has only a certificate; `None` while authentication is disabled.
    /// Without a user of that name it has no rights.
    pub(crate) fn user_of_certificate(&self, grants: &Grants) -> Option<(Grants, Account)> {
        self.0.reader.tables(|tables| {
            if !tables.users.is_enabled {
                return None;
            }
            let account = grants.certificate().and_then(|name| tables.users.account(name));
            let rights =
                tables.users.rights(account.as_ref()).unwrap_or_else(|_| Some(Arc::default()));
            Some((grants.with_user(rights), account.unwrap_or_default()))
        })
    }
}

pub(super) fn digest_of(token: &[u8]) -> Bytes {
    Bytes::copy_from_slice(digest(&SHA256, token).as_ref())
}

pub(super) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
