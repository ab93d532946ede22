//! Chooses the node whose state a backup saves.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use raft_server_client::{Error, SnapshotDownload};
use raft_server_protocol::wire::{Provenance, StatusReport};
use tokio::time::{Instant, sleep};

use super::admin::Admin;
use super::each_node::at_each_node;
use super::outcome::VerbError;

/// How long the members are asked again, so that an election does not fail a backup.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

/// A state that a node has captured, and where it comes from.
pub(super) struct Captured {
    pub(super) download: SnapshotDownload,
    pub(super) provenance: Provenance,
}

/// One search through the members.
struct Search<'a> {
    admin: &'a Admin,
    /// The nodes that have a leader, and have given no confirmed state. A node keeps only a few captured states.
    tried: BTreeSet<String>,
    failure: Option<Error>,
}

/// Captures the first state that a leader confirms, at an endpoint or at another member. Without one it captures the
/// latest state, which may be the last copy.
pub(super) async fn capture(admin: &Admin) -> Result<Captured, VerbError> {
    let mut search = Search { admin, tried: BTreeSet::new(), failure: None };
    let mut clusters = BTreeSet::new();
    for endpoint in &admin.endpoints {
        let Some(status) = search.note(admin.status_of(endpoint).await) else { continue };
        clusters.insert(status.cluster);
        if let Some(confirmed) = search.confirmed_at(endpoint, &status).await {
            return Ok(confirmed);
        }
    }
    let (all, deadline) = (admin.clone().with_all_members(), Instant::now() + ELECTION_TIME_MAX);
    let mut members = Vec::new();
    while !clusters.is_empty() {
        let responses = at_each_node(&all, async |address| all.status_of(address).await).await;
        members = responses.into_iter().filter_map(|(at, it)| Some((at, it.ok()?))).collect();
        // A member may advertise a URL on localhost, at which this machine has another cluster.
        members.retain(|(_, status)| clusters.contains(&status.cluster));
        for (address, status) in &members {
            if let Some(confirmed) = search.confirmed_at(address, status).await {
                return Ok(confirmed);
            }
        }
        if Instant::now() >= deadline || members.iter().all(|(_, it)| it.leader.is_some()) {
            break;
        }
        sleep(PAUSE).await;
    }
    members.sort_by_key(|(_, status)| Reverse(status.applied_index));
    for (address, _) in &members {
        if let Some(captured) = search.capture_at(address).await {
            return Ok(captured);
        }
    }
    Err(search.failure.map_or(VerbError::NoResponse, VerbError::from))
}

impl Search<'_> {
    async fn confirmed_at(&mut self, address: &str, status: &StatusReport) -> Option<Captured> {
        if status.leader.is_none() || !self.tried.insert(address.to_owned()) {
            return None;
        }
        self.capture_at(address).await.filter(|it| it.provenance.is_confirmed)
    }

    async fn capture_at(&mut self, address: &str) -> Option<Captured> {
        let download = self.note(self.admin.save_snapshot(address).await)?;
        // A state whose node does not say where it comes from is not confirmed.
        let provenance = self.admin.provenance(&download).await.unwrap_or_default();
        Some(Captured { download, provenance })
    }

    /// Keeps the failure to report. A refusal says more than a node that is down.
    fn note<T>(&mut self, result: Result<T, Error>) -> Option<T> {
        let error = match result {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        if matches!(self.failure, None | Some(Error::Unavailable { .. })) {
            self.failure = Some(error);
        }
        None
    }
}
