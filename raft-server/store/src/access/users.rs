//! The users and roles of the store: replicated state, which decides once authentication is enabled.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::LogIndex;

use super::user_rights::UserRights;
use crate::etcd_types::etcd::Permission;
use crate::etcd_types::store::auth_change::Change;
use crate::etcd_types::store::{Account, Role, User};
use crate::etcd_types::{Error, Interval, key_range};

/// The user that must exist while authentication is enabled, and the role that has every right.
pub const ROOT: &str = "root";
/// In place of the hash of a password that was emptied. No password matches it, in any release. An empty hash is that
/// of a user who was added without a password, and never gets one.
pub const LOCKED: &str = "!";

/// The users and roles of the store.
#[derive(Clone, Default, Debug)]
pub struct Users {
    /// Whether authentication is enabled.
    pub is_enabled: bool,
    /// Rises with every change of users and roles. It may stay the same when `is_enabled` is set.
    pub revision: u64,
    /// The users, by name.
    pub users: BTreeMap<String, User>,
    /// The roles, by name.
    pub roles: BTreeMap<String, Role>,
    /// Follows from the two above, for each list of roles that a user has.
    rights: BTreeMap<Vec<String>, Arc<UserRights>>,
}

/// The records that a change has written or removed.
#[derive(Default, Debug)]
pub struct Changed {
    pub(crate) users: Vec<String>,
    pub(crate) role: Option<String>,
}

impl Changed {
    const fn of_role(role: String) -> Self {
        Self { users: Vec::new(), role: Some(role) }
    }
}

impl Users {
    /// The account of a user with its present password.
    pub fn account(&self, name: &str) -> Option<Account> {
        let user = self.users.get(name)?;
        Some(Account { user: user.name.clone(), generation: user.generation })
    }

    /// The rights of an account; `None` while authentication is disabled.
    pub fn rights(&self, account: Option<&Account>) -> Result<Option<Arc<UserRights>>, Error> {
        if !self.is_enabled {
            return Ok(None);
        }
        let account = account.ok_or(Error::USER_EMPTY)?;
        let user = self.users.get(&account.user);
        let current = user.filter(|user| user.generation == account.generation);
        let rights = current.and_then(|user| self.rights.get(&user.roles));
        rights.cloned().map(Some).ok_or(Error::INVALID_TOKEN)
    }

    /// Computes the rights that are missing, and drops those that no user has.
    pub(crate) fn compute_rights(&mut self) {
        let mut before = std::mem::take(&mut self.rights);
        for user in self.users.values() {
            if !self.rights.contains_key(&user.roles) {
                let rights = before.remove(&user.roles).unwrap_or_else(|| self.rights_of(user));
                self.rights.insert(user.roles.clone(), rights);
            }
        }
    }

    /// Whether etcd raises its revision for a change. A token that another issuer signs before authentication is
    /// enabled must be valid afterwards.
    pub(crate) fn counts_in_etcd(&self, change: &Change) -> bool {
        if let Change::SetEnabled(enables) = change {
            self.is_enabled && !*enables
        } else if let Change::GrantRole(grant) = change {
            self.users.get(&grant.user).is_none_or(|user| !user.roles.contains(&grant.role))
        } else {
            true
        }
    }

    /// Makes a change by the command at index `at`. After an error nothing has changed.
    pub fn change(&mut self, change: Change, at: LogIndex) -> Result<Changed, Error> {
        let user = |name| Changed { users: vec![name], role: None };
        let changed = match change {
            Change::SetEnabled(is_enabled) => self.set_enabled(is_enabled)?,
            Change::AddUser(add) => user(self.add_user(add.name, add.hashed_password, at)?),
            Change::DeleteUser(delete) => {
                self.protect_root(&delete.name, ROOT)?;
                user(self.users.remove(&delete.name).ok_or(Error::USER_NOT_FOUND)?.name)
            }
            Change::ChangePassword(change) => {
                let found = self.user(&change.name)?;
                (found.password_hash, found.generation) = (change.hashed_password, at.get());
                user(change.name)
            }
            Change::GrantRole(grant) => user(self.grant_role(grant.user, grant.role)?),
            Change::RevokeRole(revoke) => {
                self.protect_root(&revoke.name, &revoke.role)?;
                let roles = &mut self.user(&revoke.name)?.roles;
                let place = roles.binary_search(&revoke.role);
                roles.remove(place.map_err(|_| Error::ROLE_NOT_GRANTED)?);
                user(revoke.name)
            }
            Change::AddRole(add) => self.add_role(add.name)?,
            Change::DeleteRole(delete) => self.delete_role(delete.role)?,
            Change::GrantPermission(grant) => {
                self.grant_permission(grant.name, grant.perm.ok_or(Error::PERMISSION_NOT_GIVEN)?)?
            }
            Change::RevokePermission(revoke) => {
                let permissions = &mut self.role(&revoke.role)?.permissions;
                let is_it =
                    |it: &Permission| it.key == revoke.key && it.range_end == revoke.range_end;
                let place = permissions.iter().position(is_it);
                permissions.remove(place.ok_or(Error::PERMISSION_NOT_GRANTED)?);
                Changed::of_role(revoke.role)
            }
        };
        self.revision += 1;
        if let Some(role) = &changed.role {
            self.rights.retain(|roles, _| !roles.contains(role));
        }
        self.compute_rights();
        Ok(changed)
    }

    fn set_enabled(&mut self, is_enabled: bool) -> Result<Changed, Error> {
        if is_enabled && !is_root(self.users.get(ROOT).ok_or(Error::ROOT_USER_MISSING)?) {
            return Err(Error::ROOT_ROLE_MISSING);
        }
        self.is_enabled = is_enabled;
        Ok(Changed::default())
    }

    fn add_user(&mut self, name: String, hash: String, at: LogIndex) -> Result<String, Error> {
        if name.is_empty() {
            return Err(Error::USER_EMPTY);
        }
        if self.users.contains_key(&name) {
            return Err(Error::USER_EXISTS);
        }
        let user =
            User { name: name.clone(), password_hash: hash, roles: vec![], generation: at.get() };
        self.users.insert(name.clone(), user);
        Ok(name)
    }

    fn grant_role(&mut self, name: String, role: String) -> Result<String, Error> {
        let exists = role == ROOT || self.roles.contains_key(&role);
        let roles = &mut self.user(&name)?.roles;
        if !exists {
            return Err(Error::ROLE_NOT_FOUND);
        }
        if let Err(place) = roles.binary_search(&role) {
            roles.insert(place, role);
        }
        Ok(name)
    }

    fn add_role(&mut self, name: String) -> Result<Changed, Error> {
        if name.is_empty() {
            return Err(Error::ROLE_EMPTY);
        }
        if self.roles.contains_key(&name) {
            return Err(Error::ROLE_EXISTS);
        }
        self.roles.insert(name.clone(), Role { name: name.clone(), permissions: Vec::new() });
        Ok(Changed::of_role(name))
    }

    fn delete_role(&mut self, name: String) -> Result<Changed, Error> {
        self.protect_root(ROOT, &name)?;
        self.roles.remove(&name).ok_or(Error::ROLE_NOT_FOUND)?;
        let changed = self.holders(name.clone());
        self.users.values_mut().for_each(|user| user.roles.retain(|role| *role != name));
        Ok(changed)
    }

    fn grant_permission(&mut self, name: String, granted: Permission) -> Result<Changed, Error> {
        if granted.key.is_empty()
            || Interval::of(&key_range(&granted.key, &granted.range_end)).is_empty()
        {
            return Err(Error::INVALID_AUTH_MANAGEMENT);
        }
        let permissions = &mut self.role(&name)?.permissions;
        let keys = (&granted.key, &granted.range_end);
        match permissions.binary_search_by(|it| (&it.key, &it.range_end).cmp(&keys)) {
            Ok(place) => permissions[place] = granted,
            Err(place) => permissions.insert(place, granted),
        }
        Ok(Changed::of_role(name))
    }

    /// Nobody could administer the cluster without the role of this user.
    fn protect_root(&self, user: &str, role: &str) -> Result<(), Error> {
        let is_needed = self.is_enabled && user == ROOT && role == ROOT;
        if is_needed { Err(Error::INVALID_AUTH_MANAGEMENT) } else { Ok(()) }
    }

    /// A role and the users that have it.
    fn holders(&self, role: String) -> Changed {
        let holders = self.users.values().filter(|user| user.roles.contains(&role));
        Changed { users: holders.map(|user| user.name.clone()).collect(), role: Some(role) }
    }

    fn user(&mut self, name: &str) -> Result<&mut User, Error> {
        self.users.get_mut(name).ok_or(Error::USER_NOT_FOUND)
    }

    fn role(&mut self, name: &str) -> Result<&mut Role, Error> {
        self.roles.get_mut(name).ok_or(Error::ROLE_NOT_FOUND)
    }

    fn rights_of(&self, user: &User) -> Arc<UserRights> {
        let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
        Arc::new(UserRights::new(is_root(user), roles.flat_map(|role| &role.permissions)))
    }
}

fn is_root(user: &User) -> bool {
    user.roles.iter().any(|role| role == ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_types::etcd::{
        NameRequest, RoleGrantPermissionRequest, UserAddRequest, UserGrantRoleRequest,
    };

    /// Otherwise memory and the work of a grant grow with users times permissions.
    #[test]
    fn users_with_the_same_roles_share_their_rights() {
        let mut users = Users::default();
        let mut change = |change| users.change(change, LogIndex(1)).unwrap();
        change(Change::AddRole(NameRequest { name: "role".into() }));
        for name in ["a", "b"].map(str::to_owned) {
            change(Change::AddUser(UserAddRequest { name: name.clone(), ..Default::default() }));
            change(Change::GrantRole(UserGrantRoleRequest { user: name, role: "role".into() }));
        }
        let perm = Some(Permission { key: "k".into(), ..Default::default() });
        let grant = RoleGrantPermissionRequest { name: "role".into(), perm };
        assert_eq!(change(Change::GrantPermission(grant)).users, [""; 0]);
        users.is_enabled = true;
        let [a, b] =
            ["a", "b"].map(|it| users.rights(users.account(it).as_ref()).unwrap().unwrap());
        assert!(Arc::ptr_eq(&a, &b));
        assert!(a.has(&super::super::Right::Read(key_range(&"k".into(), &"".into()))));
    }
}
