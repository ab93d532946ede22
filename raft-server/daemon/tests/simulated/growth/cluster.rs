//! The services Cluster and Maintenance, and compactions.

use std::time::Duration;

use futures_util::TryStreamExt;
use raft_server_store::etcd_types::etcd::alarm_request::AlarmAction;
use raft_server_store::etcd_types::etcd::{
    AlarmRequest, AlarmType, CompactionRequest, Empty, HashKvRequest, MemberAddRequest,
    MemberListRequest, MemberRequest, MemberUpdateRequest, MoveLeaderRequest,
};
use tokio::time::timeout;

use super::keys::put;
use super::meter::Growth::{Constant, Linear, Scan};
use super::world::World;
use crate::simulated::virtual_time::pass;

pub(super) async fn cases(world: &World<'_>) {
    world.repeat(Constant, "no request", async |_| pass(Duration::from_secs(1)).await).await;
    maintenance(world).await;
    members(world).await;
}

async fn maintenance(world: &World<'_>) {
    let World { services, administrator: caller, .. } = world;
    let status = async |_| _ = services.status(caller, Empty {}).await.unwrap();
    world.repeat(Constant, "Maintenance/Status", status).await;
    let alarm = async |_| {
        for action in [AlarmAction::Activate, AlarmAction::Get, AlarmAction::Deactivate] {
            let (action, alarm) = (action.into(), AlarmType::Nospace.into());
            services.alarm(caller, AlarmRequest { action, alarm, member_id: 1 }).await.unwrap();
        }
    };
    world.repeat(Constant, "Maintenance/Alarm: raised, listed and cleared", alarm).await;

    let revision = world.put(put("other/key")).await - 1;
    let hash = async |_| _ = services.hash_store(caller, Empty {}).await.unwrap();
    world.repeat(Scan, "Maintenance/Hash", hash).await;
    let hash = async { _ = services.hash_kv(caller, HashKvRequest { revision }).await.unwrap() };
    world.once(Scan, "Maintenance/HashKV: a past revision", hash).await;
    let save = async {
        let parts = services.snapshot(caller, Empty {}).await.unwrap();
        parts.try_for_each(async |_| Ok(())).await.unwrap();
    };
    world.once(Linear, "Maintenance/Snapshot", save).await;
    // A thread of the store removes the versions later.
    let compact = async |round: i64| {
        let request = CompactionRequest { revision: revision * (round + 2) / 4, physical: false };
        services.compact(caller, request).await.unwrap();
    };
    world.repeat(Constant, "KV/Compact: a quarter of the history", compact).await;
    // That thread does not run in virtual time.
    let defragment = async |_| {
        let call = timeout(Duration::from_millis(50), services.defragment(caller, Empty {}));
        call.await.ok().transpose().unwrap();
    };
    world.repeat(Constant, "Maintenance/Defragment: until it waits", defragment).await;
}

async fn members(world: &World<'_>) {
    let World { services, administrator: caller, .. } = world;
    let request = MemberListRequest { linearizable: true };
    let list = async |_| _ = services.member_list(caller, request).await.unwrap();
    world.repeat(Constant, "Cluster/MemberList", list).await;
    let change = async |round| {
        let urls = |port| vec![format!("https://10.0.0.{}:{port}", 4 + round)];
        let add = MemberAddRequest { peer_ur_ls: urls(7_001), is_learner: true };
        let id = services.member_add(caller, add).await.unwrap().member.unwrap().id;
        let update = MemberUpdateRequest { id, peer_ur_ls: urls(7_003) };
        services.member_update(caller, update).await.unwrap();
        // The learner does not run.
        services.member_promote(caller, MemberRequest { id }).await.unwrap_err();
        services.member_remove(caller, MemberRequest { id }).await.unwrap();
    };
    let name = "Cluster/MemberAdd Cluster/MemberUpdate Cluster/MemberPromote Cluster/MemberRemove";
    world.repeat(Constant, name, change).await;
    let transfer = async |_| {
        let services = world.cluster.at_leader().await;
        let request = MoveLeaderRequest { target_id: world.cluster.follower().get() };
        services.move_leader(caller, request).await.unwrap();
    };
    // The new leader starts the time of each lease.
    world.repeat(Linear, "Maintenance/MoveLeader", transfer).await;
}
