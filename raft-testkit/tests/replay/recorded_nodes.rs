//! Three cores that record, on machines with different clocks. Messages take a millisecond.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raft_core::recording::{Cause, Label, Note};
use raft_core::{
    ClusterId, Config, Effect, GroupId, Identity, Incarnation, Input, LogIndex, Membership, Node,
    NodeId, Proposal, Recovered, RequestId, RoleKind, Settings, Timestamp,
};
use raft_testkit::replay::Replay;

const MILLISECOND: u64 = 1_000_000;

pub(super) struct Machine {
    pub(super) core: Node,
    /// What its clock shows.
    clock: Timestamp,
    inbox: VecDeque<Input>,
    /// The reports of its disk.
    writes: VecDeque<Input>,
    pub(super) is_disk_stalled: bool,
    pub(super) is_running: bool,
    pub(super) is_clock_running: bool,
}

pub(super) struct Recorded {
    machines: Vec<Machine>,
    /// The links that lose messages.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// Whether leaders get a command every 10 ms.
    pub(super) has_load: bool,
    millis: u64,
}

impl Recorded {
    /// Node 1 has led for two seconds under load. The ids are 1, 2 and `third`.
    pub(super) fn with(third: u64, ring_bytes: usize) -> Self {
        let mut nodes = Self::without_leader(third, ring_bytes);
        nodes.give(1, Input::Campaign);
        nodes.run(2000);
        assert_eq!(nodes.at(1).core.role(), RoleKind::Leader);
        nodes
    }

    pub(super) fn without_leader(third: u64, ring_bytes: usize) -> Self {
        let ids = [1, 2, third].map(NodeId);
        let machine = |node: NodeId| {
            let identity = Identity {
                cluster: ClusterId(7),
                group: GroupId(0),
                node,
                incarnation: Incarnation(1),
            };
            // Some incidents begin with a founder that is down.
            let mut settings = Settings::default();
            settings.first_election = raft_core::FirstElection::Majority;
            let config = Config::new(identity, node.get(), settings).expect("valid settings");
            let memberships = vec![(LogIndex::ZERO, Membership::of_voters(ids))];
            let clock = Timestamp(node.get() % 3 * 3_600_000 * MILLISECOND);
            let mut core =
                Node::new(config, Recovered { memberships, ..Recovered::default() }, clock)
                    .expect("a valid membership");
            core.start_recording(ring_bytes);
            let (inbox, writes) = Default::default();
            Machine {
                core,
                clock,
                inbox,
                writes,
                is_disk_stalled: false,
                is_running: true,
                is_clock_running: true,
            }
        };
        Self { machines: ids.map(machine).into(), cut: BTreeSet::new(), has_load: true, millis: 0 }
    }

    pub(super) fn new() -> Self {
        Self::with(3, 1 << 20)
    }

    pub(super) fn at(&mut self, node: u64) -> &mut Machine {
        self.machines
            .iter_mut()
            .find(|it| it.core.config().identity().node.get() == node)
            .expect("one of the three")
    }

    pub(super) fn give(&mut self, node: u64, input: Input) {
        self.at(node).inbox.push_back(input);
    }

    pub(super) fn note(&mut self, node: u64, note: Note) {
        let machine = self.at(node);
        machine.core.note(machine.clock, note);
    }

    /// Ends the sleep of a node.
    pub(super) fn wake(&mut self, node: u64) {
        let machine = self.at(node);
        machine.is_running = true;
        machine.core.wake(machine.clock, &[]);
    }

    /// Completes the oldest write of a stalled disk.
    pub(super) fn complete_write(&mut self, node: u64) {
        let machine = self.at(node);
        machine.inbox.extend(machine.writes.pop_front());
    }

    /// Lets a node run again, and tells it of its pause.
    pub(super) fn resume(&mut self, node: u64) {
        let machine = self.at(node);
        machine.is_running = true;
        machine.core.resume(machine.clock);
    }

    pub(super) fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.millis += 1;
            let command = (self.has_load && self.millis.is_multiple_of(10)).then(|| Proposal {
                id: RequestId(self.millis),
                command: format!("command {:20}", self.millis).into(),
            });
            let sent: Vec<_> =
                self.machines.iter_mut().flat_map(|it| it.run(command.clone())).collect();
            for message in sent {
                if !self.cut.contains(&(message.from.get(), message.to.get())) {
                    self.give(message.to.get(), Input::Message(message));
                }
            }
        }
    }

    /// The wall clocks differ by days.
    pub(super) fn file(&mut self, node: u64, cause: Cause) -> Vec<u8> {
        let unix_time = Some(
            Duration::from_secs(1_800_000_000 + node * 86_400) + Duration::from_millis(self.millis),
        );
        let machine = self.at(node);
        machine
            .core
            .recording(Label { cause, now: machine.clock, unix_time })
            .expect("it records")
            .to_vec()
    }

    pub(super) fn files(&mut self, nodes: &[u64]) -> Vec<u8> {
        nodes.iter().flat_map(|&node| self.file(node, Cause::Request)).collect()
    }

    pub(super) fn replay(&mut self, nodes: &[u64]) -> Replay {
        let replay = Replay::of(self.files(nodes)).expect("a recording");
        assert!(replay.defect().is_none(), "{:?}", replay.defect());
        replay
    }
}

impl Machine {
    /// One millisecond. Returns the messages that it sends.
    fn run(&mut self, command: Option<Proposal>) -> Vec<raft_core::Message> {
        self.clock.0 += if self.is_clock_running { MILLISECOND } else { 0 };
        if !self.is_running {
            return Vec::new();
        }
        if !self.is_disk_stalled {
            self.inbox.extend(self.writes.drain(..).next_back());
        }
        self.inbox.extend(
            command
                .filter(|_| self.core.role() == RoleKind::Leader)
                .map(|it| Input::Propose(vec![it])),
        );
        self.inbox.extend((self.core.deadline() <= self.clock).then_some(Input::Tick));
        let mut effects = Vec::new();
        for input in std::mem::take(&mut self.inbox) {
            self.core.step(self.clock, input, &mut effects);
        }
        let mut sent = Vec::new();
        for effect in effects {
            if let Effect::Send(message) = effect {
                sent.push(message);
            } else if let Effect::Persist(persist) = effect {
                self.writes.push_back(Input::Persisted(persist.id));
            } else if let Effect::Apply(committed) = effect {
                self.inbox.push_back(Input::Applied(
                    committed.entries().last().expect("an entry").index(),
                ));
            }
        }
        sent
    }
}
