//! Control of the ports of whole nodes.

use std::sync::Arc;
use std::time::Duration;

use raft_core::LogId;
use raft_core::ports::{LogStore, StateMachine};
use raft_server_node::{NodeThread, StopReason};

use crate::cluster::sim_cluster::Cluster;
use crate::network::slot_of;
use crate::port_call::PortCall;
use crate::sim_node::Completion;
use crate::simulation::{Damage, Snapshots};
use crate::trace::record::RecordKind;

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// From now on each batch of a whole node's state machine takes `time` of virtual time: its commands with
    /// their flush, or a restore. Entries that are committed meanwhile share the next batch.
    /// [`Cluster::apply_at_once`] ends that.
    ///
    /// # Panics
    /// If there is no such node, or it is no whole node; the other actions on ports likewise.
    pub fn apply_takes(&mut self, node: u64, time: Duration) {
        let at = self.whole_slot(node, "apply_takes");
        self.nodes[at].apply_completion = Completion::Takes(time);
        self.settle_whole();
    }

    /// From now on it takes a whole node `time` of virtual time to write a snapshot, or to remove some.
    /// [`Cluster::snapshots_at_once`] ends that.
    pub fn snapshots_take(&mut self, node: u64, time: Duration) {
        let at = self.whole_slot(node, "snapshots_take");
        self.nodes[at].capture_completion = Completion::Takes(time);
        self.settle_whole();
    }

    /// The next call of this kind by a whole node fails and has no effect, also after a restart. Repeat this
    /// for further calls.
    pub fn fail_next(&mut self, node: u64, call: PortCall) {
        let at = self.whole_slot(node, "fail_next");
        self.host(at).faults().failing.push(call);
        let action = format!("fail the next {}", call.name());
        self.record_at(at, RecordKind::TestAction { action }, None);
    }

    /// From now on the disk of a whole node has so many free bytes, also after a restart; `None` ends that. The node
    /// measures them before it takes or receives a snapshot, and keeps at most as much log for a follower that gets
    /// one. With 0 every write of the log fails too, and the node stops.
    pub fn disk_free(&mut self, node: u64, bytes: impl Into<Option<u64>>) {
        let (at, bytes) = (self.whole_slot(node, "disk_free"), bytes.into());
        self.host(at).faults().free_bytes = bytes;
        let free = bytes.map_or_else(|| "ample space".to_owned(), |it| format!("{it} free bytes"));
        self.record_at(at, RecordKind::TestAction { action: format!("disk has {free}") }, None);
    }

    /// How many calls of this kind the processes of a whole node have made, including those that failed.
    #[must_use]
    pub fn calls(&self, node: u64, call: PortCall) -> u64 {
        self.require_whole("calls");
        self.host(slot_of(self.node(node).id)).faults().calls.get(&call).copied().unwrap_or(0)
    }

    /// Damages the latest snapshot of a whole node: it is listed and cannot be opened, until it is written
    /// again.
    ///
    /// # Panics
    /// Also if the node has no snapshot.
    pub fn damage_snapshot(&mut self, node: u64) {
        let (snapshots, last) = self.harm_snapshot(node, "damage");
        snapshots.damaged().insert(last, Damage::Corrupt);
    }

    /// Removes the latest snapshot of a whole node from its store, without the node.
    ///
    /// # Panics
    /// Also if the node has no snapshot.
    pub fn delete_snapshot(&mut self, node: u64) {
        let (snapshots, last) = self.harm_snapshot(node, "delete");
        if let Err(error) = snapshots.store.remove(last) {
            self.fail(&format!("the snapshot {last} of node {node} cannot be deleted: {error}"));
        }
    }

    /// Why a whole node has stopped by itself or was shut down; `None` while it runs, and after a crash.
    #[must_use]
    pub fn stop_reason(&self, node: u64) -> Option<&StopReason> {
        self.require_whole("stop_reason");
        self.process(slot_of(self.node(node).id)).stop_reason.as_ref()
    }

    /// The last entries of the snapshots in the store of a whole node.
    pub(in crate::cluster) fn stored_snapshots(&self, at: usize) -> Vec<LogId> {
        let stored = self.whole().nodes[at].snapshots.iter().flat_map(|it| it.store.list());
        stored.map(|snapshot| snapshot.last).collect()
    }

    /// Makes changes durable while the call of the log store has not returned. That call leaves them out.
    pub(in crate::cluster) fn write_ahead(&mut self, at: usize, count: usize) {
        self.settle_whole();
        if self.host(at).faults().fails(PortCall::Persist) {
            return self.release_persists(at, count);
        }
        self.write_persists_at(at, count);
        if let Some((last, _)) = self.nodes[at].unreported {
            self.host(at).faults().written = Some(last);
        }
    }

    /// Lets calls of the log store return until `count` changes are durable, or no call waits.
    pub(in crate::cluster) fn release_persists(&mut self, at: usize, count: usize) {
        let mut waiting = self.nodes[at].persists.iter().take(count);
        let Some(last) = waiting.next_back().map(|(change, _)| change.id) else { return };
        let waits =
            |cluster: &Self| cluster.nodes[at].persists.iter().any(|(change, _)| change.id == last);
        while waits(self) && self.release_thread(at, NodeThread::Log) {}
    }

    /// Lets the snapshot thread work until it has written a snapshot, or has no work. With `fails` the store
    /// fails at that snapshot.
    pub(in crate::cluster) fn release_snapshot(&mut self, at: usize, fails: bool) {
        let node = self.nodes[at].id.get();
        let created = |cluster: &Self| cluster.calls(node, PortCall::CreateSnapshot);
        let before = created(self);
        self.host(at).faults().failing.extend(fails.then_some(PortCall::CreateSnapshot));
        while created(self) == before && self.release_thread(at, NodeThread::Snapshot) {}
        if fails && created(self) == before {
            self.host(at).faults().failing.retain(|&call| call != PortCall::CreateSnapshot);
        }
    }

    /// Lets a thread do the work that it has taken. Returns whether it has done any.
    pub(in crate::cluster) fn release_thread(&mut self, at: usize, thread: NodeThread) -> bool {
        let has_work = self.host(at).release(thread);
        self.settle_whole();
        has_work
    }

    fn harm_snapshot(&mut self, node: u64, verb: &str) -> (Arc<Snapshots>, LogId) {
        let at = self.whole_slot(node, &format!("{verb}_snapshot"));
        let snapshots = self.whole().nodes[at].snapshots.clone();
        let Some((snapshots, last)) = snapshots.zip(self.stored_snapshots(at).pop()) else {
            self.fail(&format!("node {node} has no snapshot to {verb}"));
        };
        let action = format!("{verb} snapshot {last}");
        self.record_at(at, RecordKind::TestAction { action }, None);
        (snapshots, last)
    }

    pub(super) fn whole_slot(&mut self, node: u64, what: &str) -> usize {
        self.require_whole(what);
        self.slot(node)
    }
}
