//! Who makes a call, and what the caller may do.

mod access_log;
pub(super) mod caller;
pub(super) mod passwords;

use std::sync::Arc;

use raft_server_store::access::{Denied, Grants};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::Account;
use tokio::time::Instant;

use self::access_log::AccessLog;
use self::caller::{Authorized, Caller, Naming, unix_seconds};
use self::passwords::Passwords;
use super::read_threads::ReadKind;
use super::readiness::Readiness;
use super::replica::Replica;
use raft_server_port::options::Claims;

const NO_SUCH_USER: &str = "no user has the name in the certificate";

/// Checks credentials and rights against the users in the store. It changes no user.
pub(crate) struct Auth {
    replica: Arc<Replica>,
    readiness: Arc<Readiness>,
    pub(super) passwords: Passwords,
    pub(super) access_log: AccessLog,
}

impl Auth {
    pub(super) fn new(replica: &Arc<Replica>, readiness: &Arc<Readiness>) -> Self {
        Self {
            replica: Arc::clone(replica),
            readiness: Arc::clone(readiness),
            passwords: Passwords::new(replica.threads.clone()),
            access_log: AccessLog::default(),
        }
    }

    /// Finds the user of a caller, and checks its rights. This node may not have applied the login or the grant
    /// yet, so it catches up before it refuses.
    pub(super) async fn permit(
        &self,
        caller: &Caller,
        check: impl Fn(&Grants) -> Result<(), Denied>,
    ) -> Result<Authorized, Error> {
        self.readiness.until_replayed().await?;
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
            Ok(_) | Err(_) if self.replica.node.leadership().leader.is_none() => last_attempt(),
            Ok(_) | Err(_) => {
                Box::pin(self.readiness.read_barrier()).await.and_then(|()| last_attempt())
            }
        }
    }

    /// Logs why the credentials of a caller prove no user. A caller without any has not tried to log in.
    fn log_refusal(&self, caller: &Caller, error: &Error) {
        if *error != Error::USER_EMPTY {
            let reason = if caller.token.is_some() { error.text() } else { NO_SUCH_USER };
            self.access_log.on_refused_credentials(caller.origin(), reason);
        }
    }

    /// Logs a new client of the native port whose certificate names no user, while authentication is enabled.
    pub(crate) fn log_if_unknown(&self, caller: &Caller) {
        let user = self.user_of_certificate(&caller.grants);
        if user.is_some_and(|(_, account)| account.user.is_empty()) {
            self.access_log.on_refused_credentials(caller.origin(), NO_SUCH_USER);
        }
    }

    /// Checks that a caller may read the status and the alarms. As in etcd, a common name needs no user for that:
    /// `etcdctl endpoint health` runs with such certificates.
    pub(crate) async fn permit_health_check(&self, caller: &Caller) -> Result<(), Error> {
        if caller.naming == Naming::CommonName && caller.token.is_none() {
            return self.readiness.until_replayed().await;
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
        if grants.has_all_keys() {
            return Ok(());
        }
        let grants = grants.clone();
        self.replica.read(ReadKind::Key, move |reader, _| reader.permit_lease(lease, &grants)).await
    }

    /// The user of a token, or else the one with the name in the certificate.
    pub(super) fn authorize(&self, caller: &Caller) -> Result<Authorized, Error> {
        // A signature is not verified under the lock of the tables.
        let claims = self.claims_of(caller);
        self.replica.reader.tables(|tables| {
            let name = caller.grants.certificate().filter(|_| caller.naming != Naming::Ignored);
            let account = match (&caller.token, name) {
                _ if !tables.users.is_enabled => None,
                (Some(_), _) if caller.login.is_some() => caller.login.clone(),
                (Some(token), _) => {
                    caller.check_confidential()?;
                    let idle_max = self.replica.config.options.token_idle_time_max;
                    let account = match claims {
                        Some(claims) => {
                            let users = &tables.users;
                            let found = claims
                                .account(users.revision, |it| Some(users.account(it)?.generation));
                            found.map(|(user, generation)| Account {
                                user: user.to_owned(),
                                generation,
                            })
                        }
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
        let tokens = self.replica.config.options.signed_tokens.as_ref()?;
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
        self.replica.reader.tables(|tables| {
            if !tables.users.is_enabled {
                return None;
            }
            let account = grants.certificate().and_then(|name| tables.users.account(name));
            let rights =
                tables.users.rights(account.as_ref()).unwrap_or_else(|_| Some(Arc::default()));
            Some((grants.with_user(rights), account.unwrap_or_default()))
        })
    }

    /// The caller of a call that may last longer than its token.
    pub(super) async fn logged_in(&self, caller: &Caller) -> Result<Caller, Error> {
        Ok(caller.logged_in(&self.permit(caller, |_| Ok(())).await?))
    }
}
