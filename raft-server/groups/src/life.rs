//! Starts and destroys groups. The registry has marked the group as changing, and each function ends that.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use futures_util::FutureExt;
use raft_core::ports::{SnapshotError, SnapshotStore, Transport};
use raft_core::{Config, GroupId, Identity, Recovered};
use raft_server_node::hosted::{Hosting, LogOpening, is_witness_by_log, mark_witness_store};
use raft_server_node::{
    BoxError, Node, NodeBuilder, NodeHandle, NodeThread, RecordingOptions, Removal,
    SnapshotOptions, StartError, is_witness_store,
};
use raft_storage::SnapshotStores;
use tokio::task::coop::unconstrained;

use crate::connections::{Link, Note};
use crate::error::{GroupError, describe};
use crate::group_machine::GroupMachine;
use crate::log::LogOfGroup;
use crate::observation::HostEvent;
use crate::parts::Parts;
use crate::registry::Phase;
use crate::scheduling::GroupSchedule;
use crate::slots::Slot;
use crate::start::Start;
use crate::unpoisoned::lock;

/// Opens the state machine of a group that is recovered.
pub(crate) type Open = Arc<dyn Fn(Identity) -> Result<GroupMachine, BoxError> + Send + Sync>;

/// Without a state machine the member is a witness.
pub(crate) async fn create(
    parts: Arc<Parts>,
    identity: Identity,
    start: Start,
    machine: Option<GroupMachine>,
) -> Result<NodeHandle, GroupError> {
    let Identity { group, node, incarnation, .. } = identity;
    let founders = start.founders().map(|founders| founders.voters.clone());
    let started = async {
        check_workers(&parts, group).await?;
        // A creation that has failed may have left its first state.
        with_snapshots(&parts, identity, move |stores| stores.remove(group, incarnation)).await?;
        let snapshots = open_snapshots(&parts, identity).await?;
        let node = if let Some(machine) = machine {
            machine.into_node()
        } else {
            // Before the log has the group: after a crash it would be recovered as a full member.
            let store = Arc::clone(&snapshots);
            with_snapshots(&parts, identity, move |_| mark_witness_store(&*store)).await?;
            Node::builder().witness()
        };
        start_node(&parts, identity, None, snapshots, start.configure(node)).await
    };
    let started = started.await;
    if started.is_ok() {
        for founder in founders.into_iter().flatten().filter(|&founder| founder != node) {
            // Otherwise the election timeout does it.
            let _ = parts.watcher.wires.send_note(founder, &Note::Founded(group));
        }
    } else if matches!(parts.log.recovered(group).await, Ok(None)) {
        // Otherwise the next start of the host removes them.
        let _ = with_snapshots(&parts, identity, move |it| it.remove(group, incarnation)).await;
        parts.registry.abandon(group);
        return started.map(|(handle, _)| handle);
    }
    end_start(&parts, identity, started).await
}

pub(crate) async fn recover(
    parts: Arc<Parts>,
    identity: Identity,
    open: Open,
) -> Result<NodeHandle, GroupError> {
    let group = identity.group;
    let started = async {
        check_workers(&parts, group).await?;
        let recovered = parts.log.recovered(group).await?.ok_or(GroupError::Unknown(group))?;
        let snapshots = open_snapshots(&parts, identity).await?;
        let node = if is_witness(&*snapshots, &recovered, identity) {
            Node::builder().witness()
        } else {
            let directories = parts.directories();
            let open =
                move || directories.check().map_err(BoxError::from).and_then(|()| open(identity));
            let opened = parts.machine.call(NodeThread::Apply, Some(group), open).await;
            opened.map_err(BoxError::from).flatten().map_err(GroupError::Open)?.into_node()
        };
        start_node(&parts, identity, Some(recovered), snapshots, node).await
    };
    end_start(&parts, identity, started.await).await
}

/// The tombstone decides. Snapshots that are left after it are removed at the next start of the host.
pub(crate) async fn destroy(
    parts: Arc<Parts>,
    identity: Identity,
    phase: Phase,
    proof: Option<Removal>,
) -> Result<(), GroupError> {
    let Identity { group, incarnation, .. } = identity;
    if let Some(handle) = phase.handle() {
        handle.shutdown().await;
    }
    let destroyed = async {
        // It may have been added again before it stopped.
        if proof.is_some_and(|proof| !phase.is_removed_by(proof)) {
            return Err(GroupError::NotRemoved(group));
        }
        // A state machine that is still called would write its data again.
        check_workers(&parts, group).await?;
        Ok(parts.log.destroy(group).await?)
    };
    if let Err(error) = destroyed.await {
        parts.registry.end_change(identity, Phase::Stored(Some(describe(&error))));
        // Its group may need it, and nobody else may know that it has stopped.
        if let Some(handle) = phase.handle() {
            parts.watcher.events.send(HostEvent::GroupStopped(group, handle.stopped().await));
        }
        return Err(error);
    }
    let removed = with_snapshots(&parts, identity, move |it| it.remove(group, incarnation)).await;
    parts.registry.on_destroyed(identity);
    parts.watcher.events.send(HostEvent::GroupDestroyed(group));
    removed
}

/// `recovered` is `None` for a group that the log does not have yet.
async fn start_node(
    parts: &Arc<Parts>,
    identity: Identity,
    recovered: Option<Recovered>,
    snapshots: Arc<dyn SnapshotStore>,
    node: NodeBuilder,
) -> Result<(NodeHandle, Arc<Slot>), GroupError> {
    let Identity { group, incarnation, .. } = identity;

    let transport = parts.watcher.wires.transport.get().cloned().ok_or(GroupError::HostStopped)?;
    let config = Config::new(identity, lock(&parts.seeds).next_u64(), parts.settings.clone())
        .map_err(StartError::from)?;
    let slot = Arc::new(Slot::new(identity));
    let new = recovered.is_none().then_some(incarnation);
    let log = Arc::new(LogOfGroup { queue: Arc::clone(&parts.log), group, new });
    let (scheduler, scheduled) = (Arc::clone(&parts.scheduler), Arc::clone(&slot));
    let hosting = Hosting {
        log: LogOpening { recovered: recovered.unwrap_or_default(), log },
        pool: parts.machine.workers_of(group),
        schedule: Box::new(|doorbell| Box::new(GroupSchedule::new(scheduler, scheduled, doorbell))),
    };
    let (machine, owned) = (Arc::clone(&parts.machine), Arc::clone(&slot));
    let ending = Ending { parts: Arc::downgrade(parts), slot: Arc::clone(&slot) };
    let (watcher, linked) = (Arc::clone(&parts.watcher), Arc::clone(&slot));
    let listening_time = parts.listening_time(group, transport.redial_time());
    let node = parts.history_options.iter().fold(node, |node, adjust| adjust(node));
    let node = parts.directories().iter().cloned().fold(node, NodeBuilder::watch_directory);
    let gate = parts.unknown.shard_port().filter(|it| it.has(group)).map(|it| it.gate(group));
    let mut node = node
        .config(config)
        .queues(parts.limits.queues)
        .snapshots((parts.snapshot_options)(SnapshotOptions::shared(snapshots)).gate(gate))
        .shutdown_time_max(parts.limits.shutdown_time_max)
        .hosted(hosting)
        .worker(move |driver| machine.adopt(driver, owned, Box::new(ending)))
        .transport(move |inbox| {
            Ok(Arc::new(Link::open(linked, inbox, transport, watcher, listening_time))
                as Arc<dyn Transport>)
        });
    if let Some(bytes) = parts.scheduler.budget.ring_bytes() {
        node = node.recording(RecordingOptions::in_memory().memory_bytes_max(bytes));
    }
    if let Some(&history) = lock(&parts.confirmed).get(&group) {
        node = node.confirm_history(history);
    }
    if let Some(time_max) = parts.limits.response_time_max {
        node = node.response_time_max(time_max);
    }
    if let Some(simulation) = parts.machine.simulation_of(group) {
        node = node.simulated(simulation);
    }
    let handle = node.start().await?;
    handle.add_insight(Arc::clone(&slot) as _);
    Ok((handle, slot))
}

async fn end_start(
    parts: &Arc<Parts>,
    identity: Identity,
    started: Result<(NodeHandle, Arc<Slot>), GroupError>,
) -> Result<NodeHandle, GroupError> {
    let (handle, slot) = started.inspect_err(|error| {
        parts.registry.end_change(identity, Phase::Stored(Some(describe(error))));
    })?;
    if !parts.registry.end_change(identity, Phase::Running(handle.clone())) {
        handle.shutdown().await;
        return Err(GroupError::HostStopped);
    }
    parts.watcher.events.send(HostEvent::GroupStarted(identity.group));
    if slot.has_one_end.swap(true, Ordering::SeqCst) {
        notice_stop(parts, identity.group);
    }
    Ok(handle)
}

/// Dropped when the driver of a group has ended. The later one of this and [`end_start`] reports the stop.
struct Ending {
    parts: Weak<Parts>,
    slot: Arc<Slot>,
}

impl Drop for Ending {
    fn drop(&mut self) {
        if self.slot.has_one_end.swap(true, Ordering::SeqCst)
            && let Some(parts) = self.parts.upgrade()
        {
            notice_stop(&parts, self.slot.identity.group);
        }
    }
}

fn notice_stop(parts: &Parts, group: GroupId) {
    let reason_of = |handle: &NodeHandle| unconstrained(handle.stopped()).now_or_never();
    if let Some(reason) = parts.registry.on_stopped(group, reason_of) {
        parts.watcher.events.send(HostEvent::GroupStopped(group, reason));
    }
}

/// Shuts a member down if it runs, and reports that.
pub(crate) async fn stop(parts: &Parts, group: GroupId, phase: &Phase) {
    if let Some(handle) = phase.handle() {
        handle.shutdown().await;
        parts.watcher.events.send(HostEvent::GroupStopped(group, handle.stopped().await));
    }
}

pub(crate) async fn check_workers(parts: &Parts, group: GroupId) -> Result<(), GroupError> {
    let have_ended = parts.machine.workers_have_ended(group).await;
    have_ended.then_some(()).ok_or(GroupError::StillInCall(group))
}

async fn open_snapshots(
    parts: &Parts,
    identity: Identity,
) -> Result<Arc<dyn SnapshotStore>, GroupError> {
    with_snapshots(parts, identity, move |it| it.of_group(identity.group, identity.incarnation))
        .await
}

pub(crate) async fn with_snapshots<T: Send + 'static>(
    parts: &Parts,
    identity: Identity,
    call: impl FnOnce(&dyn SnapshotStores) -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, GroupError> {
    let stores = lock(&parts.snapshots).clone().ok_or(GroupError::HostStopped)?;
    // Not on the threads that write snapshots, which may be busy for long.
    let called =
        parts.machine.call(NodeThread::Read, Some(identity.group), move || call(&*stores)).await;
    Ok(called.map_err(|panic| SnapshotError::Invalid(format!("a panic: {panic}")))??)
}

/// `None` if the driver does not respond in time. Its last status may be old, or empty.
pub(crate) async fn current_status(member: &NodeHandle) -> Option<raft_core::Status> {
    let asked = std::time::Instant::now();
    let status = member.status().await;
    (status.raft_age <= asked.elapsed()).then_some(status.raft)
}

/// A damaged marker is not listed. The start writes it again.
pub(crate) fn is_witness(
    snapshots: &dyn SnapshotStore,
    log: &Recovered,
    identity: Identity,
) -> bool {
    is_witness_store(snapshots) || is_witness_by_log(log, identity) == Some(true)
}
