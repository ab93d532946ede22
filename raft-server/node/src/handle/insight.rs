//! What is wrong with a node, what it waits for, and what happens in it.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use raft_core::{Finding, LeaderFinding, LogIndex, NodeId};
use tokio::sync::watch;

use super::node_handle::{NodeHandle, STATUS_TIME_MAX};
use crate::diagnosis;
use crate::observation::divergence::{Divergence, StateDigests};
use crate::observation::entry_times::EntryTimes;
use crate::observation::event_stream::EventStream;
use crate::observation::exclusion::Exclusion;
use crate::observation::explanation::{HostFinding, HostInsight, NodeExplanation, RefusedSnapshot};
use crate::observation::problem::{Problem, ProblemKind};
use crate::observation::status::NodeStatus;
use crate::observation::vitals::Vitals;
use crate::shared::PublishedStatus;

/// How long a follower waits for what its leader knows of the other voters.
const LEADER_TIME_MAX: Duration = Duration::from_millis(250);

impl NodeHandle {
    /// What needs an operator, the most urgent first: the [problems that this node knows](Self::own_problems), and the
    /// voters that its leader misses. A follower asks its leader for those, and waits up to 250 ms.
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn problems(&self) -> Vec<Problem> {
        let mut problems = self.own_problems().await;
        let Some(leader) = self.leader_in_contact().filter(|&it| it != self.identity().node) else {
            return problems;
        };
        let said = self.inquire(&[(leader, None)], LEADER_TIME_MAX).await.members;
        for (node, text) in said.into_values().filter_map(|it| it.leading).flat_map(|it| it.missing)
        {
            if problems.iter().all(|it| it.node != Some(node)) {
                problems.push(Problem::about(node, ProblemKind::VoterSilent, text));
            }
        }
        problems.sort_by_key(|it| it.kind);
        problems
    }

    /// The problems that this node knows without asking another one, the most urgent first. A problem ends with its cause.
    /// As recent and as costly as [`status`](Self::status).
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn own_problems(&self) -> Vec<Problem> {
        self.problems_in(&self.status().await)
    }

    /// As [`own_problems`](Self::own_problems), for a caller that has just asked for the status.
    #[doc(hidden)]
    #[must_use]
    pub fn problems_in(&self, status: &NodeStatus) -> Vec<Problem> {
        diagnosis::problems(self.shared(), &self.findings(status))
    }

    /// As [`own_problems`](Self::own_problems), with what the driver has found earlier in place of a request to it.
    #[doc(hidden)]
    #[must_use]
    pub fn problems_with(&self, vitals: &Vitals) -> Vec<Problem> {
        diagnosis::problems(self.shared(), &diagnosis::findings(self.shared(), vitals))
    }

    /// What the node waits for, and why: a missing leader, entries that are not committed, reads,
    /// followers, changes of the membership, queues, the disk, connections, refused snapshots. As recent and as costly as
    /// [`status`](Self::status).
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn explain(&self) -> NodeExplanation {
        let status = self.status().await;
        let shared = self.shared();
        let mut host = self.findings(&status);
        host.retain(|it| !matches!(it, HostFinding::Problem(it) if it.kind.is_explained_by_core()));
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
        let reworded = |it: &HostFinding| Some((it.clone(), diagnosis::reword(shared, it)?));
        let reworded = host.iter().filter_map(reworded).collect();
        let (mut raft, history) = (shared.status(|it| it.explanation.clone()), self.history_now());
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
        diagnosis::reword(self.shared(), finding).unwrap_or_else(|| finding.to_string())
    }

    /// The snapshots that this node needs and has refused, or that members have refused while it leads. Cheap: no request
    /// to the driver.
    #[must_use]
    pub fn refused_snapshots(&self) -> Vec<RefusedSnapshot> {
        diagnosis::refused_snapshots(self.shared())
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
        diagnosis::exclusion(self.shared())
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

    /// Adds a part of the host to what [`explain`](Self::explain) and [`problems`](Self::problems) return.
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

    fn findings(&self, status: &NodeStatus) -> Vec<HostFinding> {
        let shared = self.shared();
        let is_silent = status.stopped.is_none() && status.raft_age >= STATUS_TIME_MAX;
        let silent = is_silent.then_some(HostFinding::DriverSilent { age: status.raft_age });
        let vitals = shared.status(PublishedStatus::vitals);
        silent.into_iter().chain(diagnosis::findings(shared, &vitals)).collect()
    }
}
