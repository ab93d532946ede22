//! The metrics of a host. No metric has a label for the group, so their number does not grow with the groups.

use std::fmt;

use raft_server_node::Health;
use raft_server_node::metrics::Page;

use super::report::{HostReport, MemberReport};

impl HostReport {
    /// Writes the metrics of the host, for [`text_of`](raft_server_node::metrics::text_of). Needs the feature `metrics`.
    ///
    /// # Errors
    /// When the text cannot be written.
    pub fn write_metrics(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        page.node_counters(&self.counters)?;
        self.write_groups(page)?;
        self.write_resources(page)?;
        if let Some(expiry) = self.counters.certificate_expiry {
            let help = "Unix time at which this node's certificate expires";
            page.gauge("raft_tls_certificate_expiry_timestamp_seconds", help, expiry)?;
        }
        let peers = self.peers.iter().map(|(peer, &is_connected)| (peer, is_connected.into()));
        page.gauges(
            "raft_host_peer_connected",
            "1 if this host and the peer hear each other",
            "peer",
            peers,
        )
    }

    fn write_groups(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        let status = &self.status;
        let count =
            |holds: fn(&MemberReport) -> bool| self.members().filter(|it| holds(it)).count();
        for (name, help, value) in [
            ("groups", "Groups in the log", status.groups),
            ("groups_running", "Groups that are running", status.running),
            ("groups_leading", "Groups that this host leads", status.leading),
            ("groups_asleep", "Groups that sleep", status.asleep),
            ("groups_leaderless", "Members that know no leader", self.leaderless()),
            (
                "groups_under_replicated",
                "Leaders with an unconnected voter",
                self.under_replicated(),
            ),
            ("groups_stalled", "Stalled state machines", count(|it| it.health == Health::Stalled)),
            ("groups_removed", "Removed members, not yet destroyed", count(|it| it.is_removed)),
            ("elections", "Groups that campaign", status.elections),
            ("elections_queued", "Groups that wait to campaign", status.elections_queued),
            ("snapshots_sending", "Snapshots being sent", status.snapshots_sending),
            ("snapshots_queued", "Snapshots that wait to be sent", status.snapshots_queued),
        ] {
            page.gauge(&format!("raft_host_{name}"), help, value as u64)?;
        }
        if self.members().any(|it| it.is_witness || it.full_copies.is_some()) {
            page.gauge(
                "raft_host_groups_witness",
                "Members that are witnesses",
                count(|it| it.is_witness) as u64,
            )?;
            let at_risk = count(|it| it.full_copies.is_some_and(|copies| copies < 2)) as u64;
            page.gauge(
                "raft_host_groups_one_full_copy",
                "Leaders with a witness and one full copy",
                at_risk,
            )?;
        }
        let lag = self.members().map(|it| it.apply_lag_entries).max().unwrap_or(0);
        let help = "Most committed entries that one member has not applied";
        page.gauge("raft_host_apply_lag_entries_max", help, lag)?;
        let lag = self.members().filter_map(|it| it.follower_lag_entries).max().unwrap_or(0);
        let help = "Most entries that one follower has not acknowledged to a leader on this host";
        page.gauge("raft_host_follower_lag_entries_max", help, lag)
    }

    fn write_resources(&self, page: &mut Page<'_, '_>) -> fmt::Result {
        let status = &self.status;
        let snapshot_bytes = self.members().filter_map(|it| it.snapshot_bytes).sum();
        for (name, help, value) in [
            ("draining", "1 if the host accepts no leadership", status.is_draining.into()),
            ("low_on_space", "1 if free space is below the reserve", self.is_low_on_space.into()),
            ("entry_bytes", "Size of the log entries in memory", status.entry_bytes),
            ("log_bytes", "Size of the records in the shared log", status.log_bytes),
            ("log_live_bytes", "Size of the records that are still needed", status.log_live_bytes),
            ("snapshot_bytes", "Total size of the groups' latest snapshots", snapshot_bytes),
            ("threads", "Threads in the pools", status.threads as u64),
        ] {
            page.gauge(&format!("raft_host_{name}"), help, value)?;
        }
        page.counter("raft_host_log_syncs", "Syncs of the shared log", status.log_syncs)
    }
}
