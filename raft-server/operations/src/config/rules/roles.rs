//! The rules about the roles of clients.

use raft_server_protocol::roles::Role;

use super::findings::{Findings, Problem, Warning};
use crate::config::etcd::ClientIdentity;
use crate::config::role::{RoleSetting, Roles};

/// What clients may do. An empty list of roles is none.
pub(super) fn access(
    roles: Option<Roles>,
    identity: Option<ClientIdentity>,
    findings: &mut Findings,
) -> Vec<Role> {
    let Some(Roles(roles)) = roles.filter(|roles| !roles.0.is_empty()) else {
        return Vec::new();
    };
    if !roles.iter().any(|role| role.administer) {
        findings.warnings.push(Warning::NoAdministrator);
    }
    roles.into_iter().map(|role| checked(role, identity, findings)).collect()
}

fn checked(
    setting: RoleSetting,
    identity: Option<ClientIdentity>,
    findings: &mut Findings,
) -> Role {
    if setting.clients.is_empty() {
        findings.problems.push(Problem::NoClients);
    }
    // A common name may be any text.
    let is_any = identity == Some(ClientIdentity::CommonName);
    for name in setting.clients.iter().filter(|name| !is_any && !Role::is_client_name(name)) {
        findings.problems.push(Problem::ClientName(name.clone()));
    }
    if setting.read.is_empty()
        && setting.write.is_empty()
        && !(setting.administer || setting.query || setting.command)
    {
        findings.problems.push(Problem::NoRights(setting.clients.join(", ")));
    }
    let mut role = Role::default();
    role.clients = setting.clients;
    role.read = setting.read;
    role.write = setting.write;
    role.administer = setting.administer;
    (role.query, role.command) = (setting.query, setting.command);
    role
}
