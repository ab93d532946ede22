//! Metrics of watches, leases and the port for clients of etcd.

use std::fmt;

use raft_server_node::metrics::Page;
use raft_server_service::service::ServicesStatus;

use super::calls::name_of;

/// Writes the metrics of the services.
pub(super) fn write(page: &mut Page<'_, '_>, status: &ServicesStatus) -> fmt::Result {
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
