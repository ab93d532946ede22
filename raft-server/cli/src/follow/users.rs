//! Copies the users and roles of the source. Its API shows no hashes of passwords, so they come from a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io::Write;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use raft_server_etcd_client::methods::{
    AUTH_STATUS, AUTHENTICATE, ROLE_GET, ROLE_LIST, SNAPSHOT, USER_GET, USER_LIST,
};
use raft_server_operations::terminal::stderr::note;
use raft_server_store::EtcdSnapshot;
use raft_server_store::access::ROOT;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::permission::Type;
use raft_server_store::etcd_types::etcd::{
    AuthStatusResponse, AuthenticateRequest, Empty, NameRequest, Permission, RoleRequest,
};
use raft_server_store::etcd_types::follow::step::Action;

use super::client::Client;
use super::fault::{Fault, Kind};
use super::keeper::{KEEPER, SECOND_KEEPER};
use super::sides::Sides;

/// The users or roles that are read at a time.
const CALLS_MAX: usize = 32;

/// What etcd's API shows of the users and roles of one side.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Rights {
    is_enabled: bool,
    /// Rises with each change, also of a password. etcd 3.4 does not report it.
    revision: Option<u64>,
    /// With their roles.
    pub(super) users: BTreeMap<String, BTreeSet<String>>,
    /// With the ranges that each may read, and those that it may write.
    pub(super) roles: BTreeMap<String, BTreeSet<(Type, Bytes, Bytes)>>,
}

impl Sides {
    /// Copies them if the source shows a change. Returns whether it counts changes, so that the look was cheap.
    pub(super) async fn copy_changed_users(&self) -> Result<bool, Fault> {
        let Some(source) = status(&self.source).await? else {
            return self.copy_differing_users().await.map(|_| false);
        };
        let is_same = status(&self.target).await? == Some(source);
        // A cluster that is closed may have the status of its source.
        let is_closed = |names: Vec<String>| names == [KEEPER] || names == [KEEPER, SECOND_KEEPER];
        if !is_same || is_closed(user_names(&self.target).await?) {
            self.copy_users().await?;
        }
        Ok(true)
    }

    /// Whether authentication is enabled at the source. The first question costs it no write, and counts as no failure
    /// in its metrics.
    pub(super) async fn source_is_protected(&self) -> Result<bool, Fault> {
        if !self.always_checks_tokens.get() && self.stranger.ignores_tokens().await? {
            return Ok(false);
        }
        let is_protected = takes_logins(&self.stranger).await?;
        self.always_checks_tokens.set(!is_protected);
        Ok(is_protected)
    }

    /// Copies them if the source may have passwords that have changed unnoticed.
    pub(super) async fn copy_uncounted_users(&self) -> Result<(), Fault> {
        if status(&self.source).await?.is_none() && !user_names(&self.source).await?.is_empty() {
            self.copy_users().await?;
        }
        Ok(())
    }

    /// Copies them if the sides differ. Returns those of the source.
    pub(super) async fn copy_differing_users(&self) -> Result<Rights, Fault> {
        let (source, target) =
            tokio::try_join!(Rights::of(&self.source), Rights::of(&self.target))?;
        if !source.are_in(&target) {
            self.copy_users().await?;
        }
        Ok(source)
    }

    async fn copy_users(&self) -> Result<(), Fault> {
        note("saving a snapshot of the source, for its users and roles");
        let unusable = |reason: &dyn Display| {
            let directory = std::env::temp_dir();
            let message =
                format!("the snapshot in {} (TMPDIR) is unusable: {reason}", directory.display());
            Fault::new(Kind::Lasting, message)
        };
        // Only its owner can read it.
        let mut file = tempfile::NamedTempFile::new().map_err(|error| unusable(&error))?;
        let mut parts = self.source.stream(SNAPSHOT, &[Empty {}]).await?;
        while let Some(part) = parts.next().await? {
            file.write_all(&part.blob).map_err(|error| unusable(&error))?;
        }
        let read =
            tokio::task::spawn_blocking(move || EtcdSnapshot::open(file.path(), drop)?.users());
        let users =
            read.await.map_err(|error| unusable(&error))?.map_err(|error| unusable(&error))?;
        let _turn = self.users_step.lock().await;
        if !users.is_enabled && self.source_is_protected().await? {
            let message = "the source has enabled authentication since its snapshot";
            return Err(Fault::new(Kind::Raced, message));
        }
        self.step(Action::Users(users)).await
    }
}

impl Rights {
    pub(super) async fn of(client: &Client) -> Result<Self, Fault> {
        let (is_enabled, revision) = match status(client).await? {
            Some((is_enabled, revision)) => (is_enabled, Some(revision)),
            None => (takes_logins(client).await?, None),
        };
        let users = stream::iter(user_names(client).await?).map(|name| user(client, name));
        let users = users.buffer_unordered(CALLS_MAX).try_collect().await?;
        let roles = client.call(ROLE_LIST, &Empty {}).await?.roles;
        let roles = stream::iter(roles).map(|name| role(client, name));
        let roles = roles.buffer_unordered(CALLS_MAX).try_collect().await?;
        Ok(Self { is_enabled, revision, users, roles })
    }

    /// Whether the new cluster has these of the source.
    pub(super) fn are_in(&self, target: &Self) -> bool {
        (self.is_enabled, &self.users, &self.roles)
            == (target.is_enabled, &target.users, &target.roles)
            && (self.revision.is_none() || self.revision == target.revision)
    }
}

/// Whether authentication is enabled, and the revision of the users. `None` for etcd 3.4.
pub(super) async fn status(client: &Client) -> Result<Option<(bool, u64)>, Fault> {
    match client.call(AUTH_STATUS, &Empty {}).await {
        Ok(AuthStatusResponse { enabled, auth_revision, .. }) => Ok(Some((enabled, auth_revision))),
        Err(fault) if fault.is_unimplemented() => Ok(None),
        Err(fault) => Err(fault),
    }
}

/// etcd 3.4 tells only by its refusal of a login without a name whether authentication is enabled.
async fn takes_logins(client: &Client) -> Result<bool, Fault> {
    match client.call(AUTHENTICATE, &AuthenticateRequest::default()).await {
        Err(fault) if fault.is(&Error::AUTH_NOT_ENABLED) => Ok(false),
        Err(fault) if !fault.is(&Error::AUTH_FAILED) => Err(fault),
        Ok(_) | Err(_) => Ok(true),
    }
}

async fn user_names(client: &Client) -> Result<Vec<String>, Fault> {
    Ok(client.call(USER_LIST, &Empty {}).await?.users)
}

async fn user(client: &Client, name: String) -> Result<(String, BTreeSet<String>), Fault> {
    let request = NameRequest { name };
    let roles = client.call(USER_GET, &request).await?.roles;
    Ok((request.name, roles.into_iter().collect()))
}

/// Leaves out what grants nothing, as an import does. Releases of etcd differ in what they show for `root`.
async fn role(
    client: &Client,
    role: String,
) -> Result<(String, BTreeSet<(Type, Bytes, Bytes)>), Fault> {
    let (request, mut ranges) = (RoleRequest { role }, BTreeSet::new());
    for Permission { perm_type, key, range_end } in client.call(ROLE_GET, &request).await?.perm {
        for kind in [Type::Read, Type::Write] {
            let is_granted = [kind, Type::Readwrite].map(i32::from).contains(&perm_type);
            if is_granted && !key.is_empty() && request.role != ROOT {
                ranges.insert((kind, key.clone(), range_end.clone()));
            }
        }
    }
    Ok((request.role, ranges))
}
