//! The metrics of a node and their values.

use std::fmt;

use raft_server_node::metrics::{Page, text_of};
use raft_server_node::{HistoryStatus, NodeStatus, ProblemKind};
use raft_server_port::ClientApiStatus;
use raft_server_protocol::space::SpaceReport;
use raft_transport_quic::{AcceptCounts, PeerCounts, PeerStatus};

use super::certificates::Expiries;
use super::member;
use super::process::Process;
use crate::http::round_trips::Samples;
use crate::http::watched::{Watched, unix_seconds};
use crate::overview::{WriteMetrics, without_end};

/// The page with the present values.
pub async fn page(watched: &Watched) -> Result<String, fmt::Error> {
    let mut status = watched.node.status().await;
    let (problems, peers) = (watched.node.problems_in(&status), watched.peers());
    status.counters.certificate_expiry = Some(unix_seconds(watched.about.first_expiry()));
    let scrape = Scrape {
        status,
        history: watched.node.history_now(),
        incarnation: watched.node.identity().incarnation.get(),
        is_damaged: problems.iter().any(|it| it.kind == ProblemKind::Damaged),
        round_trips: watched.round_trips.sample(&peers),
        peers,
        accepts: watched.accepts(),
        space: watched.space.report(),
        clients: watched.clients.status(),
        services: watched.services.metrics(),
        expiries: Expiries::of(&watched.about),
        process: Process::read(),
    };
    let (of_node, of_program) = (scrape.text()?, watched.services.program_metrics().await);
    Ok(format!("{}{of_program}# EOF\n", without_end(&of_node)))
}

impl Scrape {
    fn text(self) -> Result<String, fmt::Error> {
        text_of(move |page| self.write(page))
    }
}

/// The values of one scrape.
struct Scrape {
    status: NodeStatus,
    history: HistoryStatus,
    incarnation: u64,
    is_damaged: bool,
    peers: Vec<PeerStatus>,
    round_trips: Samples,
    accepts: AcceptCounts,
    space: SpaceReport,
    clients: ClientApiStatus,

    services: WriteMetrics,
    expiries: Expiries,
    process: Process,
}

impl Scrape {
    fn write(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        page.node(&self.status)?;
        page.transport(&self.status)?;
        page.repairs(&self.history)?;
        page.gauge(
            "raft_incarnation",
            "A number that changes whenever this node has lost its data",
            self.incarnation,
        )?;
        page.gauge(
            "raft_data_damaged",
            "1 if this node has found a part of its data damaged, and runs on",
            self.is_damaged.into(),
        )?;
        self.expiries.write(page)?;
        member::write(page, &self.status.raft, &self.peers)?;
        self.peer_snapshots(page)?;
        self.space(page)?;
        self.peers(page)?;
        page.labelled_histograms(
            "etcd_network_peer_round_trip_time_seconds",
            "Smoothed round-trip time to a connected peer, sampled at each scrape",
            self.round_trips.iter().map(|(peer, times)| ([("To", peer.to_string())], times)),
        )?;
        self.clients(page)?;
        (self.services)(page)?;
        self.process.write(page)
    }

    /// The data of snapshots. As with etcd, the label of a peer is `To` for what this node sends and `From` for
    /// what it receives.
    fn peer_snapshots(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        let sent = self.peers.iter().map(|peer| (peer.node, peer.counts.snapshot_bytes_sent));
        page.counters(
            "raft_peer_snapshot_sent_bytes",
            "Bytes of snapshots sent to a peer",
            "To",
            sent,
        )?;
        let received =
            self.peers.iter().map(|peer| (peer.node, peer.counts.snapshot_bytes_received));
        page.counters(
            "raft_peer_snapshot_received_bytes",
            "Bytes of snapshots received from a peer",
            "From",
            received,
        )
    }

    /// The free space of the disk.
    fn space(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        let SpaceReport { free_bytes, reserve_bytes, level: _, refused } = self.space;
        page.gauge(
            "raft_storage_free_bytes",
            "Free space on the data directory's disk",
            free_bytes,
        )?;
        page.gauge(
            "raft_storage_reserve_bytes",
            "Free space below which a leader refuses writes",
            reserve_bytes,
        )?;
        page.counter(
            "raft_storage_no_space_refusals",
            "Commands refused for lack of free space",
            refused,
        )
    }

    /// The connections to peers, and the port for them.
    fn peers(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        type Count = fn(&PeerCounts) -> u64;
        let sent: [(&str, &str, Count); 4] = [
            ("etcd_network_peer_sent_bytes", "Bytes sent to a peer", |c| c.bytes_sent),
            ("etcd_network_peer_sent_failures", "Messages to a peer that were dropped", |c| {
                c.dropped_unconnected + c.dropped_full + c.dropped_oversize
            }),
            ("raft_peer_connections", "Connections established with a peer", |c| c.connections),
            ("raft_peer_failed_dials", "Failed attempts to connect to a peer", |c| c.failed_dials),
        ];
        let received: [(&str, &str, Count); 4] = [
            ("etcd_network_peer_received_bytes", "Bytes received from a peer", |c| {
                c.bytes_received
            }),
            (
                "raft_peer_violations",
                "Connections closed because of a protocol violation by a peer",
                |c| c.violations,
            ),
            (
                "raft_peer_skipped_messages",
                "Messages from a peer that were skipped because their kind is unknown",
                |c| c.skipped_messages,
            ),
            (
                "raft_peer_skipped_streams",
                "Streams from a peer that were skipped because their kind is unknown",
                |c| c.skipped_streams,
            ),
        ];
        let labelled = [("To", sent), ("From", received)];
        for (label, counters) in labelled {
            for (name, help, count) in counters {
                let values = self.peers.iter().map(|peer| (peer.node, count(&peer.counts)));
                page.counters(name, help, label, values)?;
            }
        }
        let accepts = &self.accepts;
        for (name, help, value) in [
            (
                "raft_peer_port_handshakes",
                "Incoming handshakes on the peer port",
                accepts.handshakes,
            ),
            (
                "raft_peer_port_failed",
                "Incoming handshakes that failed or were refused",
                accepts.failed,
            ),
            (
                "raft_peer_port_refused_not_a_peer",
                "Connections refused because the connecting node is not a known peer",
                accepts.refused_not_a_peer,
            ),
            (
                "raft_peer_port_refused_limit",
                "Connections refused because too many handshakes were in progress",
                accepts.refused_limit,
            ),
            (
                "raft_peer_port_address_checks",
                "Connections that had to prove their source address before the handshake",
                accepts.address_checks,
            ),
        ] {
            page.counter(name, help, value)?;
        }
        let over_tcp = self.peers.iter().map(|peer| (peer.node, u64::from(peer.is_over_tcp)));
        page.gauges("raft_peer_over_tcp", "1 if a peer is connected over TCP", "To", over_tcp)?;
        let connected = self.peers.iter().map(|peer| (peer.node, u64::from(peer.connected)));
        page.gauges("raft_peer_connected", "1 if a peer is connected", "To", connected)
    }

    /// The port for clients.
    fn clients(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        let ClientApiStatus {
            response_bytes,
            response_bytes_peak,
            response_waits,
            request_waits,
            disk_reads,
        } = self.clients;
        page.gauge(
            "raft_client_response_bytes",
            "Memory reserved for responses to clients",
            response_bytes,
        )?;
        page.gauge(
            "raft_client_response_bytes_peak",
            "Peak memory reserved for responses to clients since startup",
            response_bytes_peak,
        )?;
        page.counter(
            "raft_client_response_waits",
            "Requests that had to wait for memory for their response",
            response_waits,
        )?;
        page.counter(
            "raft_client_request_waits",
            "Large requests that had to wait for memory before they were received",
            request_waits,
        )?;
        page.counter(
            "raft_client_disk_reads",
            "Client reads that had to read from disk",
            disk_reads,
        )
    }
}

#[cfg(test)]
pub(super) use tests::page as sample_page;

#[cfg(test)]
mod tests {
    use raft_core::NodeId;
    use raft_core::ports::PeerRefusal;
    use raft_server_node::RefusedBy;
    use raft_server_protocol::space::SpaceLevel;
    use raft_server_service::service::{MethodStatus, ServicesStatus};
    use raft_server_store::etcd_types::Code;

    use super::*;
    use crate::http::sample;

    const INTRODUCTION: &str = "\
# Metrics

This page lists the Prometheus metrics of `raft-server`. A node serves them at `/metrics`,
on its HTTP port and on its [etcd port](../etcd/api.md). [Alerts](../operating/alerts.md) describes ready-made alert rules.
The format is OpenMetrics, or Prometheus' text format 0.0.4 if the header `Accept` prefers `text/plain`.

A metric that means the same as an etcd metric has the same name. Counters start at zero when the process starts, except
for the counters that report a log index. An [embedded node](../embedding/node.md#metrics) exports the metrics from the
top of the table down to `raft_voters_connected`. `raft_witnesses`, `raft_is_witness` and `raft_full_copies` exist only in
a cluster with a [witness](../operating/witnesses.md).

| metric | type | unit | meaning |
| --- | --- | --- | --- |
";

    pub(crate) fn page() -> String {
        let mut status = sample::healthy_node();
        status.raft.membership = (*status.raft.membership).clone().with_witness(NodeId(3)).into();
        status.counters.full_copies = Some(2);
        page_of(status)
    }

    fn page_of(mut status: NodeStatus) -> String {
        status.counters.certificate_expiry = Some(0);
        let peer = PeerStatus::new(NodeId(2), String::new());
        let mut services = ServicesStatus::default();
        services.requests.push((Code::Ok, 0));
        let mut method = MethodStatus::default();
        (method.path, method.started, method.handled) =
            ("/etcdserverpb.KV/Put", 1, vec![(Code::Ok, 1)]);
        services.methods.push(method);
        let scrape = Scrape {
            status,
            history: HistoryStatus::default(),
            incarnation: 0,
            is_damaged: false,
            peers: vec![peer],
            round_trips: vec![(NodeId(2), Default::default())],
            accepts: AcceptCounts::default(),
            space: SpaceReport {
                free_bytes: 0,
                reserve_bytes: 0,
                level: SpaceLevel::Ample,
                refused: 0,
            },
            clients: ClientApiStatus::default(),
            services: Box::new(move |page| raft_server_daemon::metrics::write(page, &services)),
            expiries: Expiries::default(),
            process: Process {
                cpu: Some(std::time::Duration::ZERO),
                resident_bytes: Some(0),
                virtual_bytes: Some(0),
                start_seconds: Some(0),
                open_files: Some(0),
                open_files_max: Some(0),
            },
        };
        scrape.text().unwrap()
    }

    /// The rows of the document, from the descriptions in the page.
    fn rows(page: &str) -> String {
        let mut rows = String::new();
        let mut lines = page.lines().peekable();
        while let Some(line) = lines.next() {
            let Some((name, help)) =
                line.strip_prefix("# HELP ").and_then(|line| line.split_once(' '))
            else {
                continue;
            };
            let kind = lines.next().and_then(|line| line.rsplit(' ').next()).unwrap();
            let suffix = if kind == "counter" { "_total" } else { "" };
            let label =
                lines.peek().and_then(|sample| sample.strip_prefix(name)).map_or("", |rest| {
                    let rest = rest.strip_prefix(suffix).unwrap_or(rest);
                    let rest = rest.strip_prefix("_sum").unwrap_or(rest);
                    if name == "grpc_server_handled" {
                        "{grpc_code, grpc_method, grpc_service, grpc_type}"
                    } else if rest.starts_with("{grpc_method=") {
                        "{grpc_method, grpc_service, grpc_type}"
                    } else if rest.starts_with("{To=") {
                        "{To=\"N\"}"
                    } else if rest.starts_with("{From=") {
                        "{From=\"N\"}"
                    } else if rest.starts_with("{grpc_code=") {
                        "{grpc_code=\"CODE\"}"
                    } else if rest.starts_with("{Local=") {
                        "{Local, Remote}"
                    } else {
                        let single =
                            ["{server_version}", "{cluster_version}", "{server_id}", "{type}"];
                        let is_it = |it: &&str| rest.starts_with(it.trim_end_matches('}'));
                        single.into_iter().find(is_it).unwrap_or("")
                    }
                });
            let help = help.trim_end_matches('.');
            let unit = unit(name, help);
            rows += &format!("| `{name}{suffix}{label}` | {kind} | {unit} | {help} |\n");
        }
        rows
    }

    fn unit(name: &str, help: &str) -> &'static str {
        if name.contains("_bytes") {
            "bytes"
        } else if name.ends_with("_milliseconds") {
            "milliseconds"
        } else if name.ends_with("_seconds") {
            "seconds"
        } else if name.ends_with("_days_left") {
            "days"
        } else if help.starts_with("1 if") {
            "0 or 1"
        } else {
            "number"
        }
    }

    /// Dashboards and alerts for etcd expect these meanings.
    #[test]
    fn metrics_with_the_names_of_etcd_count_what_etcd_counts() {
        let mut status = sample::healthy_node();
        status.queues.proposals = 2;
        (status.queues.pending, status.queues.pending_proposals) = (9, 3);
        let counters = &mut status.counters;
        // The sum is one more than its parts: a difference could fall, and a counter must not.
        (counters.proposals_failed, counters.proposals_failed_otherwise) = (10, 2);
        (counters.proposals_busy, counters.proposals_redirected) = (4, 3);
        (counters.leader_changes, counters.leaders_seen) = (4, 2);
        // Up to 102.4 ms, up to 204.8 ms, and beyond the last bound.
        for bucket in [11, 12, 14] {
            counters.batch_time.buckets[bucket] = 1;
        }
        counters.late_heartbeats = 3;
        status.raft.node = NodeId(26);
        let text = page_of(status);
        for line in [
            "etcd_server_slow_apply_total 2",
            "etcd_server_heartbeat_send_failures_total 3",
            "etcd_server_id{server_id=\"1a\"} 1",
            "etcd_network_known_peers{Local=\"1a\",Remote=\"3\"} 1",
            "etcd_network_active_peers{Local=\"1a\",Remote=\"2\"} 0",
            "etcd_server_proposals_pending 5",
            "etcd_server_proposals_failed_total 2",
            "etcd_server_leader_changes_seen_total 2",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.4096\"} 0",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"8.192\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in {text}");
        }
    }

    #[test]
    fn node_is_not_admitted_while_it_has_no_leader_and_its_incarnation_is_refused() {
        for (refusal, leader, expected) in [
            (PeerRefusal::WrongIncarnation, None, true),
            (PeerRefusal::WrongIncarnation, Some(NodeId(2)), false),
            (PeerRefusal::NotAPeer, None, false),
        ] {
            let mut status = sample::healthy_node();
            status.raft.leader = leader;
            status.refused_by.insert(NodeId(3), RefusedBy { refusal, reason: String::new() });
            let is_not_admitted = page_of(status).contains("\nraft_not_admitted 1\n");
            assert_eq!(is_not_admitted, expected, "{refusal:?} {leader:?}");
        }
    }

    #[test]
    fn document_lists_every_metric() {
        let rows = rows(&page());
        assert!(rows.lines().count() > 40, "{rows}");
        raft_server_fixtures::document::compare(
            "docs/reference/metrics.md",
            &format!("{INTRODUCTION}{rows}"),
        );
    }
}
