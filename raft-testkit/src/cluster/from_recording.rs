//! A cluster that continues a recording of real nodes.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use raft_core::ports::StateMachine;
use raft_core::{Config, LogId, Membership, NodeId, SendOutcome, SnapshotSent};
use raft_storage::MemLogStore;

use super::settings::{RecordedOrigin, Timers};
use super::sim_cluster::Cluster;
use crate::check::Checker;
use crate::counter::Counter;
use crate::network::slot_of;
use crate::node_clock::NodeClock;
use crate::replay::{NodeAtPoint, Point, Replay, ReplayError};
use crate::sim_node::{ApplyWork, SimNode};
use crate::snapshot::Snapshot;
use crate::trace::describe;
use crate::trace::record::{Liveness, RecordKind};

/// A cluster has a place for every id up to the highest one.
const NODE_ID_MAX: u64 = 1024;

impl Cluster {
    /// The nodes of a recording as they were at a point, under the control of a test. `file` is that of
    /// `raft-server record save`, or a directory of recordings.
    ///
    /// - Timers are on, and each node has its recorded clock, settings and random numbers.
    /// - A message that arrived after the point is in the outbox of its sender. One that never arrived is lost.
    /// - No fault continues by itself: links work, and a write in progress completes with the next input of its node. Cut,
    ///   hold and pause what should go on.
    /// - A node that had stopped is down. So is one that is not recorded at the point, which cannot [restart](Self::restart).
    /// - Where this release acts differently from the one that wrote the recording, a node counts as not recorded up to its next
    ///   checkpoint. The trace says so.
    /// - Recorded commands are stand-ins, which leave each [`Counter`] at zero.
    /// - The rules that need no history are checked, as in a [`Replay`].
    ///
    /// # Errors
    /// When the file cannot be replayed, the point is not in it, or a node has an id above 1,024.
    pub fn from_recording(file: impl AsRef<Path>, point: Point) -> Result<Self, ReplayError> {
        Self::from_replay(&Replay::open(&[file])?, point)
    }

    /// As [`from_recording`](Self::from_recording), for several points of one recording.
    ///
    /// # Errors
    /// As there.
    pub fn from_replay(replay: &Replay, point: Point) -> Result<Self, ReplayError> {
        let (now, nodes) = replay.at(point)?;
        let highest = nodes.keys().copied().max().unwrap_or_default();
        let unsuitable =
            |node, reason: &str| ReplayError::Unsuitable { node, reason: reason.to_owned() };
        if highest.get() > NODE_ID_MAX || nodes.contains_key(&NodeId(0)) {
            return Err(unsuitable(highest, "a cluster has the ids 1 to 1,024"));
        }
        let changes = replay.changes_until(now);
        let Some(config) = nodes.values().flatten().map(|node| node.core.config().clone()).next()
        else {
            let why = changes.get(&highest).map(|it| format!(". {it}")).unwrap_or_default();
            return Err(unsuitable(highest, &format!("no node is recorded at that point{why}")));
        };
        let mut cluster = Self::new(slot_of(highest) + 1).timers(Timers::On);
        (cluster.now, cluster.membership) = (now, Membership::default());
        cluster.checker = Checker::without_history();
        let known = nodes
            .values()
            .flatten()
            .map(|node| node.core.status().membership)
            .max_by_key(|it| it.nodes.len());
        let members = nodes.keys().copied().collect();
        cluster.settings.recorded =
            Some(Arc::new(RecordedOrigin { config, members, unrecorded: BTreeSet::new() }));
        cluster.nodes = (0..cluster.size()).map(|at| cluster.build(at)).collect();
        let mut unrecorded = BTreeSet::new();
        for at in 0..cluster.size() {
            let id = cluster.nodes[at].id;
            if nodes.get(&id).is_none_or(Option::is_none) {
                let incarnation =
                    known.as_ref().and_then(|it| it.incarnation(id)).unwrap_or_default();
                let config: Config = cluster.config_of(id, incarnation);
                let node = &mut cluster.nodes[at];
                (node.config, node.core, node.liveness) = (config, None, Liveness::Down);
                unrecorded.insert((id, incarnation));
            }
        }
        if let Some(origin) = cluster.settings.recorded.as_mut().and_then(Arc::get_mut) {
            origin.unrecorded = unrecorded;
        }
        for (id, node) in nodes {
            match node {
                Some(node) => cluster.continue_node(slot_of(id), node),
                None => drop(cluster.record_at(
                    slot_of(id),
                    observed("is not recorded".to_owned()),
                    None,
                )),
            }
        }
        for (id, change) in changes {
            cluster.record_at(slot_of(id), observed(change), None);
        }
        Ok(cluster)
    }

    fn continue_node(&mut self, at: usize, recorded: NodeAtPoint) {
        let (core, node) = (recorded.core, &mut self.nodes[at]);
        (node.config, node.status) = (core.config().clone(), core.status());
        (node.recorded_role, node.clock) =
            (core.role(), NodeClock::showing(self.now, recorded.now));
        (node.store, node.last_reported) = (Some(recorded.store), recorded.last_persisted);
        let resets = recorded.persists.iter().filter_map(|it| Some(it.reset.as_ref()?.base));
        let restores = recorded.applies.iter().filter_map(|work| match work {
            ApplyWork::Restore(last) => Some(*last),
            ApplyWork::Apply(_) => None,
        });
        give_state(node, &core, resets.chain(restores).chain(core.usable_snapshot()));
        self.clients.ids_before = self.clients.ids_before.max(recorded.last_request.get());
        self.checker.on_recorded_step(&core, &[], 0);
        let text = format!("is {} in term {}", describe::role(core.role().into()), core.term());
        self.nodes[at].core = Some(core);
        let record = self.record_at(at, observed(text), None);
        let node = &mut self.nodes[at];
        node.persists = recorded.persists.into_iter().map(|it| (it, record)).collect();
        node.fetches = recorded.fetches.into_iter().map(|it| (it, record)).collect();
        node.applies = recorded.applies.into_iter().map(|it| (it, record)).collect();
        node.captures.extend(recorded.awaits_snapshot.then_some(record));
        // A recording does not have the data of a snapshot. The leader sends it again.
        let failed = |(to, last)| (SnapshotSent { to, last, outcome: SendOutcome::Failed }, record);
        node.transfer_reports = recorded.transfers.into_iter().map(failed).collect();
        if recorded.has_stopped {
            let id = node.id.get();
            self.crash(id, super::Crash::KeepAll);
        }
        for message in recorded.in_flight {
            self.network.emit(message, Some(record));
        }
    }
}

/// Gives a node a counter that has applied what its core has, and these snapshots.
fn give_state(
    node: &mut SimNode<Counter, MemLogStore>,
    core: &raft_core::Node,
    snapshots: impl Iterator<Item = LogId>,
) {
    let mut source = Counter::default().capture().expect("a counter can be captured");
    let data = bytes::Bytes::from(source.read_to_end(usize::MAX).expect("its state is in memory"));
    let snapshot = |last| Snapshot { last, data: data.clone(), commands: None, damaged: false };
    let index = core.applied_index();
    // During a restore the log no longer has the applied entry. What the store has is the next best for a restart.
    let durable_base = node.store.as_ref().map_or(LogId::ORIGIN, MemLogStore::base);
    let applied = core.term_at(index).map_or(durable_base, |term| LogId::new(term, index));
    let state = snapshot(applied);
    state.restore(node.machine_mut()).expect("a counter takes its own state");
    node.snapshots.on_restored(&state);
    node.snapshots.flush(state);
    snapshots.for_each(|last| node.snapshots.publish(snapshot(last)));
}

const fn observed(text: String) -> RecordKind {
    RecordKind::Observed { text }
}
