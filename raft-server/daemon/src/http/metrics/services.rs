//! Metrics of the store, watches, leases and the port for clients of etcd.

use std::fmt;

use raft_server_node::metrics::Page;
use raft_server_service::service::ServicesStatus;

use super::calls::name_of;

/// Writes the metrics of the services.
pub(super) fn write(page: &mut Page<'_, '_>, status: &ServicesStatus) -> fmt::Result {
    store(page, status)?;
    for (name, help, value) in [
        (
            "etcd_debugging_mvcc_watcher_total",
            "Open watches, including those of locks and elections",
            status.watches,
        ),
        (
            "etcd_debugging_mvcc_slow_watcher_total",
            "Watches that read the history, because they began in the past or their client is slow",
            status.slow_watches,
        ),
        ("etcd_debugging_mvcc_watch_stream_total", "Open streams of watches", status.watch_streams),
        ("raft_leases", "Leases in the store", status.leases),
        (
            "raft_corrupt_alarms",
            "Alarms that the corruption check has raised, for any member",
            status.differing_members.len() as u64,
        ),
        (
            "raft_state_differs",
            "1 while the corruption check has named this member, or has found no majority",
            status.state_differs.into(),
        ),
        (
            "raft_divergent_peers",
            "Peers whose store differs from that of this node in the last corruption check. A follower knows only of its leader",
            status.divergent_peers,
        ),
    ] {
        page.gauge(name, help, value)?;
    }
    page.counter("etcd_debugging_mvcc_events", "Events sent to watches", status.events_sent)?;
    page.counter(
        "etcd_debugging_server_lease_expired",
        "Leases that this node has ended as the leader, because their time was over",
        status.leases_expired,
    )?;
    page.counter(
        "raft_client_reads",
        "Reads of clients that have a result, at both ports",
        status.reads,
    )?;
    page.counter(
        "raft_slow_requests",
        "Reads and writes at both ports that have taken slow_request_time or longer",
        status.slow_requests,
    )?;
    page.counters(
        "raft_etcd_requests",
        "Requests to the port for clients of etcd, by their code in gRPC. A stream counts once, when it opens",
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
            "Estimated size of the store without the compacted versions that are still on disk",
            store.used_bytes,
        ),
        (
            "etcd_server_quota_backend_bytes",
            "quota_bytes; without one, the size of the store plus the free space above the reserve",
            status.store_bytes_max,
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
