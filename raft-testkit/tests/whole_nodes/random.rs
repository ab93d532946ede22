//! Random sequences of what a test can do to whole nodes. The search for listed mistakes includes this file.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{FollowerProposals, Prng};
use raft_testkit::{Cluster, Crash, PortCall, Timers};

const NODES: [u64; 3] = [1, 2, 3];
const STEPS: usize = 80;
const SECOND: Duration = Duration::from_secs(1);

/// The calls after whose failure a node stops, or does not start.
const FATAL: [PortCall; 7] = [
    PortCall::Recover,
    PortCall::Persist,
    PortCall::Compact,
    PortCall::Fetch,
    PortCall::Apply,
    PortCall::Flush,
    PortCall::Restore,
];
/// Those after whose failure it continues.
const HARMLESS: [PortCall; 4] = [
    PortCall::Capture,
    PortCall::CreateSnapshot,
    PortCall::ReceiveSnapshot,
    PortCall::RemoveSnapshot,
];

struct Run {
    c: Cluster,
    prng: Prng,
    /// The fatal call that fails next at a node, and how many of its kind came before.
    failing: BTreeMap<u64, (PortCall, u64)>,
    failed: BTreeSet<PortCall>,
}

/// Returns the fatal calls that have failed. Panics if a rule is violated.
pub(crate) fn run(seed: u64) -> BTreeSet<PortCall> {
    let c = Cluster::new(NODES.len()).whole_nodes().seed(seed).keep(0).timers(Timers::On);
    let c = c.follower_proposals(FollowerProposals::Forward);
    let mut run = Run { c, prng: Prng::new(seed), failing: BTreeMap::new(), failed: [].into() };
    run.c.elect(1);
    for _ in 0..STEPS {
        run.act();
        run.wait();
        run.check_stops(seed);
    }
    run.c.heal();
    NODES.into_iter().for_each(|node| run.release(node));
    let converges = |_| {
        run.c.run_for(SECOND);
        run.check_stops(seed);
        let totals = NODES.map(|node| run.c.machine(node).total());
        run.c.converged().is_ok() && totals == [totals[0]; NODES.len()]
    };
    assert!((0..30).any(converges), "nodes agree soon after the faults: seed {seed}");
    run.failed
}

impl Run {
    fn act(&mut self) {
        let (c, node) = (&mut self.c, *self.prng.pick(&NODES));
        match self.prng.below(16) {
            0 => c.pause(node),
            1 => c.cut_off(node),
            2 => c.heal(),
            3 => match self.prng.below(4) {
                0 => c.disk_by_hand(node),
                1 => c.apply_by_hand(node),
                2 => c.snapshots_by_hand(node),
                _ => c.apply_takes(node, SECOND / 10),
            },
            4 | 5 => self.release(node),
            6 | 7 => {
                c.resume(node);
                if self.failed_call(node).is_none() {
                    self.c.compact(node);
                }
            }
            8 => c.fail_next(node, *self.prng.pick(&HARMLESS)),
            9 if !self.failing.contains_key(&node) => {
                let call = *self.prng.pick(&FATAL);
                self.failing.insert(node, (call, c.calls(node, call)));
                c.fail_next(node, call);
            }
            10 => {
                c.crash(node, Crash::Keep(self.prng.index_below(3)));
                self.wait();
                self.restart(node);
            }
            _ => _ = c.propose(node, "add 1"),
        }
    }

    fn wait(&mut self) {
        self.c.run_for(Duration::from_millis(*self.prng.pick(&[0, 5, 50, 400])));
    }

    /// Nothing holds the node up any more.
    fn release(&mut self, node: u64) {
        self.c.resume(node);
        self.c.disk_at_once(node);
        self.c.apply_at_once(node);
        self.c.snapshots_at_once(node);
    }

    fn restart(&mut self, node: u64) {
        while let Err(error) = self.c.try_restart_whole(node) {
            assert!(self.take_failed(node).is_some(), "nodes start again: {node}: {error}");
        }
    }

    /// Exactly those nodes stop at which a fatal call has failed. They are started again.
    fn check_stops(&mut self, seed: u64) {
        while let Some((node, call)) =
            NODES.into_iter().find_map(|node| Some((node, self.take_failed(node)?)))
        {
            self.release(node);
            self.c.run_for(SECOND);
            assert!(
                self.c.stop_reason(node).is_some(),
                "a failed call of the storage stops its node: {call:?} of {node}, seed {seed}"
            );
            self.restart(node);
        }
        for node in NODES {
            let reason = self.c.stop_reason(node);
            assert!(reason.is_none(), "only such calls stop a node: {reason:?}, seed {seed}");
        }
    }

    /// The fatal call that has failed at a node, if one has.
    fn failed_call(&self, node: u64) -> Option<PortCall> {
        let (call, before) = *self.failing.get(&node)?;
        (self.c.calls(node, call) > before).then_some(call)
    }

    fn take_failed(&mut self, node: u64) -> Option<PortCall> {
        let call = self.failed_call(node)?;
        self.failing.remove(&node);
        self.failed.insert(call);
        Some(call)
    }
}

#[test]
fn nodes_keep_the_rules_whichever_call_fails() {
    assert_eq!((0..20).flat_map(run).collect::<BTreeSet<_>>(), BTreeSet::from(FATAL));
}
