//! The overview of this node.

use std::time::{Duration, SystemTime};

use raft_core::{NodeId, ProgressStatus};
use raft_server_node::{
    DURATION_BUCKETS, DurationHistogram, LONG_DURATION_BUCKETS, LongDurations, NodeStatus,
    TransferDirection, TransferProgress,
};
use raft_server_protocol::space::{SpaceLevel, SpaceReport};
use raft_server_protocol::wire::MemberRole;
use raft_transport_quic::PeerStatus;

use super::lasting_findings::lasting_findings;
use super::watched::Watched;
use crate::config::Member;
use crate::overview::{
    Disk, Finding, Follower, Histogram, ListedMember, Log, NodeOverview, Transfer,
    unix_microseconds,
};

/// The present state.
pub(crate) async fn node_overview(watched: &Watched) -> NodeOverview {
    let Watched { node, about, .. } = watched;
    let ((status, explanation), problems) =
        tokio::join!(lasting_findings(node), node.own_problems());
    let (raft, counters, now) = (&status.raft, &status.counters, SystemTime::now());
    let (services, peers) = (watched.services.figures(), watched.peers());
    let SpaceReport { free_bytes, reserve_bytes, level, .. } = watched.space.report();
    let problem = problems.into_iter().next().map(|it| it.text).or(services.problem);
    let further = explanation.lines().filter(|(_, text)| Some(text) != problem.as_ref());
    let finding = |(topic, text): (&str, String)| Finding { topic: topic.to_owned(), text };
    let findings = further.map(finding).collect();
    let microseconds_left = unix_microseconds(about.first_expiry()) - unix_microseconds(now);
    NodeOverview {
        cluster: about.identity.cluster.to_string(),
        node: raft.node.get(),
        incarnation: Some(about.identity.incarnation.get()),
        release: raft_server_port::admin::release(node),
        unix_microseconds: Some(unix_microseconds(now)),
        uptime_seconds: Some(about.started.elapsed().as_secs()),
        role: raft.role.to_string(),
        term: raft.term.get(),
        leader: node.leader_in_contact().map(NodeId::get),
        problem,
        membership_version: raft.membership_version.get(),
        members: members(&raft.membership, &about.members),
        log: log(&status),
        transfers: status.transfers.iter().map(|it| transfer(raft.node, it)).collect(),
        followers: raft.progress.iter().map(|it| follower(it, &peers)).collect(),
        full_copies: counters.full_copies,
        peers_over_tcp: peers.iter().filter(|it| it.is_over_tcp).map(|it| it.node.get()).collect(),
        reads: services.reads,
        write_times: Some(histogram(&counters.proposal_time, &counters.long_proposals)),
        sync_times: Some(histogram(&counters.persist_time, &counters.long_persists)),
        host: None,
        store: services.store,
        services: services.services,
        disk: Some(Disk { free_bytes, reserve_bytes, is_low: level != SpaceLevel::Ample }),
        certificate_seconds_left: Some(microseconds_left / 1_000_000),
        certificate_expires_soon: microseconds_left < 0
            || about.certificates().any(|it| it.expiry_warning(now).is_some()),
        findings,
        events: watched.events.events(),
        history: watched.history.points(),
    }
}

/// The members; those of the configuration while there is no membership.
fn members(membership: &raft_core::Membership, configured: &[Member]) -> Vec<ListedMember> {
    if membership.members().is_empty() {
        let as_configured = |member: &Member| ListedMember {
            node: member.id,
            part: "not a member".to_owned(),
            address: member.client.clone(),
        };
        return configured.iter().map(as_configured).collect();
    }
    let listed = |node: NodeId| {
        let role = if membership.voters.contains(&node) {
            MemberRole::Voter
        } else if membership.outgoing.contains(&node) {
            MemberRole::Outgoing
        } else {
            MemberRole::Learner
        };
        let known = membership.nodes.get(&node).map(raft_core::MemberInfo::admin_address);
        let configured = configured.iter().find(|it| it.id == node.get()).map(|it| &*it.client);
        let address = known.filter(|address| !address.is_empty()).or(configured);
        let address = address.unwrap_or_default().to_owned();
        let is_witness = role == MemberRole::Voter && membership.is_witness(node);
        let part = if is_witness { "witness" } else { role.name() };
        ListedMember { node: node.get(), part: part.to_owned(), address }
    };
    membership.members().into_iter().map(listed).collect()
}

fn log(status: &NodeStatus) -> Log {
    let (raft, snapshot) = (&status.raft, status.snapshots.last());
    Log {
        first_index: raft.first_index.get(),
        last_index: raft.last_log.index.get(),
        commit_index: raft.commit_index.get(),
        applied_index: raft.applied_index.get(),
        bytes: Some(raft.log_bytes),
        snapshot_index: snapshot.map(|snapshot| snapshot.last.index.get()),
        snapshot_bytes: snapshot.map(|snapshot| snapshot.size_bytes),
    }
}

const fn transfer(own: NodeId, progress: &TransferProgress) -> Transfer {
    let (from, to) = match progress.direction {
        TransferDirection::Sending => (own, progress.peer),
        TransferDirection::Receiving => (progress.peer, own),
    };
    let (bytes, size_bytes) = (progress.bytes, progress.size_bytes);
    Transfer { from: from.get(), to: to.get(), bytes, size_bytes }
}

fn follower((node, progress): (&NodeId, &ProgressStatus), peers: &[PeerStatus]) -> Follower {
    Follower {
        node: node.get(),
        match_index: progress.match_index.get(),
        needs_snapshot: progress.snapshot.is_some(),
        is_disconnected: !peers.iter().any(|peer| peer.node == *node && peer.connected),
    }
}

/// The long durations take the place of the last bucket.
pub(crate) fn histogram(times: &DurationHistogram, long: &LongDurations) -> Histogram {
    let microseconds = |bound: &Duration| u64::try_from(bound.as_micros()).unwrap_or(u64::MAX);
    let bounds = DURATION_BUCKETS.iter().chain(&LONG_DURATION_BUCKETS);
    let short = times.buckets.iter().take(DURATION_BUCKETS.len());
    Histogram {
        bounds_microseconds: bounds.map(microseconds).collect(),
        counts: short.chain(long).copied().collect(),
    }
}
