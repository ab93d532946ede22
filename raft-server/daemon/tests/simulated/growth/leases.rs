//! The service Lease, and the expiry of leases.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use raft_server_store::etcd_types::etcd::{
    Empty, LeaseRequest, LeaseTimeToLiveRequest, PutRequest,
};
use tokio::time::{Instant, sleep_until};

use super::keys::put;
use super::meter::Growth::{self, Constant, Linear, Product};
use super::watches::{overlapping, prefix};
use super::world::{LARGE_LEASE, World};

pub(super) async fn cases(world: &World<'_>) {
    let World { services, caller, scale, .. } = world;
    let grant = async |round| world.grant(1_000 + round.., 1, 3_600).await;
    world.repeat(Constant, "Lease/LeaseGrant: one more", grant).await;

    let renew = async |leases| {
        let requests = stream::iter((LARGE_LEASE..).take(leases).map(|id| Ok(LeaseRequest { id })));
        let renewed = services.lease_keep_alive(caller.clone(), requests).take(leases);
        assert!(renewed.all(async |it| it.unwrap().ttl > 0).await);
    };
    world.repeat(Constant, "Lease/LeaseKeepAlive: with many keys", async |_| renew(1).await).await;
    world.repeat(Linear, "Lease/LeaseKeepAlive: all", async |_| renew(50 * scale).await).await;

    for (growth, name, keys) in [
        (Constant, "Lease/LeaseTimeToLive: without the keys", false),
        (Linear, "Lease/LeaseTimeToLive: with the keys", true),
    ] {
        let request = LeaseTimeToLiveRequest { id: LARGE_LEASE, keys };
        let ask = async |_| {
            let listed = services.lease_time_to_live(caller, request).await.unwrap().keys;
            assert_eq!(listed.len() >= 300 * scale, keys);
        };
        world.repeat(growth, name, ask).await;
    }
    let list = async |_| _ = services.lease_leases(caller, Empty {}).await.unwrap();
    world.repeat(Linear, "Lease/LeaseLeases: all", list).await;

    let revoke = async |id| _ = services.lease_revoke(caller, LeaseRequest { id }).await.unwrap();
    let empty = async |round| revoke(1_000 + round).await;
    world.repeat(Constant, "Lease/LeaseRevoke: without keys", empty).await;
    world.grant(2_000.., 1, 3_600).await;
    world.write("other/revoked", 3 * scale, 2_000).await;
    let _unread = world.watch(overlapping("other/revoked", 100 * scale)).await;
    world.once(Linear, "Lease/LeaseRevoke: many keys with many watches", revoke(2_000)).await;

    expiry(world, Linear, "expiry: many leases and keys", 1).await;
    // Each lease ends in a revision of its own, which is queued for each watch of a client that does not read.
    // `ServiceLimits::event_bytes_max` bounds the total.
    expiry(world, Product, "expiry: many leases with many watches", 30 * scale).await;
}

async fn expiry(world: &World<'_>, growth: Growth, name: &'static str, watches: usize) {
    let (leases, granted) = (30 * world.scale, Instant::now());
    world.grant(3_000.., leases, 3).await;
    world.write("other/expiring", 3 * world.scale, 3_000).await;
    let attach = |lease| world.put(PutRequest { lease, ..put(&format!("other/expiring{lease}")) });
    join_all((3_000..).take(leases).map(attach)).await;
    let _unread = world.watch(overlapping("other/expiring", watches)).await;
    let stream = world.watch([prefix("other/expiring")]).await;
    // The heartbeats until then would hide a part of the growth.
    sleep_until(granted + Duration::from_millis(2_700)).await;
    let expired = stream.receive(leases + 300 * world.scale);
    world.once(growth, name, expired).await;
}
