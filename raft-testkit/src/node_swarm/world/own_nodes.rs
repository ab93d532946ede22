//! The plans of the world, for the other runners and for simulations outside of the kit.

use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::faults::of_machine;
use super::kinds::Kind;
use super::plan::{Step, WorldPlan};
use super::setup::{Deployment, Runner, Setup};
use crate::node_swarm::machines::Machines;
use crate::node_swarm::plan::{Fault, NodePlan, PlannedFault};

/// The faults that the world adds to the runs of another runner.
#[derive(Clone, Debug, Default)]
pub(in crate::node_swarm) enum AddedFaults {
    #[default]
    None,
    /// Those of [`WorldPlan::of_runner`].
    OfSeed,
    Of(Arc<WorldPlan>),
}

impl AddedFaults {
    pub(in crate::node_swarm) fn to(&self, mut plan: NodePlan) -> NodePlan {
        if let Some(faults) = self.list(plan.seed, plan.nodes) {
            plan.faults.extend(faults);
            plan.faults.sort_by_key(|it| it.at_millis);
        }
        plan
    }

    /// The work of causing them at a site from now on. It ends when all have ended. Clocks that they have changed are
    /// repaired then, and a network that they have changed is as before.
    pub(in crate::node_swarm) fn cause<Site: Send + Sync + 'static>(
        &self,
        site: Arc<Site>,
        machines: fn(&Site) -> &Machines,
        seed: u64,
    ) -> Option<impl Future<Output = ()> + use<Site>> {
        let (begun, faults) =
            (Instant::now(), self.list(seed, machines(&site).ids().len() as u64)?);
        let changes_clocks = faults.iter().any(|it| matches!(it.fault, Fault::Clock { .. }));
        let changes_network = faults.iter().any(|it| matches!(it.fault, Fault::Network { .. }));
        let conditions = machines(&site).network.common_conditions();
        Some(async move {
            let mut causing = JoinSet::new();
            for PlannedFault { at_millis, node, fault } in faults {
                let site = Arc::clone(&site);
                causing.spawn(async move {
                    sleep_until(begun + Duration::from_millis(at_millis)).await;
                    machines(&site).cause(node, fault).await;
                });
            }
            causing.join_all().await;
            if changes_clocks {
                machines(&site).repair_clocks();
            }
            if changes_network {
                machines(&site).network.set_conditions(conditions);
            }
        })
    }

    /// The highest rate of a clock in percent, and how far the clocks may get ahead of each other beside that.
    pub(in crate::node_swarm) fn clock_gain(&self, seed: u64, machines: u64) -> (u32, Duration) {
        let faults = self.list(seed, machines).unwrap_or_default();
        faults.iter().fold((100, Duration::ZERO), |gain @ (highest, jumps), it| {
            let Fault::Clock { jump_millis, percent } = it.fault else { return gain };
            // A member may count on from a stamp that is 5 seconds older than the last. Rates differ by up to four times.
            let drift = if percent == 100 { 0 } else { 15_000 };
            (highest.max(percent), jumps + Duration::from_millis(jump_millis + drift))
        })
    }

    /// `None` if there are none. A step for a machine that the run lacks hits another one.
    fn list(&self, seed: u64, machines: u64) -> Option<Vec<PlannedFault>> {
        let mut plan = match self {
            Self::None => return None,
            Self::OfSeed => WorldPlan::of_runner(seed, Runner::Nodes),
            Self::Of(plan) => WorldPlan::clone(plan),
        };
        plan.setup.voters = machines;
        for node in plan.steps.iter_mut().flat_map(|it| [&mut it.node, &mut it.other]) {
            *node = NodeId(1 + (node.get() - 1) % machines);
        }
        Some(plan.faults()).filter(|it| !it.is_empty())
    }
}

impl WorldPlan {
    /// The plan of a seed for so many full voters and no other machine. Its [`faults`](Self::faults) fit a
    /// [`NodePlan`], or a simulation of your own.
    ///
    /// # Panics
    /// Unless there are 1 to 5 nodes.
    #[must_use]
    pub fn of_nodes(seed: u64, nodes: u64) -> Self {
        assert!((1..=5).contains(&nodes), "a plan has 1 to 5 voters, not {nodes}");
        let setup = |drawn| Setup { voters: nodes, witnesses: 0, spares: 0, ..drawn };
        Self::draw(seed, |prng| setup(Setup::draw(Deployment::Nodes, prng)))
    }

    /// The steps that a [`Fault`] can express, by their time. Clocks and the network stay as a step leaves them. Skip the
    /// loss of a disk while an earlier one is not replaced.
    #[must_use]
    pub fn faults(&self) -> Vec<PlannedFault> {
        let timed = self.steps.iter().filter(|it| it.at_millis < self.millis);
        timed.flat_map(|step| self.faults_of(step)).collect()
    }

    /// What breaks one node after all other faults, for so many milliseconds. A quorum without it must go on meanwhile.
    #[must_use]
    pub fn lasting_faults(&self, node: NodeId, millis: u64) -> Vec<PlannedFault> {
        let lasting = self.steps.iter().filter(|it| it.at_millis >= self.millis);
        lasting.flat_map(|&step| self.faults_of(&Step { node, millis, ..step })).collect()
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the others need the world's machines")]
    fn faults_of(&self, step: &Step) -> Vec<PlannedFault> {
        let (Step { at_millis, node, millis, .. }, machines) = (*step, self.setup.machines());
        let fault = match step.kind {
            Kind::Crash => Some(Fault::Crash { down_millis: millis }),
            Kind::ShutDown | Kind::StopMember => Some(Fault::ShutDown { down_millis: millis }),
            Kind::LostDisk if self.setup.voters > 2 => {
                Some(Fault::LoseDisks { down_millis: millis })
            }
            Kind::DamagedSnapshots => Some(Fault::DamageSnapshots),
            Kind::Transfer => Some(Fault::Transfer),
            Kind::Remove => Some(Fault::Remove { millis }),
            Kind::Demote => Some(Fault::Demote { with: None, millis }),
            Kind::Deafen => {
                let fault = Fault::Cut { to: vec![node], both_directions: false, millis };
                let others = (1..=machines).map(NodeId).filter(|&it| it != node);
                let cut = |node| PlannedFault { at_millis, node, fault: fault.clone() };
                return others.map(cut).collect();
            }
            _ => of_machine(step, self.setup.voters, machines),
        };
        Vec::from_iter(fault.map(|fault| PlannedFault { at_millis, node, fault }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_swarm::conditions::Conditions;
    use crate::node_swarm::observers::Observers;
    use crate::node_swarm::shared::Shared;

    #[tokio::test(start_paused = true)]
    async fn runner_keeps_its_lossy_network_after_the_added_faults() {
        let lossy = Conditions { is_ordered: false, lost: 123, ..Conditions::GOOD };
        for kind in [Kind::ClockRate, Kind::Network] {
            let mut plan = WorldPlan::of_runner(1, Runner::Groups);
            plan.steps = vec![Step { kind, ..plan.steps[0] }];
            let (shared, observers) = (Arc::new(Shared::new(1)), Observers::Groups(Vec::new()));
            let site = Arc::new(Machines::new(&shared, 3, observers, lossy));
            AddedFaults::Of(plan.into()).cause(Arc::clone(&site), |it| it, 1).unwrap().await;
            assert_eq!(site.network.common_conditions(), lossy, "{kind:?}");
        }
    }
}
