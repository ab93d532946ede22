//! Makes the planned faults happen.

use std::sync::Arc;
use std::time::Duration;

use bench::machine_faults::{MachineFault, MachineFaults};
use fastrand::Rng;
use rustix::process::Signal;
use tokio::time::sleep;

use crate::links::{DisturbedLinks, LinkFault};
use crate::nodes::{Nodes, id_of};
use crate::operators::Operators;
use crate::schedule::{FaultKind, PlannedFault};
use crate::timeline::Timeline;

/// Everything that faults act upon.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) links: Arc<DisturbedLinks>,
    /// `None` if this machine cannot compile the library for them.
    pub(crate) machines: Option<MachineFaults>,
    pub(crate) operators: Arc<Operators>,
    pub(crate) timeline: Arc<Timeline>,
}

impl Faults {
    /// Waits until a fault is due, makes it happen, and ends it. An error is something that no fault
    /// explains. What needs a node does not happen while other faults act upon all of them.
    pub(crate) async fn inject(self, fault: PlannedFault) -> anyhow::Result<()> {
        let PlannedFault { kind, after, lasts, seed } = fault;
        let rng = &mut Rng::with_seed(seed);
        sleep(after).await;
        match kind {
            FaultKind::Loss
            | FaultKind::Delay
            | FaultKind::Reordering
            | FaultKind::Duplication
            | FaultKind::Throttling
            | FaultKind::Cut
            | FaultKind::OneWayCut => {
                self.disturb_links(kind, rng, lasts).await;
                Ok(())
            }
            FaultKind::Kill | FaultKind::Pause | FaultKind::OtherRelease => {
                self.interrupt(kind, rng, lasts).await
            }
            FaultKind::SlowDisk => {
                self.damage_machine(kind, MachineFault::SlowSyncs, rng, lasts).await
            }
            FaultKind::FailingDisk => {
                self.damage_machine(kind, MachineFault::FailingSyncs, rng, lasts).await
            }
            FaultKind::FullDisk => self.damage_machine(kind, MachineFault::Full, rng, lasts).await,
            FaultKind::WrongTime => {
                let fault =
                    if rng.bool() { MachineFault::ClockAhead } else { MachineFault::ClockBehind };
                self.damage_machine(kind, fault, rng, lasts).await
            }
            FaultKind::Transfer => self.operators.transfer(&self.timeline, rng).await,
            FaultKind::Addition => self.operators.add(&self.timeline).await,
            FaultKind::Removal => self.operators.remove(&self.timeline, rng).await,
            FaultKind::Replacement => self.operators.replace(&self.timeline, rng, None).await,
            FaultKind::Damage => self.operators.replace(&self.timeline, rng, Some(lasts)).await,
        }
    }

    /// Ends what is left of faults that were aborted.
    pub(crate) async fn end_all(&self) -> anyhow::Result<()> {
        for place in self.nodes.members() {
            if let Some(machines) = &self.machines {
                machines.set(place, MachineFault::None)?;
            }
            self.nodes.signal(place, Signal::CONT).await?;
        }
        Ok(())
    }

    async fn disturb_links(&self, kind: FaultKind, rng: &mut Rng, lasts: Duration) {
        if let Some(fault) = LinkFault::random(kind, rng, &self.nodes.members()) {
            let details = fault.describe();
            let _active = self.links.begin(fault);
            self.timeline.during(kind, &details, sleep(lasts)).await;
        }
    }

    /// Kills or stops a process, and lets it run again.
    async fn interrupt(
        &self,
        kind: FaultKind,
        rng: &mut Rng,
        lasts: Duration,
    ) -> anyhow::Result<()> {
        let Some(node) = self.nodes.reserve_member(rng).await else { return Ok(()) };
        let place = node.place;
        let interruption = async {
            if kind != FaultKind::Pause {
                self.nodes.kill(place).await?;
                if kind == FaultKind::OtherRelease {
                    self.nodes.change_release(place);
                }
                sleep(lasts).await;
                self.nodes.start(place).await
            } else {
                self.nodes.signal(place, Signal::STOP).await?;
                sleep(lasts).await;
                self.nodes.signal(place, Signal::CONT).await
            }
        };
        self.timeline.during(kind, &format!("node {}", id_of(place)), interruption).await
    }

    /// Gives a node a fault of its machine. A node whose disk fails ends, and is started again afterwards.
    async fn damage_machine(
        &self,
        kind: FaultKind,
        fault: MachineFault,
        rng: &mut Rng,
        lasts: Duration,
    ) -> anyhow::Result<()> {
        let Some(machines) = &self.machines else { return Ok(()) };
        let Some(node) = self.nodes.reserve_member(rng).await else { return Ok(()) };
        let place = node.place;
        if matches!(fault, MachineFault::FailingSyncs | MachineFault::Full) {
            self.nodes.expect_failure(place);
        }
        let damage = async {
            machines.set(place, fault)?;
            sleep(lasts).await;
            machines.set(place, MachineFault::None)?;
            self.nodes.start(place).await
        };
        self.timeline.during(kind, &format!("node {}", id_of(place)), damage).await
    }
}
