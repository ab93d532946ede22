//! The service Auth.

use std::fmt::Write;

use bytes::Bytes;
use raft_server_store::access::{LOCKED, ROOT, Users};
use raft_server_store::etcd_types::etcd::permission::Type;
use raft_server_store::etcd_types::etcd::{
    AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, Empty, HeaderResponse,
    NameRequest, Permission, RoleGetResponse, RoleRequest, RolesResponse,
    UserChangePasswordRequest, UserListResponse,
};
use raft_server_store::etcd_types::store::auth_change::Change;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::{AuthChange, Login, User};
use raft_server_store::etcd_types::{Code, Error};
use ring::rand::{SystemRandom, generate};
use tokio::time::Instant;

use super::auth::caller::{Caller, digest_of, unix_seconds};
use super::auth::passwords::provided_hash;
use super::base::Base;
use super::layers::built_on;

const PURPOSE: &str = "read or change users and roles";
/// Clients compare this text.
const NO_PASSWORD: &str = "auth: authentication failed, password was given for no password user";

/// Logs users in, and reads and changes users and roles.
pub(crate) struct Accounts {
    pub(super) base: Base,
}
built_on!(Accounts.base: Base);

impl Accounts {
    pub(crate) async fn authenticate(
        &self,
        caller: &Caller,
        AuthenticateRequest { name, password }: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Error> {
        let login = self.log_in(caller, &name, password).await;
        login.inspect_err(|error| {
            self.auth.access_log.on_failed_login(caller.origin(), &name, error)
        })
    }

    async fn log_in(
        &self,
        caller: &Caller,
        name: &str,
        password: String,
    ) -> Result<AuthenticateResponse, Error> {
        let began = Instant::now();
        self.freshness.prepare_read(false).await?;
        self.readiness.note_up_to_date(began);
        let (account, hash, revision) = self.reader.tables(|tables| {
            let users = Some(&tables.users)
                .filter(|users| users.is_enabled)
                .ok_or(Error::AUTH_NOT_ENABLED)?;
            let hash = users.users.get(name).map(|user| user.password_hash.clone());
            Ok::<_, Error>((users.account(name), hash.unwrap_or_default(), users.revision))
        })?;
        caller.check_confidential()?;
        if account.is_some() && hash.is_empty() {
            return Err(Error::new(Code::Unknown, NO_PASSWORD));
        }
        if !self.auth.passwords.verify(&caller.identity(None), name, password, hash).await? {
            return Err(Error::AUTH_FAILED);
        }
        if let Some((tokens, account)) =
            self.config.options.signed_tokens.as_ref().zip(account.as_ref())
        {
            // If the password has changed meanwhile, the token has the generation of the old one.
            let token = tokens.issue((&account.user, account.generation), revision, unix_seconds());
            let verify_only = "auth: token signing attempted with verify-only key";
            let token = token.ok_or_else(|| Error::new(Code::Unknown, verify_only))?;
            return Ok(AuthenticateResponse { header: self.replica.header(), token });
        }
        let random =
            generate(&SystemRandom::new()).map_err(|_| Error::unavailable(&"no random numbers"))?;
        let random: [u8; 24] = random.expose();
        let token = random.iter().fold(String::new(), |mut token, byte| {
            let _ = write!(token, "{byte:02x}");
            token
        });
        let login =
            Login { account, digest: digest_of(token.as_bytes()), issued_at: unix_seconds() };
        let output = self.proposer.propose(None, Op::Login(login)).await?;
        Ok(AuthenticateResponse { header: self.replica.header_at(output.revision), token })
    }

    pub(crate) async fn change_auth(
        &self,
        caller: &Caller,
        change: Change,
    ) -> Result<HeaderResponse, Error> {
        let described =
            if self.options().logs_keys { change.describe_with_keys() } else { change.describe() };
        let changed = self.propose_auth_change(caller, change).await;
        self.auth.access_log.on_change(caller.origin(), &described, changed.as_ref().err());
        changed
    }

    async fn propose_auth_change(
        &self,
        caller: &Caller,
        mut change: Change,
    ) -> Result<HeaderResponse, Error> {
        self.upgrade.prepare_store().await?;
        self.auth.permit_administration(caller, PURPOSE).await?;
        if let Change::AddUser(add) = &mut change {
            let password = std::mem::take(&mut add.password);
            add.hashed_password = match add.options.is_some_and(|options| options.no_password) {
                true => String::new(),
                false => self.hash(caller, password, &add.hashed_password).await?,
            };
        } else if let Change::ChangePassword(set) = &mut change {
            set.hashed_password = self.changed_hash(caller, set).await?;
            set.password.clear();
        }
        let output =
            self.gate.execute(caller, Op::Auth(AuthChange { change: Some(change) })).await?;
        Ok(HeaderResponse { header: self.replica.header_at(output.revision) })
    }

    pub(crate) async fn auth_status(
        &self,
        caller: &Caller,
        _: Empty,
    ) -> Result<AuthStatusResponse, Error> {
        self.freshness.prepare_read(false).await?;
        let has_no_user = |it: &Error| [Error::USER_EMPTY, Error::PERMISSION_DENIED].contains(it);
        if let Some(refusal) = self.auth.authorize(caller).err().filter(|it| !has_no_user(it)) {
            return Err(refusal);
        }
        let (enabled, auth_revision) =
            self.reader.tables(|tables| (tables.users.is_enabled, tables.users.revision + 1));
        Ok(AuthStatusResponse { header: self.replica.header(), enabled, auth_revision })
    }

    pub(crate) async fn user_get(
        &self,
        caller: &Caller,
        request: NameRequest,
    ) -> Result<RolesResponse, Error> {
        let read = |users: &Users| {
            Ok(users.users.get(&request.name).ok_or(Error::USER_NOT_FOUND)?.roles.clone())
        };
        let roles = self.read_users(caller, |user| user.name == request.name, read).await?;
        Ok(RolesResponse { header: self.replica.header(), roles })
    }

    pub(crate) async fn user_list(
        &self,
        caller: &Caller,
        _: Empty,
    ) -> Result<UserListResponse, Error> {
        let users =
            self.read_users(caller, |_| false, |it| Ok(it.users.keys().cloned().collect())).await?;
        Ok(UserListResponse { header: self.replica.header(), users })
    }

    pub(crate) async fn role_get(
        &self,
        caller: &Caller,
        request: RoleRequest,
    ) -> Result<RoleGetResponse, Error> {
        let read = |users: &Users| {
            let role = users.roles.get(&request.role).ok_or(Error::ROLE_NOT_FOUND)?;
            if role.name != ROOT {
                return Ok(role.permissions.clone());
            }
            let (key, range_end) = (Bytes::new(), Bytes::from_static(&[0]));
            Ok(vec![Permission { perm_type: Type::Readwrite.into(), key, range_end }])
        };
        let perm = self.read_users(caller, |user| user.roles.contains(&request.role), read).await?;
        Ok(RoleGetResponse { header: self.replica.header(), perm })
    }

    pub(crate) async fn role_list(
        &self,
        caller: &Caller,
        _: Empty,
    ) -> Result<RolesResponse, Error> {
        let roles =
            self.read_users(caller, |_| false, |it| Ok(it.roles.keys().cloned().collect())).await?;
        Ok(RolesResponse { header: self.replica.header(), roles })
    }

    /// Reads for an administrator, or for a user that `concerns` accepts.
    async fn read_users<T>(
        &self,
        caller: &Caller,
        concerns: impl Fn(&User) -> bool,
        read: impl Fn(&Users) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.freshness.prepare_read(false).await?;
        let authorized = self.auth.authorize(caller)?;
        self.reader.tables(|tables| {
            let user = authorized.account.and_then(|account| tables.users.users.get(&account.user));
            if !user.is_some_and(concerns) {
                authorized.grants.permit_administration(PURPOSE)?;
            }
            read(&tables.users)
        })
    }

    /// As in etcd, an empty password locks the account, and a user that was added without a password gets none. This
    /// member decides that, because every release stores the hash that the command has.
    async fn changed_hash(
        &self,
        caller: &Caller,
        set: &UserChangePasswordRequest,
    ) -> Result<String, Error> {
        caller.check_confidential()?;
        let hash = match set.password.is_empty() && set.hashed_password.is_empty() {
            true => LOCKED.to_owned(),
            false => self.hash(caller, set.password.clone(), &set.hashed_password).await?,
        };
        self.freshness.prepare_read(false).await?;
        self.reader.tables(|tables| {
            let user = tables.users.users.get(&set.name).ok_or(Error::USER_NOT_FOUND)?;
            Ok(if user.password_hash.is_empty() { String::new() } else { hash })
        })
    }

    async fn hash(
        &self,
        caller: &Caller,
        password: String,
        provided: &str,
    ) -> Result<String, Error> {
        caller.check_confidential()?;
        if password.is_empty() && !provided.is_empty() {
            return provided_hash(provided);
        }
        self.auth.passwords.hash(&caller.identity(None), password).await
    }
}
