//! Everything of one run: the machines as the operator knows them, and what was observed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::{FirstElection, GroupId, Incarnation, NodeId};
use raft_server_node::{HistoryId, NodeHandle};

use super::backup::Backup;
use super::directory::{Directory, Replica};
use super::records::{Histories, Ledger};
use crate::node_swarm::conditions::Conditions;
use crate::node_swarm::counts::Counts;
use crate::node_swarm::disk::FIRST_INCARNATION;
use crate::node_swarm::machines::Machines;
use crate::node_swarm::observers::Observers;
use crate::node_swarm::shared::Shared;
use crate::seeds::WITNESS_SEEDS;

const MACHINES: u64 = 5;
/// By how much the incarnation of a new directory is later: more than a group is created in one.
const INCARNATIONS_OF_A_STEP: u64 = 1_000;

/// What a seed chooses for a whole run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// Whether the machines run hosts of two groups. Otherwise they run single nodes.
    pub(super) has_hosts: bool,
    /// Whether the operator puts back old copies of directories.
    pub(super) has_old_copies: bool,
    pub(super) has_witnesses: bool,
    /// Whether the disks of the witnesses have less than their reserve.
    pub(super) has_little_space: bool,
    pub(super) first_election: FirstElection,
    /// Whether a founder lists all machines as peers, or only the founders.
    pub(super) lists_all: bool,
    /// The time of service that establishes a history, if it is shorter than a run.
    pub(super) established_after: Option<Duration>,
    pub(super) sleep_after: Option<Duration>,
    pub(super) conditions: Conditions,
}

/// The member of a group on a machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Member {
    pub(super) node: NodeId,
    pub(super) group: GroupId,
}

/// What the program on a machine does at each start.
#[derive(Clone, Default)]
pub(super) struct Configuration {
    /// Those with which it fills an empty directory; none if it waits to be added.
    pub(super) founders: BTreeSet<NodeId>,
    /// The state with which they begin, for each group.
    pub(super) first_states: BTreeMap<GroupId, Backup>,
    pub(super) token: u64,
    /// The histories that the operator has confirmed after they had yielded.
    pub(super) confirmed: BTreeMap<GroupId, HistoryId>,
}

/// The explicit step that makes a member a founder.
pub(super) struct Creation {
    pub(super) step: u64,
    pub(super) founders: BTreeSet<NodeId>,
    pub(super) backup: Option<Backup>,
}

/// A machine, as the operator sees it.
pub(super) struct Place {
    pub(super) configuration: Configuration,
    /// The arguments of the next start.
    pub(super) creations: BTreeMap<GroupId, Creation>,
    pub(super) directory: Directory,
}

pub(super) struct Site {
    pub(super) shared: Arc<Shared>,
    pub(super) setup: Setup,
    pub(super) machines: Machines,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) places: BTreeMap<NodeId, Place>,
    /// The directories that the operator has kept aside, as a node advised.
    pub(super) aside: Vec<Directory>,
    pub(super) histories: Histories,
    pub(super) ledger: Ledger,
    pub(super) counts: Counts,
    /// What the operator has done, one line each.
    pub(super) steps: Vec<String>,
}

impl Setup {
    pub(super) fn draw(seed: u64, shared: &Shared) -> Self {
        let delay_millis = shared.random(|prng| *prng.pick(&[1, 10, 30]));
        let conditions = Conditions { delay_millis, ..Conditions::GOOD };
        let lossy = Conditions { is_ordered: false, lost: shared.below(200), ..conditions };
        let elections = [FirstElection::Majority, FirstElection::EveryVoter];
        Self {
            has_hosts: seed % 3 == 2,
            has_old_copies: seed % 5 == 4,
            has_witnesses: WITNESS_SEEDS.contains(&seed),
            has_little_space: WITNESS_SEEDS.contains(&seed) && seed % 4 == 1,
            first_election: shared.random(|prng| *prng.pick(&elections)),
            lists_all: shared.one_in(2),
            established_after: shared.one_in(4).then(|| shared.millis(0..20_000)),
            sleep_after: shared.one_in(2).then(|| shared.millis(0..500)),
            conditions: if shared.one_in(4) { lossy } else { conditions },
        }
    }
}

impl Site {
    pub(super) fn new(shared: &Arc<Shared>, setup: Setup) -> Self {
        let machines =
            Machines::new(shared, MACHINES, Observers::Groups(Vec::new()), setup.conditions)
                .with_history(true);
        let place = |node| {
            let directory = Directory::empty(FIRST_INCARNATION, 0, setup.has_hosts);
            machines.place(node).disk = Arc::clone(&directory.disk);
            let (configuration, creations) = Default::default();
            (node, Place { configuration, creations, directory })
        };
        let places = machines.ids().into_iter().map(place).collect();
        let (aside, histories, ledger, counts, steps) = Default::default();
        let state = Mutex::new(State { places, aside, histories, ledger, counts, steps });
        Self { shared: Arc::clone(shared), setup, machines, state }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (0..if self.setup.has_hosts { 2 } else { 1 }).map(GroupId)
    }

    pub(super) fn members(&self) -> Vec<Member> {
        let of_group =
            |group| self.machines.ids().into_iter().map(move |node| Member { node, group });
        self.groups().flat_map(of_group).collect()
    }

    /// The other member of a host would have no space for its snapshots.
    pub(super) const fn is_low_on_space(&self, member: Member) -> bool {
        self.setup.has_little_space && !self.setup.has_hosts && self.is_witness(member)
    }

    /// A host is a witness in at most one of its groups.
    pub(super) const fn is_witness(&self, Member { node, group }: Member) -> bool {
        self.setup.has_witnesses && node.get() + group.get() == 3
    }

    /// The handle of a member while it runs.
    pub(super) fn handle(&self, member: Member) -> Option<NodeHandle> {
        self.machines.member(member.node, member.group)
    }

    pub(super) fn running(&self) -> Vec<(Member, NodeHandle)> {
        self.members().into_iter().filter_map(|it| Some((it, self.handle(it)?))).collect()
    }

    /// Kills the process on a machine, and exchanges its directory for an empty one. Returns the earlier one.
    pub(super) fn empty(&self, node: NodeId) -> Directory {
        let step = self.last_step();
        let incarnation = Incarnation(step * INCARNATIONS_OF_A_STEP);
        self.exchange(node, Directory::empty(incarnation, step, self.setup.has_hosts))
    }

    pub(super) fn exchange(&self, node: NodeId, directory: Directory) -> Directory {
        self.machines.exchange(node, Arc::clone(&directory.disk));
        std::mem::replace(&mut self.state().place(node).directory, directory)
    }

    /// The operator begins a step of this kind.
    pub(super) fn step(&self, kind: &'static str, what: fmt::Arguments<'_>) {
        self.count(kind);
        self.note(what);
    }

    pub(super) fn last_step(&self) -> u64 {
        self.state().steps.len() as u64
    }

    /// Adds a line to the steps that a failure shows.
    pub(super) fn note(&self, what: fmt::Arguments<'_>) {
        self.shared.log(what);
        let line = format!("{:>9.3} s  {what}", self.shared.elapsed().as_secs_f64());
        self.state().steps.push(line);
    }

    pub(super) fn count(&self, kind: &'static str) {
        self.state().counts.add(kind, 1);
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    pub(super) fn place(&mut self, node: NodeId) -> &mut Place {
        self.places.get_mut(&node).expect("the run has this machine")
    }

    pub(super) fn replica(&mut self, member: Member) -> &mut Replica {
        self.place(member.node).directory.replica(member.group)
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of group {}", self.node, self.group)
    }
}
