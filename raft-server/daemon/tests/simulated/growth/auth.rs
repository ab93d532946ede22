//! The service Auth, and requests of a user with many roles and permissions.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::try_join_all;
use raft_server_service::service::Caller;
use raft_server_store::access::ROOT;
use raft_server_store::etcd_types::etcd::permission::Type;
use raft_server_store::etcd_types::etcd::{
    AuthenticateRequest, DeleteRangeRequest, Empty, NameRequest, Permission, RangeRequest,
    RoleRequest, RoleRevokePermissionRequest, UserAddRequest, UserChangePasswordRequest,
    UserRevokeRoleRequest,
};
use raft_server_store::etcd_types::store::auth_change::Change;

use super::elections::QUEUE;
use super::keys::{prefix, put};
use super::meter::Growth::{Constant, Linear, Product};
use super::watches::{Stream, key};
use super::world::World;
use crate::simulated::identities::{add_role, grant_permission, grant_role};
use crate::simulated::virtual_time::pass;

/// A password, and its hash with a low cost.
const PASSWORD: (&str, &str) =
    ("password", "$2a$04$......................LAtw7/ohmmBAhnXqmkuIz83Rl5Qdjhm");

pub(super) async fn cases(world: &World<'_>) {
    let World { services, administrator, scale, .. } = world;
    // The candidates have no user. They would withdraw in whichever case meets the next check of their rights.
    let RangeRequest { key: first, range_end, .. } = prefix(QUEUE);
    let candidates = DeleteRangeRequest { key: first, range_end, ..Default::default() };
    services.delete_range(administrator, candidates).await.unwrap();
    pass(Duration::from_secs(2)).await;
    add_users(world).await;
    let enable = services.change_auth(administrator, Change::SetEnabled(true));
    world.once(Linear, "Auth/AuthEnable", async { _ = enable.await.unwrap() }).await;
    world.repeat(Constant, "Auth/Authenticate", async |_| _ = log_in(world, "all").await).await;
    let (root, user) = (log_in(world, ROOT).await, log_in(world, "all").await);

    let write = async |_| _ = services.put(&user, put("other/team0")).await.unwrap();
    world.repeat(Constant, "KV/Put: by a user with many roles", write).await;
    let read = async |_| _ = services.range(&user, prefix("other/team0")).await.unwrap();
    world.repeat(Constant, "KV/Range: by a user with many roles", read).await;
    reads(world, &root).await;

    // After each change the stream checks the rights of all its watches.
    let stream = Stream::open(services, &user);
    stream.create((0..20 * scale).map(|it| key(&format!("other/team{it}")))).await;
    tokio::select! {
        () = changes(world, &root) => {}
        () = stream.receive(1) => unreachable!("no key is written"),
    }
}

/// The users `member*` have the role `team`, and each `owner*` has `shared` and a role of its own. The user `all` has
/// `team` and the roles of all owners.
async fn add_users(world: &World<'_>) {
    let mut steps = [
        vec![add_user(ROOT), add_user("all"), add_role("team"), add_role("shared")],
        vec![grant_role(ROOT, ROOT), grant_role("all", "team")],
    ];
    for number in 0..20 * world.scale {
        steps[1].extend(["team", "shared"].map(|it| permit(it, &format!("other/{it}{number}"))));
    }
    for number in 0..10 * world.scale {
        let (member, owner) = (&format!("member{number}"), &format!("owner{number}"));
        steps[0].extend([add_user(member), add_user(owner), add_role(owner)]);
        steps[1].extend([grant_role(member, "team"), grant_role("all", owner)]);
        steps[1].extend([grant_role(owner, owner), grant_role(owner, "shared")]);
    }
    for changes in steps {
        let change = |change| world.services.change_auth(&world.administrator, change);
        try_join_all(changes.into_iter().map(change)).await.unwrap();
    }
}

async fn reads(world: &World<'_>, root: &Caller) {
    let services = &world.services;
    let status = async |_| _ = services.auth_status(root, Empty {}).await.unwrap();
    world.repeat(Constant, "Auth/AuthStatus", status).await;
    let user = async |_| _ = services.user_get(root, named("all")).await.unwrap();
    world.repeat(Linear, "Auth/UserGet: with many roles", user).await;
    let team = || RoleRequest { role: "team".into() };
    let role = async |_| _ = services.role_get(root, team()).await.unwrap();
    world.repeat(Linear, "Auth/RoleGet: with many permissions", role).await;
    let users = async |_| _ = services.user_list(root, Empty {}).await.unwrap();
    world.repeat(Linear, "Auth/UserList", users).await;
    let roles = async |_| _ = services.role_list(root, Empty {}).await.unwrap();
    world.repeat(Linear, "Auth/RoleList", roles).await;
}

/// No change is constant: each one passes all users, to find the lists of roles that are in use.
async fn changes(world: &World<'_>, root: &Caller) {
    let (name, hashed_password) = ("new".into(), BASE64_STANDARD.encode(PASSWORD.1));
    let password = UserChangePasswordRequest { name, hashed_password, ..Default::default() };
    let revoke_role = UserRevokeRoleRequest { name: "all".into(), role: "new".into() };
    let (role, key) = ("team".into(), "other/new".into());
    let revoke =
        RoleRevokePermissionRequest { role, key, range_end: prefix("other/new").range_end };
    let delete_role = RoleRequest { role: "shared".into() };
    let table = [
        (Linear, "Auth/UserAdd", add_user("new")),
        (Linear, "Auth/UserChangePassword", Change::ChangePassword(password)),
        (Linear, "Auth/UserDelete", Change::DeleteUser(named("new"))),
        (Linear, "Auth/RoleAdd", add_role("new")),
        (Linear, "Auth/UserGrantRole: to a user with many roles", grant_role("all", "new")),
        (Linear, "Auth/UserRevokeRole: from that user", Change::RevokeRole(revoke_role)),
        (Linear, "Auth/RoleGrantPermission: for many equal users", permit("team", "other/new")),
        (Linear, "Auth/RoleRevokePermission: for those users", Change::RevokePermission(revoke)),
        // Each list of roles has its own copy of their permissions, and all copies are computed again.
        (Product, "Auth/RoleGrantPermission: for many different users", permit("shared", "k")),
        (Linear, "Auth/RoleDelete: for those users", Change::DeleteRole(delete_role)),
        (Linear, "Auth/AuthDisable", Change::SetEnabled(false)),
    ];
    for (growth, name, change) in table {
        let change = async { _ = world.services.change_auth(root, change).await.expect(name) };
        world.once(growth, name, change).await;
    }
}

async fn log_in(world: &World<'_>, name: &str) -> Caller {
    let request = AuthenticateRequest { name: name.into(), password: PASSWORD.0.into() };
    let response = world.services.authenticate(&world.administrator, request).await.unwrap();
    world.administrator.with_token(response.token.as_bytes())
}

fn named(name: &str) -> NameRequest {
    NameRequest { name: name.into() }
}

fn add_user(name: &str) -> Change {
    let hashed_password = BASE64_STANDARD.encode(PASSWORD.1);
    Change::AddUser(UserAddRequest { name: name.into(), hashed_password, ..Default::default() })
}

fn permit(role: &str, keys: &str) -> Change {
    let (range, perm_type) = (prefix(keys), Type::Readwrite.into());
    grant_permission(role, Permission { perm_type, key: range.key, range_end: range.range_end })
}
