//! The run of one schedule.

use std::ops::RangeInclusive;

use raft_storage::MemLogStore;

use raft_core::{Membership, Prng};

use super::known_bug::KnownBug;
use super::plan::{CLOCK_RATES, Plan};
use super::schedule::Schedule;
use super::statistics::Statistics;
use crate::cluster::{Cluster, RequestHandle, Timers};
use crate::counter::Counter;
use crate::seeds::{BOOTSTRAP_SEEDS, WITNESS_SEEDS};
use crate::sim_node::SimNode;
use crate::trace::record::CommandOutcome;

/// How many timers fire after the faults ended before the run counts as not converging.
const CONVERGENCE_TIMERS_MAX: u64 = 3_000;

/// The run of one schedule.
pub(super) struct Run {
    pub(super) cluster: Cluster,
    pub(super) schedule: Schedule,
    pub(super) prng: Prng,
    pub(super) plan: Plan,
    /// The number of random actions so far.
    pub(super) actions: u64,
    pub(super) statistics: Statistics,
    pub(super) known_bug: Option<KnownBug>,
    /// The reads that were submitted to followers.
    pub(super) follower_reads: Vec<RequestHandle>,
    /// The changes of several members, with the configurations that they lead to.
    pub(super) requested_members: Vec<(RequestHandle, Membership)>,
    /// The commands that were submitted to followers.
    pub(super) follower_commands: Vec<RequestHandle>,
    /// The number of the last message that the known bug has altered.
    pub(super) altered_up_to: u64,
}

impl Run {
    pub(super) fn new(schedule: Schedule, known_bug: Option<KnownBug>) -> Self {
        let seed = schedule.seed;
        let mut prng = Prng::new(seed);
        let mut plan = Plan::draw(&mut prng);
        match known_bug {
            Some(known_bug) => plan.suit(known_bug),
            None => plan.concentrate(&mut prng),
        }
        let (settings, compaction) = (plan.settings, plan.compaction);
        let (size_limits, stall_timeout) = (plan.size_limits, plan.stall_timeout);
        let mut cluster = Cluster::new(plan.nodes - plan.spares)
            .spares(plan.spares)
            .named(&format!("swarm_seed_{seed}"))
            .described(&format!("{plan:?}"))
            .seed(seed)
            .timers(Timers::On)
            .config(move |config| settings.adjust(config))
            .config(move |config| compaction.adjust(config))
            .config(move |config| size_limits.adjust(config))
            .config(move |config| config.storage_stall_timeout = stall_timeout);
        if WITNESS_SEEDS.contains(&seed) {
            // 2+1, 3+1, 4+1 and 5+2, and spares of both kinds.
            cluster = (3..=plan.nodes as u64).step_by(3).fold(cluster, Cluster::witness);
        }
        if BOOTSTRAP_SEEDS.contains(&seed) {
            cluster = cluster.bootstrap_each_start();
        }
        cluster.input_classes = Some(Box::default());
        let statistics = Statistics::default();
        Self {
            cluster,
            schedule,
            prng,
            plan,
            actions: 0,
            statistics,
            known_bug,
            follower_reads: Vec::new(),
            requested_members: Vec::new(),
            follower_commands: Vec::new(),
            altered_up_to: 0,
        }
    }

    /// A copy that goes on with the actions of another seed.
    pub(super) fn fork(&self, seed: u64) -> Self {
        Self {
            cluster: self.cluster.fork(),
            schedule: self.schedule.forked(self.actions, seed),
            prng: self.prng.clone(),
            plan: self.plan,
            actions: self.actions,
            statistics: self.statistics,
            known_bug: self.known_bug,
            follower_reads: self.follower_reads.clone(),
            requested_members: self.requested_members.clone(),
            follower_commands: self.follower_commands.clone(),
            altered_up_to: self.altered_up_to,
        }
    }

    /// Takes this number of random actions. Then the faults end, and the cluster has to converge.
    ///
    /// # Errors
    /// With the reason why it does not.
    pub(super) fn execute(&mut self, actions: u64) -> Result<(), String> {
        self.begin();
        while self.actions < actions {
            self.act();
            if self.cluster.violation().is_some() {
                return Ok(());
            }
        }
        self.end()
    }

    /// Starts the nodes.
    pub(super) fn begin(&mut self) {
        self.cluster.section("faults");
        self.cluster.start();
        for node in 1..=self.plan.nodes as u64 {
            if self.plan.disks_by_hand {
                self.cluster.disk_by_hand(node);
            }
            if self.plan.applies_by_hand {
                self.cluster.apply_by_hand(node);
            }
            if self.plan.snapshots_by_hand {
                self.cluster.snapshots_by_hand(node);
            }
            if self.plan.settings.leases {
                let rates = self.clock_rates();
                let rate = rates.start() + self.prng.below(rates.end() - rates.start() + 1);
                self.cluster.clock_rate(node, rate);
            }
        }
    }

    /// Takes the next random action.
    pub(super) fn act(&mut self) {
        if let Some(seed) = self.schedule.seed_at(self.actions) {
            self.prng = Prng::new(seed);
        }
        self.actions += 1;
        self.take_action();
        self.inject_bug();
    }

    /// Ends the faults.
    ///
    /// # Errors
    /// With the reason why the cluster does not converge.
    pub(super) fn end(&mut self) -> Result<(), String> {
        self.cluster.section("recovery");
        let converged = match (self.recover(), self.known_bug) {
            // The wiped node lacks what it has acknowledged and does not recover. What counts is
            // whether that violates a rule.
            (Err(_), Some(KnownBug::WipedNodesKeepTheirIncarnation)) => Ok(()),
            (converged, _) => converged,
        };
        self.statistics.count_end(&self.cluster);
        self.statistics.reads_at_followers += self.completed_follower_reads();
        self.statistics.forwarded_commands += self.applied_follower_commands();
        converged
    }

    fn clock_rates(&self) -> RangeInclusive<u64> {
        match self.known_bug {
            Some(KnownBug::ClocksDriftBeyondTheBound) => 100..=3_000,
            _ => CLOCK_RATES,
        }
    }

    /// Ends all faults. The nodes must converge, and a new command must be applied. Then a leader must
    /// last although one voter loses most of its links.
    fn recover(&mut self) -> Result<(), String> {
        self.end_faults();
        self.converge()?;
        let outcome = self.write()?;
        // A leader that was paused for longer than an election timeout steps down after the command.
        let outcome =
            if outcome == Some(CommandOutcome::Unknown) { self.write()? } else { outcome };
        match outcome {
            Some(CommandOutcome::Applied(_)) => self.keep_leader_with_partial_links(),
            other => Err(format!("the last command is {other:?}")),
        }
    }

    /// Submits a command to the leader. Returns its outcome once the nodes have converged.
    fn write(&mut self) -> Result<Option<CommandOutcome>, String> {
        let Some(leader) = self.leader() else { return Err("no node leads".to_owned()) };
        let write = self.cluster.propose(leader, "add 1");
        self.converge()?;
        Ok(self.cluster.outcome(write).cloned())
    }

    pub(super) fn converge(&mut self) -> Result<(), String> {
        let mut why = String::new();
        for _ in 0..CONVERGENCE_TIMERS_MAX {
            self.cluster.deliver_all();
            if self.cluster.violation().is_some() {
                return Ok(());
            }
            match self.cluster.converged() {
                Ok(()) => return Ok(()),
                Err(reason) => why = reason,
            }
            let Some((at, due)) = self.cluster.next_timer() else {
                return Err("no timer is set".to_owned());
            };
            self.cluster.fire_timer(at, due);
        }
        Err(why)
    }

    fn completed_follower_reads(&self) -> u64 {
        let is_ready = |read: &&RequestHandle| {
            matches!(self.cluster.outcome(**read), Some(CommandOutcome::ReadReady(_)))
        };
        self.follower_reads.iter().filter(is_ready).count() as u64
    }

    fn applied_follower_commands(&self) -> u64 {
        let is_applied = |command: &&RequestHandle| {
            matches!(self.cluster.outcome(**command), Some(CommandOutcome::Applied(_)))
        };
        self.follower_commands.iter().filter(is_applied).count() as u64
    }

    /// The leader of the highest term.
    pub(super) fn leader(&self) -> Option<u64> {
        self.leaders().max_by_key(|node| node.status.term).map(|node| node.id.get())
    }

    /// All nodes that are up and lead, including leaders of earlier terms.
    pub(super) fn leaders(&self) -> impl Iterator<Item = &SimNode<Counter, MemLogStore>> {
        let leads =
            |node: &&SimNode<_, _>| node.is_up() && node.status.role == raft_core::RoleKind::Leader;
        self.cluster.nodes.iter().filter(leads)
    }
}
