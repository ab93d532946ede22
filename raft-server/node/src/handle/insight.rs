//! What a node waits for, and what happens in it.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};

use raft_core::{Finding, LeaderFinding, LogIndex, NodeId};
use tokio::sync::watch;

use super::node_handle::{NodeHandle, STATUS_TIME_MAX};
use crate::managed::view::ViewState;
use crate::observation::divergence::{Divergence, StateDigests};
use crate::observation::entry_times::EntryTimes;
use crate::observation::event_stream::EventStream;
use crate::observation::exclusion::Exclusion;
use crate::observation::explanation::{HostFinding, HostInsight, NodeExplanation, RefusedSnapshot};
use crate::observation::health::Health;
use crate::observation::transfers::TransferDirection;

impl NodeHandle {
    /// What the node waits for, and why: a missing leader, entries that are not committed, reads,
    /// followers, changes of the membership, queues, the disk, connections, refused snapshots. As recent and as costly as
    /// [`status`](Self::status).
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn explain(&self) -> NodeExplanation {
        let status = self.status().await;
        let shared = self.shared();
        let mut host = Vec::new();
        if let Some(reason) = &status.stopped {
            host.push(HostFinding::Stopped { reason: reason.to_string() });
        } else if status.raft_age >= STATUS_TIME_MAX {
            host.push(HostFinding::DriverSilent { age: status.raft_age });
        }
        host.extend(shared.divergences.get().into_iter().map(HostFinding::Diverged));
        host.extend(self.exclusion().map(HostFinding::Excluded));
        if let Some(view) = &shared.managed {
            let ViewState { version, waits_for_command: needs_command, .. } = *view.state();
            let pending = HostFinding::UpgradePending { version, needs_command };
            host.extend((version < view.version_max).then_some(pending));
        }
        let history = self.history_now();
        host.extend(
            history
                .others
                .into_iter()
                .map(|(node, conflict)| HostFinding::Conflict { node, conflict }),
        );
        host.extend(history.replaced_state.map(HostFinding::ReplacedState));
        let is_unhealthy = |health: &Health| *health != Health::Healthy && status.stopped.is_none();
        host.extend(Some(self.health()).filter(is_unhealthy).map(HostFinding::Unhealthy));
        if let Some(write) = shared.counters.log_write() {
            let (elapsed, changes, bytes) = (write.began.elapsed(), write.changes, write.bytes);
            host.push(HostFinding::LogWrite { elapsed, changes, bytes });
        }
        let (limits, queues) = (shared.mailbox.limits(), status.queues);
        let lengths = [
            ("messages", queues.inbox, limits.inbox_messages_max),
            ("proposals", queues.proposals, limits.proposals_max),
            ("reads", queues.reads, limits.reads_max),
            ("requests", queues.pending, limits.pending_max),
        ];
        let filled = lengths.into_iter().filter(|&(_, length, max)| length > max / 2);
        host.extend(filled.map(|(queue, length, length_max)| HostFinding::QueueFills {
            queue,
            length,
            length_max,
        }));
        host.extend(status.transfers.iter().copied().map(HostFinding::SnapshotTransfer));
        host.extend(self.refused_snapshots().into_iter().map(HostFinding::SnapshotRefused));
        let transport = shared.service_messages.transport().filter(|_| status.stopped.is_none());
        let unconnected = transport.map(|it| it.unconnected_peers()).unwrap_or_default();
        let finding = |(node, last_error)| HostFinding::PeerUnconnected { node, last_error };
        host.extend(unconnected.into_iter().map(finding));
        for insight in self.insights() {
            insight.explain(&mut host);
        }
        let reworded = host.iter().filter_map(|it| Some((it.clone(), self.reword(it)?))).collect();
        let mut raft = shared.status(|it| it.explanation.clone());
        if history.has_lost_data || history.removal.is_some() {
            // The core does not know that it gets no ticks.
            raft.findings
                .retain(|it| !matches!(it, Finding::Leader(LeaderFinding::ElectionDue { .. })));
        }
        NodeExplanation { raft, host, reworded }
    }

    /// A finding in the words of an explanation: [those of the program](HostInsight::reword), if it has any.
    #[must_use]
    pub fn describe(&self, finding: &HostFinding) -> String {
        self.reword(finding).unwrap_or_else(|| finding.to_string())
    }

    /// The snapshots that this node needs and has refused, or that members have refused while it leads. Cheap: no request
    /// to the driver.
    #[must_use]
    pub fn refused_snapshots(&self) -> Vec<RefusedSnapshot> {
        let (shared, leadership) = (self.shared(), self.leadership());
        let refused = shared.snapshots().map(|it| it.refused.of_term(leadership.term));
        let lasts = |refused: &RefusedSnapshot| match refused.direction {
            TransferDirection::Sending => {
                leadership.leader == Some(shared.identity.node)
                    && shared.membership.known().membership.contains(refused.peer)
            }
            TransferDirection::Receiving => refused.last_index > shared.applied.get(),
        };
        refused.into_iter().flatten().filter(lasts).collect()
    }

    /// The address at which the transport listens, with the port that the system has chosen for port 0. `None` if the
    /// transport [has none](raft_core::ports::Transport::local_address), or is dropped.
    #[must_use]
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.shared().service_messages.transport()?.local_address()
    }

    /// The leader that the node had recently heard from at the last [`status`](Self::status), or the node itself
    /// if it led. [`leadership`](Self::leadership) of a learner names a failed leader until there is another.
    #[must_use]
    pub fn leader_in_contact(&self) -> Option<NodeId> {
        self.shared().status(|it| it.leader_in_contact)
    }

    /// Why the node takes no part in its cluster, if it does not: it was removed, is not added yet, or has
    /// lost its data.
    #[must_use]
    pub fn exclusion(&self) -> Option<Exclusion> {
        let shared = self.shared();
        let participation = shared.membership.known().participation;
        let leader = self.leadership().leader;
        let refusals = shared.refusals.current();
        shared
            .history
            .read(|it| Exclusion::of(shared.identity, participation, leader, &refusals, it))
    }

    /// A receiver for the members whose state differs from that of this node, as their
    /// [digests](raft_core::ports::StateMachine::state_digest) show. A follower compares its state with that of its
    /// leader, and both learn the result. An entry ends when later digests agree, or the leader or the members
    /// change: then the comparison begins again.
    #[must_use]
    pub fn divergences(&self) -> watch::Receiver<Vec<Divergence>> {
        self.shared().divergences.subscribe()
    }

    /// A receiver for the digests from which [`divergences`](Self::divergences) are found.
    #[must_use]
    pub fn digests(&self) -> watch::Receiver<StateDigests> {
        self.shared().digests.subscribe()
    }

    /// When a recent entry was written and applied at this node, for logs and traces.
    /// [`propose_entry`](Self::propose_entry) returns the index of a command.
    #[must_use]
    pub fn entry_times(&self, index: LogIndex) -> EntryTimes {
        self.shared().journal.times(index)
    }

    /// Adds a part of the host to what [`explain`](Self::explain) returns.
    pub fn add_insight(&self, insight: Arc<dyn HostInsight>) {
        let mut insights = self.shared().insights.lock().unwrap_or_else(PoisonError::into_inner);
        insights.push(insight);
    }

    /// The events of the node from now on: changes of role, leader and membership, snapshots,
    /// transfers, refused messages, failures. A reader that is slow loses the oldest ones and
    /// receives their number; it never delays the node.
    #[must_use]
    pub fn events(&self) -> EventStream {
        self.shared().events.subscribe()
    }

    fn reword(&self, finding: &HostFinding) -> Option<String> {
        self.insights().iter().find_map(|insight| insight.reword(finding))
    }

    fn insights(&self) -> Vec<Arc<dyn HostInsight>> {
        self.shared().insights.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
