//! The requests and the faults of one run, and their text.

use raft_core::{NodeId, Prng};
use serde_json::Value;

use super::disruption::Disruption;
use super::subject::Subject;
use super::types::{Encoded, Request, Types};

/// No step of a written plan is later, or lasts longer.
const MILLIS_MAX: u64 = 3_600_000;

/// As text: `seed 7 nodes 3`, and lines such as `20 ms node 1 command "Take"` or `25 ms node 2 crash 300`.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Plan {
    /// Of the delays and the election timeouts.
    pub(super) seed: u64,
    pub(super) nodes: u64,
    /// By their time. Node 1 leads at time zero.
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Step {
    pub(super) at_millis: u64,
    pub(super) node: NodeId,
    pub(super) action: Action,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Action {
    /// A client begins with the node of the step. The number is the seed that the generator had.
    Send(Encoded, u64),
    /// For so many milliseconds.
    Disrupt(Disruption, u64),
}

impl Plan {
    pub(super) fn of_seed(subject: &Subject, seed: u64) -> Self {
        // Not the numbers of the run itself.
        let prng = &mut Prng::new(seed ^ 0xA076_1D64_78BD_642F);
        let nodes = if prng.one_in(5) { 5 } else { 3 };
        let seeds: Vec<u64> = (0..subject.requests).map(|_| prng.next_u64()).collect();
        let (requests_per_fault, mut at_millis) = (*prng.pick(&[4, 8, 16]), 0);
        let mut plan = Self { seed, nodes, steps: Vec::new() };
        for (request, seed) in subject.generator.requests(&seeds).into_iter().zip(seeds) {
            let fault = prng.one_in(requests_per_fault).then(|| {
                let kind =
                    Disruption::random(prng, !subject.tasks.is_empty(), subject.follow.is_some());
                // A leader is replaced only after an election.
                let least = if kind == Disruption::IsolateLeader { 2_000 } else { 0 };
                Action::Disrupt(kind, least.max(*prng.pick(&[50, 500, 1_000, 2_000])))
            });
            for action in fault.into_iter().chain([Action::Send(request, seed)]) {
                // Half of the steps meet the one before while that is in progress.
                let gap_max = *prng.pick(&[8, 400]);
                at_millis += prng.below(gap_max);
                plan.steps.push(Step { at_millis, node: NodeId(1 + prng.below(nodes)), action });
            }
        }
        if subject.old.is_some() {
            plan.add_upgrade(prng);
        }
        plan
    }

    /// Node by node, sometimes with a rollback. At least a quarter of the run follows the switch.
    fn add_upgrade(&mut self, prng: &mut Prng) {
        let first = prng.below(self.nodes);
        let mut order: Vec<_> = (0..self.nodes).map(|it| (it, Disruption::Upgrade)).collect();
        if prng.one_in(2) {
            order.push((0, Disruption::RollBack));
        }
        order.push((0, Disruption::Switch));
        let mut times: Vec<_> =
            order.iter().map(|_| prng.below(self.millis() * 3 / 4 + 1)).collect();
        times.sort_unstable();
        for ((offset, kind), at_millis) in order.into_iter().zip(times) {
            let node = NodeId(1 + (first + offset) % self.nodes);
            self.steps.push(Step { at_millis, node, action: Action::Disrupt(kind, 50) });
        }
        self.steps.sort_by_key(|step| step.at_millis);
    }

    pub(super) fn millis(&self) -> u64 {
        self.steps.last().map_or(0, |step| step.at_millis)
    }

    pub(super) fn write(&self, types: &Types) -> String {
        let lines = self.steps.iter().map(|Step { at_millis, node, action }| {
            let action = match action {
                Action::Send(Request::Command(it), _) => {
                    format!("command {}", types.command.write(it))
                }
                Action::Send(Request::Query(it), _) => format!("query {}", types.query.write(it)),
                Action::Disrupt(kind, millis) => {
                    format!("{} {millis}", serde_json::json!(kind).as_str().unwrap_or_default())
                }
            };
            format!("{at_millis} ms node {node} {action}\n")
        });
        format!("seed {} nodes {}\n{}", self.seed, self.nodes, lines.collect::<String>())
    }

    pub(super) fn read(types: &Types, text: &str) -> Result<Self, String> {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let mut lines = lines.filter(|line| !line.is_empty());
        let first = lines.next().unwrap_or_default();
        let plan = match words(first) {
            (["seed", seed, "nodes", nodes], "") => seed.parse().ok().zip(nodes.parse().ok()),
            _ => None,
        };
        let Some((seed, nodes @ 3..=9)) = plan else {
            return Err(format!(
                "`{first}`: begin with a line such as `seed 7 nodes 3`, with 3 to 9 nodes"
            ));
        };
        let step =
            |line| Step::read(types, nodes, line).map_err(|error| format!("`{line}`: {error}"));
        let mut steps = lines.map(step).collect::<Result<Vec<_>, _>>()?;
        steps.sort_by_key(|step| step.at_millis);
        Ok(Self { seed, nodes, steps })
    }
}

impl Step {
    fn read(types: &Types, nodes: u64, line: &str) -> Result<Self, String> {
        let ([at, "ms", "node", node, kind], rest) = words(line) else {
            return Err("write a step like `25 ms node 2 crash 300`".to_owned());
        };
        let number = |text: &str, least, most| {
            let number = text.parse().ok().filter(|it| (least..=most).contains(it));
            number.ok_or_else(|| format!("`{text}` is no number from {least} to {most}"))
        };
        let action = match kind {
            "command" => Action::Send(Request::Command(types.command.read(rest)?), 0),
            "query" => Action::Send(Request::Query(types.query.read(rest)?), 0),
            _ => {
                let kind = serde_json::from_value(Value::from(kind));
                let kind = kind.map_err(|error| format!("{error}, `command`, `query`"))?;
                Action::Disrupt(kind, number(rest, 0, 60_000)?)
            }
        };
        Ok(Self {
            at_millis: number(at, 0, MILLIS_MAX)?,
            node: NodeId(number(node, 1, nodes)?),
            action,
        })
    }
}

/// The first words of a line, and the rest.
fn words<const COUNT: usize>(mut line: &str) -> ([&str; COUNT], &str) {
    let words = [(); COUNT].map(|()| {
        let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        line = rest.trim_start();
        word
    });
    (words, line)
}
