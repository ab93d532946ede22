//! Metrics of the store, watches, leases and the port for clients of etcd.

use std::fmt;

use raft_server_node::metrics::Page;
use raft_server_service::service::ServicesStatus;

use super::calls::name_of;

/// Writes the metrics of the services.
pub(super) fn write(page: &mut Page<'_, '_>, status: &ServicesStatus) -> fmt::Result {
    store(page, status)?;
    operations(page, status)?;
    outcomes(page, status)?;
    for (name, help, value) in [
        (
            "etcd_debugging_mvcc_watcher_total",
            "Open watches, including the watches that locks and elections use",
            status.watches,
        ),
        (
            "etcd_debugging_mvcc_slow_watcher_total",
            "Watches that are catching up from the store, because they started at a past revision or their client is slow",
            status.slow_watches,
        ),
        ("etcd_debugging_mvcc_watch_stream_total", "Open watch streams", status.watch_streams),
        ("raft_leases", "Leases in the store", status.leases),
        (
            "raft_corrupt_alarms",
            "Alarms that the corruption check has raised, for any member",
            status.differing_members.len() as u64,
        ),
        (
            "raft_state_differs",
            "1 if the corruption check found that this member differs, or that no majority agrees",
            status.state_differs.into(),
        ),
        (
            "raft_divergent_peers",
            "Peers whose store differed from this node's store in the last corruption check. A follower compares only with the leader",
            status.divergent_peers,
        ),
    ] {
        page.gauge(name, help, value)?;
    }
    page.counter("etcd_debugging_mvcc_events", "Events sent to watches", status.events_sent)?;
    page.counter(
        "etcd_debugging_server_lease_expired",
        "Leases that this node expired while it was the leader",
        status.leases_expired,
    )?;
    page.counter(
        "raft_client_reads",
        "Successful client reads, on the native port and the etcd port",
        status.reads,
    )?;
    page.counter(
        "raft_slow_requests",
        "Reads and writes that took at least slow_request_time, on the native port and the etcd port",
        status.slow_requests,
    )?;
    page.counters(
        "raft_etcd_requests",
        "Requests on the etcd port, by gRPC status code. A stream counts once, when it opens",
        "grpc_code",
        status.requests.iter().map(|(code, count)| (name_of(*code), *count)),
    )
}

fn store(page: &mut Page<'_, '_>, status: &ServicesStatus) -> fmt::Result {
    let store = &status.store;
    for (name, help, value) in [
        (
            "etcd_mvcc_db_total_size_in_bytes",
            "Size of the key-value store: its table files and write buffers",
            store.size_bytes,
        ),
        (
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Estimated size of the store, excluding compacted versions that are still on disk",
            store.used_bytes,
        ),
        (
            "etcd_server_quota_backend_bytes",
            "The setting quota_bytes. Without a quota, the store's size plus the free disk space above the reserve",
            status.store_bytes_max,
        ),
        (
            "etcd_disk_defrag_inflight",
            "1 if the store is freeing the space of all compacted versions",
            status.is_sweeping_fully.into(),
        ),
        ("etcd_debugging_mvcc_keys_total", "Keys in the store", store.keys),
        ("etcd_debugging_mvcc_current_revision", "The newest revision", store.revision.get()),
        (
            "etcd_debugging_mvcc_compact_revision",
            "The oldest revision that can be read",
            store.compact_revision.get(),
        ),
    ] {
        page.gauge(name, help, value)?;
    }
    Ok(())
}

fn operations(page: &mut Page<'_, '_>, status: &ServicesStatus) -> fmt::Result {
    let applied = &status.store.operations;
    for (name, help, value) in [
        ("etcd_mvcc_put", "Puts that this node applied, also within transactions", applied.puts),
        (
            "etcd_mvcc_delete",
            "Deletions that this node applied, also within transactions. A range counts once, and so does each key of a lease that ends",
            applied.deletes,
        ),
        (
            "etcd_mvcc_range",
            "Ranges that this node served, or applied within transactions. A read-only transaction counts as one range",
            status.reads + applied.ranges,
        ),
        ("etcd_mvcc_txn", "Transactions that this node applied from the log", applied.txns),
    ] {
        page.counter(name, help, value)?;
    }
    Ok(())
}

/// How barriers, logins, promotions and health checks have ended.
fn outcomes(page: &mut Page<'_, '_>, status: &ServicesStatus) -> fmt::Result {
    page.counter(
        "etcd_server_slow_read_indexes",
        "ReadIndex rounds for clients of etcd that took 500 ms or longer, including the wait until the index was applied",
        status.slow_barriers,
    )?;
    page.counter(
        "etcd_server_read_indexes_failed",
        "ReadIndex rounds for clients of etcd that failed",
        status.failed_barriers,
    )?;
    page.counter(
        "raft_failed_logins",
        "Logins whose user or password was refused",
        status.failed_logins,
    )?;
    // These only rise, but etcd's names lack the suffix that a counter has in OpenMetrics.
    page.gauge(
        "etcd_server_learner_promote_successes",
        "Calls of MemberPromote at this node that succeeded since startup",
        status.promotions,
    )?;
    page.gauge(
        "etcd_server_learner_promote_failures",
        "Calls of MemberPromote at this node that were permitted but failed since startup",
        status.failed_promotions,
    )?;
    page.gauge(
        "etcd_server_health_success",
        "Requests for /health that succeeded since startup",
        status.health_successes,
    )?;
    page.gauge(
        "etcd_server_health_failures",
        "Requests for /health that failed since startup",
        status.health_failures,
    )
}
