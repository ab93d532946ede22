//! The service KV, except for compactions.

use raft_server_fixtures::etcd_requests::ops;
use raft_server_protocol::commands::KeyRange;
use raft_server_store::etcd_types::etcd::compare::{CompareResult, Operand};
use raft_server_store::etcd_types::etcd::range_request::{SortOrder, SortTarget};
use raft_server_store::etcd_types::etcd::request_op::Request;
use raft_server_store::etcd_types::etcd::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
};

use super::meter::Growth::{Constant, Linear, Product, Scan};
use super::watches::overlapping;
use super::world::{BUSY_KEY, LARGE_LEASE, World};

pub(super) async fn cases(world: &World<'_>) {
    ranges(world).await;
    writes(world).await;
    transactions(world).await;
}

async fn ranges(world: &World<'_>) {
    let all = 300 * world.scale;
    // The keys were written once more after this revision, and the busy key later still.
    let past = 1 + 3 * i64::try_from(world.scale).unwrap();
    let one = |key: &'static str| RangeRequest { key: key.into(), ..Default::default() };
    let sorted = |target: SortTarget, limit| {
        let (sort_order, sort_target) = (SortOrder::Descend.into(), target.into());
        RangeRequest { sort_order, sort_target, limit, ..prefix("k") }
    };
    let oldest = RangeRequest { revision: 2 * past, ..one(BUSY_KEY) };
    let filtered = RangeRequest { max_create_revision: 2, ..prefix("k") };
    let table = [
        (Constant, "KV/Range: one key", one("k0/0"), 1),
        (Constant, "KV/Range: the oldest version of a key", oldest, 1),
        (Constant, "KV/Range: some keys", prefix("k1/"), 100),
        // Both send the same parts, in other messages.
        (Linear, "KV/Range KV/RangeStream: all keys", prefix("k"), all),
        (Linear, "KV/Range: a past revision", RangeRequest { revision: past, ..prefix("k") }, all),
        (Linear, "KV/Range: sorted", sorted(SortTarget::Value, 0), all),
        // It copies each key that it reads.
        (Linear, "KV/Range: a sorted page", sorted(SortTarget::Mod, 5), 5),
        // Each of these reports the number of all keys in its range.
        (Scan, "KV/Range: a count", count("k"), 0),
        (Scan, "KV/Range: a page", RangeRequest { limit: 5, ..prefix("k") }, 5),
        (Scan, "KV/Range: filtered", filtered, 100),
    ];
    for (growth, name, request, keys) in table {
        let read = async |_| assert_eq!(world.range(request.clone()).await, keys, "{name}");
        world.repeat(growth, name, read).await;
    }
}

async fn writes(world: &World<'_>) {
    let World { services, caller, scale, .. } = world;
    let leased = PutRequest { lease: LARGE_LEASE, ..put("other/leased") };
    let table = [
        (Constant, "KV/Put: with prev_kv", PutRequest { prev_kv: true, ..put("other/key") }),
        (Constant, "KV/Put: with a lease that has many keys", leased),
        // The event is queued for each of them.
        (Linear, "KV/Put: a key that the slow clients watch", put(BUSY_KEY)),
    ];
    for (growth, name, request) in table {
        world.repeat(growth, name, async |_| _ = world.put(request.clone()).await).await;
    }

    world.write("other/deleted", 3 * scale, 0).await;
    let delete = async |request, keys| {
        assert_eq!(services.delete_range(caller, request).await.unwrap().prev_kvs.len(), keys);
    };
    let some = async |round| delete(deletion(&format!("other/deleted0/{}", round + 1)), 11).await;
    world.repeat(Constant, "KV/DeleteRange: some keys", some).await;
    let _unread = world.watch(overlapping("other/deleted", 100 * scale)).await;
    let all = delete(deletion("other/deleted"), 300 * scale - 33);
    world.once(Linear, "KV/DeleteRange: many keys with many watches", all).await;
}

async fn transactions(world: &World<'_>) {
    let scale = world.scale;
    let txn = |compare, success| TxnRequest { compare, success, failure: Vec::new() };
    let write = || ops([Request::RequestPut(put("other/key"))]);
    // Each has 11 keys.
    let parts = || (0..scale).flat_map(|first| (1..10).map(move |it| format!("k{first}/{it}")));
    let compares = || parts().map(|it| exists(&it)).collect();
    let reads = || ops(parts().map(|it| Request::RequestRange(prefix(&it))));
    let nested = |part: String| {
        let write = Request::RequestPut(put(&format!("other/written/{part}")));
        let delete = Request::RequestDeleteRange(deletion(&format!("other/absent/{part}")));
        Request::RequestTxn(txn(vec![exists(&part)], ops([write, delete])))
    };
    let table = [
        (Constant, "KV/Txn: a conditional put", txn(vec![exists("k0/99")], write())),
        (Scan, "KV/Txn: a comparison of all keys", txn(vec![exists("k")], write())),
        (Linear, "KV/Txn: comparisons and ranges", txn(compares(), reads())),
        (Linear, "KV/Txn: the same with a put", txn(compares(), [write(), reads()].concat())),
        (Linear, "KV/Txn: nested puts and deletions", txn(Vec::new(), ops(parts().map(nested)))),
        // Each operation reads its own range. `Rules::visited_keys_max` bounds the total.
        (Product, "KV/Txn: comparisons of all keys", txn(vec![exists("k"); scale], Vec::new())),
    ];
    for (growth, name, request) in table {
        world.repeat(growth, name, async |_| world.txn(request.clone()).await).await;
    }
}

pub(super) fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: "value".into(), ..Default::default() }
}

pub(super) fn prefix(prefix: &str) -> RangeRequest {
    let range_end = KeyRange::Prefix(prefix.to_owned().into()).end().unwrap();
    RangeRequest { key: prefix.to_owned().into(), range_end, ..Default::default() }
}

fn count(keys: &str) -> RangeRequest {
    RangeRequest { count_only: true, ..prefix(keys) }
}

fn deletion(keys: &str) -> DeleteRangeRequest {
    let RangeRequest { key, range_end, .. } = prefix(keys);
    DeleteRangeRequest { key, range_end, prev_kv: true }
}

/// It holds for every key with a prefix, so all of them are read.
fn exists(keys: &str) -> Compare {
    let RangeRequest { key, range_end, .. } = prefix(keys);
    let (result, operand) = (CompareResult::Greater.into(), Some(Operand::Version(0)));
    Compare { key, range_end, result, operand, ..Default::default() }
}
