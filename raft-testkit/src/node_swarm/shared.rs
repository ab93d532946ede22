//! What all parts of a run share: the random numbers, the counts, the log of events, and the first
//! violation.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::{LogId, LogIndex, NodeId, Prng, Timestamp};
use tokio::time::Instant;

use super::handle_records::HandleRecords;
use super::statistics::NodeStatistics;

/// How many of the last events a failure shows.
const EVENTS_SHOWN: usize = 60;
static PRINTS_EVENTS: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("RAFT_PRINT_EVENTS").is_some());

/// Shared by the parts of one run. All of them run on one thread.
#[derive(Debug)]
pub struct Shared {
    /// In the time of the runtime, which is paused: it advances when every task waits, and never by itself.
    begun: Instant,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    prng: Prng,
    statistics: NodeStatistics,
    events: VecDeque<String>,
    /// The entry at each index that any node has applied, from index 1 on.
    applied: Vec<Option<AppliedEntry>>,
    records: HandleRecords,
    violation: Option<String>,
    /// Whether the faults have ended.
    faults_ended: bool,
    /// Of everything that was delivered and applied: equal runs have equal digests.
    digest: DefaultHasher,
}

/// What a node has applied at an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct AppliedEntry {
    id: LogId,
    command: u64,
    by: NodeId,
}

impl Shared {
    /// Begins a run now, with the random numbers of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            begun: Instant::now(),
            state: Mutex::new(State {
                prng: Prng::new(seed),
                statistics: NodeStatistics::default(),
                events: VecDeque::new(),
                applied: Vec::new(),
                records: HandleRecords::default(),
                violation: None,
                faults_ended: false,
                digest: DefaultHasher::new(),
            }),
        }
    }

    /// The time of the run: virtual, and zero at its beginning.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp(0).after(self.elapsed())
    }

    /// Draws random numbers.
    pub fn random<T>(&self, draw: impl FnOnce(&mut Prng) -> T) -> T {
        draw(&mut self.state().prng)
    }

    /// A number below `bound`.
    #[must_use]
    pub fn below(&self, bound: u64) -> u64 {
        self.random(|prng| prng.below(bound))
    }

    /// A number of milliseconds in a range.
    #[must_use]
    pub fn millis(&self, range: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(range.start + self.below(range.end - range.start))
    }

    /// True with the probability `1 / count`.
    #[must_use]
    pub fn one_in(&self, count: u64) -> bool {
        self.random(|prng| prng.one_in(count))
    }

    /// Counts events.
    pub fn count(&self, count: impl FnOnce(&mut NodeStatistics)) {
        count(&mut self.state().statistics);
    }

    /// How often each kind of event happened.
    #[must_use]
    pub fn statistics(&self) -> NodeStatistics {
        self.state().statistics
    }

    /// Adds a line to the log of events. With the variable `RAFT_PRINT_EVENTS`, it also goes to standard error.
    pub fn log(&self, event: fmt::Arguments<'_>) {
        let line = format!("{:>9.3} s  {event}", self.elapsed().as_secs_f64());
        if *PRINTS_EVENTS {
            // The run does not depend on its output.
            let _ = writeln!(io::stderr(), "{line}");
        }
        let mut state = self.state();
        line.hash(&mut state.digest);
        if state.events.len() == EVENTS_SHOWN {
            state.events.pop_front();
        }
        state.events.push_back(line);
    }

    /// The last events, one line each.
    #[must_use]
    pub fn events(&self) -> Vec<String> {
        self.state().events.iter().cloned().collect()
    }

    /// The faults have ended.
    pub fn end_faults(&self) {
        self.log(format_args!("the faults have ended"));
        self.state().faults_ended = true;
    }

    /// Undoes [`Shared::end_faults`].
    pub(super) fn begin_faults(&self) {
        self.state().faults_ended = false;
    }

    /// Whether [`Shared::end_faults`] was called.
    #[must_use]
    pub fn faults_ended(&self) -> bool {
        self.state().faults_ended
    }

    /// Something happened that equal runs have in common.
    pub(super) fn digest(&self, happened: impl Hash) {
        happened.hash(&mut self.state().digest);
    }

    /// A number that only equal runs have in common.
    #[must_use]
    pub fn final_digest(&self) -> u64 {
        self.state().digest.finish()
    }

    /// Records the violation of a rule. Only the first one counts: later ones are consequences.
    pub fn violate(&self, rule: &str, observed: &str) {
        self.state().violation.get_or_insert_with(|| format!("{rule}: {observed}"));
    }

    /// The first violation: the rule, a colon, and what was observed.
    #[must_use]
    pub fn violation(&self) -> Option<String> {
        self.state().violation.clone()
    }

    /// A node applied a command: the others must apply the same one at this index (Raft §5.4.3).
    pub(super) fn on_applied(&self, by: NodeId, id: LogId, command: u64) {
        if let Some((rule, observed)) = self.records(|all| all.on_applied(by, id, command)) {
            self.violate(rule, &observed);
        }
        let mut state = self.state();
        state.statistics.applied += 1;
        (by, id, command).hash(&mut state.digest);
        let place = usize::try_from(id.index.get()).unwrap_or(usize::MAX);
        if state.applied.len() <= place {
            state.applied.resize(place + 1, None);
        }
        let applied = AppliedEntry { id, command, by };
        let earlier = *state.applied[place].get_or_insert(applied);
        if (earlier.id, earlier.command) != (id, command) {
            drop(state);
            let observed = format!(
                "node {} applied command {} at entry {}, node {by} command {command} at entry {id}",
                earlier.by, earlier.command, earlier.id
            );
            self.violate("all nodes apply the same entries", &observed);
        }
    }

    /// The commands that nodes have applied, in their order.
    pub(super) fn applied_commands(&self) -> Vec<u64> {
        self.state().applied.iter().flatten().map(|entry| entry.command).collect()
    }

    /// The first command that a node has applied at this index or after it.
    pub(super) fn first_command_from(&self, index: LogIndex) -> Option<(LogId, u64)> {
        let state = self.state();
        let later = state.applied.get(usize::try_from(index.get()).ok()?..)?;
        later.iter().flatten().next().map(|entry| (entry.id, entry.command))
    }

    pub(super) fn records<T>(&self, access: impl FnOnce(&mut HandleRecords) -> T) -> T {
        access(&mut self.state().records)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
