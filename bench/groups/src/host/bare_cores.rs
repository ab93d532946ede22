//! The floor: cores in an array over the real shared log and QUIC, with nothing that a write can do without.
//!
//! There are no timers, bounds, guards, counters or snapshots, and the state machines run on the task of the cores.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Instant;
use std::{mem, thread};

use bytes::Bytes;
use raft_core::ports::{Inbox, StateMachine, Transport};
use raft_core::{
    CommittedEntry, Config, Effect, GroupId, Identity, Input, Membership, Message, Node, NodeId,
    Payload, Persist, Proposal, RequestId, RoleKind, Timestamp,
};
use raft_server_groups::GroupHost;
use raft_storage::shared_log::SharedLog;
use rustc_hash::FxHashMap;
use tokio::sync::{Notify, oneshot};

use super::map::Map;

/// What the task of the cores gets.
#[derive(Default)]
pub(super) struct Arrivals {
    queue: Mutex<Vec<Arrival>>,
    filled: Notify,
}

#[allow(clippy::large_enum_variant, reason = "most are inputs")]
pub(super) enum Arrival {
    Input(GroupId, Input),
    Command(GroupId, Bytes, oneshot::Sender<()>),
    /// Asks for the leader of each group. It also stands for the timers, until all groups have a leader.
    Leaders(oneshot::Sender<Vec<Option<NodeId>>>),
}

/// The groups of a host, which are numbered from 0.
pub(super) struct BareCores {
    groups: Vec<(Node, Map)>,
    transport: Arc<dyn Transport>,
    callers: FxHashMap<RequestId, oneshot::Sender<()>>,
    last_request: u64,
    effects: Vec<Effect>,
    persists: Vec<(GroupId, Persist)>,
}

impl Arrivals {
    pub(super) fn add(&self, arrivals: impl IntoIterator<Item = Arrival>) {
        self.queue().extend(arrivals);
        self.filled.notify_one();
    }

    fn queue(&self) -> MutexGuard<'_, Vec<Arrival>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inbox for Arrivals {
    raft_core::without! {
        deliver_from_host bootstrap_fingerprint introduction deliver_introduction
    }

    fn deliver(&self, message: Message) {
        self.add([Arrival::Input(message.group, Input::Message(message))]);
    }

    fn deliver_all(&self, messages: Vec<Message>) {
        self.add(messages.into_iter().map(|it| Arrival::Input(it.group, Input::Message(it))));
    }

    fn peer_unreachable(&self, _peer: NodeId) {}
}

impl BareCores {
    pub(super) fn create(
        count: u64,
        (host, members): (Identity, &Membership),
        log: &mut SharedLog,
        transport: Arc<dyn Transport>,
    ) -> anyhow::Result<Self> {
        let mut groups = Vec::new();
        for group in (0..count).map(GroupId) {
            log.create(group, host.incarnation)?;
            log.persist(group, &Persist::bootstrap(members.clone()))?;
            let config = Config::new(Identity { group, ..host }, 0, GroupHost::settings())?;
            let recovered = log.recovered(group).unwrap_or_default();
            groups.push((Node::first_start(config, recovered, Timestamp(0))?, Map::default()));
        }
        log.sync()?;
        let (callers, last_request, effects, persists) = Default::default();
        Ok(Self { groups, transport, callers, last_request, effects, persists })
    }

    pub(super) async fn run(mut self, log: SharedLog, inbox: Arc<Arrivals>) -> anyhow::Result<()> {
        let ((to_log, batches), reports) = (mpsc::channel(), Arc::clone(&inbox));
        thread::spawn(move || write(log, &batches, &reports));
        let (began, mut arrivals) = (Instant::now(), Vec::new());
        loop {
            inbox.filled.notified().await;
            tokio::task::yield_now().await;
            mem::swap(&mut *inbox.queue(), &mut arrivals);
            let now = Timestamp(0).after(began.elapsed());
            arrivals.drain(..).try_for_each(|arrival| self.take(arrival, now))?;
            if !self.persists.is_empty() {
                to_log.send(mem::take(&mut self.persists))?;
            }
        }
    }

    fn take(&mut self, arrival: Arrival, now: Timestamp) -> anyhow::Result<()> {
        match arrival {
            Arrival::Input(group, input) => self.step(group, input, now),
            Arrival::Command(group, command, caller) => {
                self.last_request += 1;
                let id = RequestId(self.last_request);
                self.callers.insert(id, caller);
                self.step(group, Input::Propose(vec![Proposal { id, command }]), now)
            }
            Arrival::Leaders(caller) => {
                let _ = caller.send(self.groups.iter().map(|(core, _)| core.leader()).collect());
                let inputs = self.groups.iter().filter_map(|(core, _)| election_input(core));
                Vec::from_iter(inputs).into_iter().try_for_each(|it| self.step(it.0, it.1, now))
            }
        }
    }

    fn step(&mut self, group: GroupId, input: Input, now: Timestamp) -> anyhow::Result<()> {
        let (core, map) = &mut self.groups[usize::try_from(group.get())?];
        core.step(now, input, &mut self.effects);
        let mut applied = None;
        for effect in self.effects.drain(..) {
            if let Effect::Send(message) | Effect::SendUrgent(message) = effect {
                self.transport.send(message);
            } else if let Effect::Persist(persist) = effect {
                self.persists.push((group, persist));
            } else if let Effect::Respond(refusal) = effect {
                self.callers.remove(&refusal.id);
            } else if let Effect::Apply(committed) = effect {
                for CommittedEntry { entry, request } in committed.iter() {
                    if let Payload::Command(command) = &entry.payload {
                        map.apply(entry.id, command)?;
                    }
                    if let Some(caller) = request.and_then(|id| self.callers.remove(&id)) {
                        let _ = caller.send(());
                    }
                    applied = Some(entry.index());
                }
            }
        }
        let Some(applied) = applied else { return Ok(()) };
        core.release_spare_entries(0);
        self.step(group, Input::Applied(applied), now)
    }
}

/// Each group has one candidate. The heartbeats of a leader reach a host that has connected late.
fn election_input(core: &Node) -> Option<(GroupId, Input)> {
    let Identity { group, node, .. } = core.config().identity();
    let is_candidate = group.get() % core.membership().voters.len() as u64 + 1 == node.get();
    match core.role() {
        RoleKind::Leader | RoleKind::Candidate => Some((group, Input::Tick)),
        RoleKind::Follower | RoleKind::PreCandidate => {
            is_candidate.then_some((group, Input::Campaign))
        }
    }
}

fn write(
    mut log: SharedLog,
    batches: &mpsc::Receiver<Vec<(GroupId, Persist)>>,
    reports: &Arrivals,
) -> anyhow::Result<()> {
    while let Ok(mut batch) = batches.recv() {
        batch.extend(batches.try_iter().flatten());
        batch.iter().try_for_each(|(group, persist)| log.persist(*group, persist))?;
        log.sync()?;
        reports.add(batch.iter().map(|it| Arrival::Input(it.0, Input::Persisted(it.1.id))));
    }
    Ok(())
}
