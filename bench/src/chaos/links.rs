//! The links between the nodes, and what disturbs them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fastrand::Rng;
use raft_server::loopback_proxy::LinkConditions;

use crate::schedule::FaultKind;

/// The longest delay of a datagram.
const DELAY_MAX: Duration = Duration::from_secs(2);
/// A throttled link loses datagrams that would wait longer than this.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(300);

/// A link from the node at the first place to that at the second one.
type Link = (usize, usize);

/// A fault of some links.
#[derive(Clone, Debug)]
pub(crate) struct LinkFault {
    links: BTreeSet<Link>,
    effect: Effect,
    /// When each throttled link has sent what waits for it.
    free_at: BTreeMap<Link, Duration>,
}

#[derive(Clone, PartialEq, Debug)]
enum Effect {
    Loss { probability: f64 },
    Delay { least: Duration },
    Reordering { probability: f64 },
    Duplication { probability: f64 },
    Throttling { bytes_per_second: f64 },
    Cut,
}

impl LinkFault {
    /// A random fault of this kind between some nodes; `None` if the kind is not one of links.
    pub(crate) fn random(kind: FaultKind, rng: &mut Rng, nodes: &[usize]) -> Option<Self> {
        let effect = match kind {
            FaultKind::Loss => Effect::Loss { probability: 0.05 + 0.45 * rng.f64() },
            FaultKind::Delay => Effect::Delay { least: Duration::from_millis(rng.u64(1..40)) },
            FaultKind::Reordering => Effect::Reordering { probability: 0.5 * rng.f64() },
            FaultKind::Duplication => Effect::Duplication { probability: 0.5 * rng.f64() },
            FaultKind::Throttling => {
                Effect::Throttling { bytes_per_second: 1e3 * rng.u64(20..500) as f64 }
            }
            FaultKind::Cut | FaultKind::OneWayCut => Effect::Cut,
            FaultKind::Kill
            | FaultKind::Pause
            | FaultKind::SlowDisk
            | FaultKind::FailingDisk
            | FaultKind::FullDisk
            | FaultKind::WrongTime
            | FaultKind::Transfer
            | FaultKind::Addition
            | FaultKind::Removal
            | FaultKind::Replacement
            | FaultKind::Damage
            | FaultKind::OtherRelease => return None,
        };
        let mut nodes = nodes.to_vec();
        rng.shuffle(&mut nodes);
        // One node and the others, or a minority and the others.
        let (some, others) = nodes.split_at(rng.usize(1..=(nodes.len() / 2).max(1)));
        let between = some.iter().flat_map(|from| others.iter().map(move |to| (*from, *to)));
        let mut links: BTreeSet<Link> = between.collect();
        let reversed =
            |links: &BTreeSet<Link>| links.iter().map(|(from, to)| (*to, *from)).collect();
        if kind != FaultKind::OneWayCut {
            links.append(&mut reversed(&links));
        } else if rng.bool() {
            links = reversed(&links);
        }
        Some(Self { links, effect, free_at: BTreeMap::new() })
    }

    /// What happens, for the log of the run.
    pub(crate) fn describe(&self) -> String {
        let links: Vec<_> =
            self.links.iter().map(|(from, to)| format!("{}->{}", from + 1, to + 1)).collect();
        format!("{:?} on {}", self.effect, links.join(" "))
    }

    /// Changes the delays of the copies of a datagram.
    fn apply(
        &mut self,
        copies: &mut Vec<Duration>,
        link: Link,
        bytes: usize,
        now: Duration,
        rng: &mut Rng,
    ) {
        match &self.effect {
            Effect::Cut => copies.clear(),
            Effect::Loss { probability } => copies.retain(|_| rng.f64() >= *probability),
            Effect::Delay { least } => {
                for delay in copies {
                    // Pareto's distribution with an exponent of 1.5: one in 30 takes ten times as long.
                    let factor = (1.0 - rng.f64()).powf(-1.0 / 1.5);
                    *delay = (*delay + least.mul_f64(factor.min(1e4))).min(DELAY_MAX);
                }
            }
            Effect::Reordering { probability } => {
                for delay in copies {
                    if rng.f64() < *probability {
                        *delay += Duration::from_millis(rng.u64(1..20));
                    }
                }
            }
            Effect::Duplication { probability } => {
                if let Some(first) = copies.first().copied()
                    && rng.f64() < *probability
                {
                    copies.push(first + Duration::from_millis(rng.u64(0..20)));
                }
            }
            Effect::Throttling { bytes_per_second } => {
                let free_at = self.free_at.entry(link).or_default();
                let begins = now.max(*free_at);
                if begins - now > QUEUE_TIME_MAX {
                    copies.clear();
                } else {
                    *free_at = begins + Duration::from_secs_f64(bytes as f64 / *bytes_per_second);
                    copies.iter_mut().for_each(|delay| *delay += *free_at - now);
                }
            }
        }
    }
}

/// The links of a cluster. Without a fault each datagram arrives once, at once.
#[derive(Debug)]
pub(crate) struct DisturbedLinks {
    begun: Instant,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    rng: Rng,
    faults: BTreeMap<u64, LinkFault>,
    next_fault: u64,
}

/// A fault in progress. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct ActiveLinkFault {
    links: Arc<DisturbedLinks>,
    fault: u64,
}

impl DisturbedLinks {
    pub(crate) fn new(seed: u64) -> Self {
        let state = State { rng: Rng::with_seed(seed), faults: BTreeMap::new(), next_fault: 0 };
        Self { begun: Instant::now(), state: Mutex::new(state) }
    }

    pub(crate) fn begin(self: &Arc<Self>, fault: LinkFault) -> ActiveLinkFault {
        let mut state = self.state();
        let id = state.next_fault;
        state.next_fault += 1;
        state.faults.insert(id, fault);
        ActiveLinkFault { links: Arc::clone(self), fault: id }
    }

    fn deliveries_at(&self, now: Duration, link: Link, bytes: usize) -> Vec<Duration> {
        let State { rng, faults, .. } = &mut *self.state();
        let mut copies = vec![Duration::ZERO];
        for fault in faults.values_mut().filter(|fault| fault.links.contains(&link)) {
            fault.apply(&mut copies, link, bytes, now, rng);
        }
        copies
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LinkConditions for DisturbedLinks {
    fn deliveries(&self, from: usize, to: usize, bytes: usize) -> Vec<Duration> {
        self.deliveries_at(self.begun.elapsed(), (from, to), bytes)
    }
}

impl Drop for ActiveLinkFault {
    fn drop(&mut self) {
        self.links.state().faults.remove(&self.fault);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1);
    const LINK: Link = (0, 1);

    fn links_with(effects: &[Effect]) -> (Arc<DisturbedLinks>, Vec<ActiveLinkFault>) {
        let links = Arc::new(DisturbedLinks::new(3));
        let fault = |effect: &Effect| LinkFault {
            links: [LINK].into(),
            effect: effect.clone(),
            free_at: BTreeMap::new(),
        };
        let active = effects.iter().map(|effect| links.begin(fault(effect))).collect();
        (links, active)
    }

    /// The numbers of datagrams of 1000 that arrive never, once and twice.
    fn arrivals(links: &DisturbedLinks) -> [usize; 3] {
        let mut counts = [0; 3];
        for _ in 0..1000 {
            counts[links.deliveries_at(NOW, LINK, 100).len()] += 1;
        }
        counts
    }

    #[test]
    fn fault_affects_its_links_until_it_ends() {
        let (links, active) = links_with(&[Effect::Cut]);
        assert!(links.deliveries_at(NOW, LINK, 100).is_empty());
        assert_eq!(links.deliveries_at(NOW, (1, 0), 100), [Duration::ZERO]);
        drop(active);
        assert_eq!(links.deliveries_at(NOW, LINK, 100), [Duration::ZERO]);
    }

    #[test]
    fn faults_of_one_link_add_up() {
        let loss = Effect::Loss { probability: 0.5 };
        let (links, _active) = links_with(std::slice::from_ref(&loss));
        let [lost, once, twice] = arrivals(&links);
        assert!((400..600).contains(&lost) && once > 0 && twice == 0, "{lost} {once} {twice}");
        let (links, _active) = links_with(&[Effect::Duplication { probability: 1.0 }, loss]);
        let [lost, once, twice] = arrivals(&links);
        assert!((200..300).contains(&lost) && once > 400 && twice > 200, "{lost} {once} {twice}");
    }

    #[test]
    fn some_delays_are_far_longer_than_most() {
        let least = Duration::from_millis(10);
        let (links, _active) = links_with(&[Effect::Delay { least }]);
        let delay = |_| links.deliveries_at(NOW, LINK, 100)[0];
        let mut delays: Vec<_> = (0..1000).map(delay).collect();
        delays.sort_unstable();
        assert!(delays[0] >= least && delays[500] < 2 * least, "{:?}", delays[500]);
        assert!((10 * least..=DELAY_MAX).contains(&delays[999]), "{:?}", delays[999]);
    }

    #[test]
    fn throttled_link_delays_datagrams_and_loses_those_that_do_not_fit() {
        let (links, _active) = links_with(&[Effect::Throttling { bytes_per_second: 1e4 }]);
        let arrived: Vec<_> = (0..10).map(|_| links.deliveries_at(NOW, LINK, 1000)).collect();
        let delays = [100, 200, 300, 400].map(|millis| vec![Duration::from_millis(millis)]);
        assert_eq!(arrived[..4], delays);
        assert!(arrived[4..].iter().all(Vec::is_empty), "{arrived:?}");
        let later = links.deliveries_at(NOW + Duration::from_secs(1), LINK, 1000);
        assert_eq!(later, [Duration::from_millis(100)]);
    }

    #[test]
    fn cut_in_one_direction_leaves_the_other_one() {
        for seed in 0..50 {
            let mut rng = Rng::with_seed(seed);
            let fault =
                |kind, rng: &mut Rng| LinkFault::random(kind, rng, &[0, 2, 4]).unwrap().links;
            let links = fault(FaultKind::OneWayCut, &mut rng);
            assert!(!links.is_empty());
            assert!(links.iter().all(|(from, to)| !links.contains(&(*to, *from))), "{links:?}");
            let links = fault(FaultKind::Cut, &mut rng);
            assert!(links.iter().all(|(from, to)| links.contains(&(*to, *from))), "{links:?}");
        }
    }
}
