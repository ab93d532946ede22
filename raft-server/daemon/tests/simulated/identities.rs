//! The callers of etcd's API, and the changes that give them rights.

use raft_server_fixtures::tls::CLUSTER;
use raft_server_service::service::Caller;
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd::{
    NameRequest, Permission, RoleGrantPermissionRequest, UserAddOptions, UserAddRequest,
    UserGrantRoleRequest,
};
use raft_server_store::etcd_types::store::auth_change::Change;
use raft_transport_quic::tls::PeerIdentity;

use super::nodes::client_ip;

/// A user and its role. It is the name in the certificate of the native clients.
pub(super) const TESTER: &str = "admin";

/// A caller without a certificate.
pub(super) fn caller() -> Caller {
    Caller::new(Access::default().grants_without_certificate(), client_ip(1), true)
}

/// The name in a certificate is that of a user. It may administer until authentication is enabled.
pub(super) fn user(name: &str) -> Caller {
    let client = PeerIdentity::Client { cluster: CLUSTER, name: name.into() };
    Caller::new(Access::without_roles(name).grants(&client), client_ip(1), true)
}

/// Adds `root` and [`TESTER`], each with a role of its name, and enables authentication.
pub(super) fn enabling_rights(of_tester: impl IntoIterator<Item = Permission>) -> Vec<Change> {
    let mut changes = Vec::new();
    for name in ["root", TESTER] {
        let options = Some(UserAddOptions { no_password: true });
        let add = UserAddRequest { name: name.into(), options, ..Default::default() };
        changes.extend([Change::AddUser(add), add_role(name), grant_role(name, name)]);
    }
    changes.extend(of_tester.into_iter().map(|permission| grant_permission(TESTER, permission)));
    changes.push(Change::SetEnabled(true));
    changes
}

pub(super) fn add_role(name: &str) -> Change {
    Change::AddRole(NameRequest { name: name.into() })
}

pub(super) fn grant_role(user: &str, role: &str) -> Change {
    Change::GrantRole(UserGrantRoleRequest { user: user.into(), role: role.into() })
}

pub(super) fn grant_permission(role: &str, permission: Permission) -> Change {
    let request = RoleGrantPermissionRequest { name: role.into(), perm: Some(permission) };
    Change::GrantPermission(request)
}
