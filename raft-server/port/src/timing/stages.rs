//! The stages that the request of this thread has entered.

use std::cell::RefCell;
use std::time::Instant;

use bytes::Bytes;
use raft_core::LogIndex;
use raft_server_node::EntryTimes;

/// The stages that are recorded of one request. The last one includes any further ones.
const STAGES_MAX: usize = 6;

thread_local! {
    /// Those of the request that this thread polls. They are in a box, because they move twice for each poll.
    static CURRENT: RefCell<Option<Box<Stages>>> = const { RefCell::new(None) };
}

/// What a request waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Stage {
    /// Its last bytes, the checks of rights and limits, and room in the budgets of its client.
    Admit,
    /// The confirmation of the leader that the state is fresh, and the entries up to it.
    ReadIndex,
    /// A thread for reads, and the store.
    Read,
    /// The outcome of a command whose entry this node does not know: it has failed, or another node has proposed it.
    /// Otherwise the next four stages take the place of this one.
    Replicate,
    /// A place in the log: the queue of the node, an election, or the way to the leader and back.
    Append,
    /// A quorum that has the entry on its disks.
    Commit,
    /// The state machine, with the entries before.
    Apply,
    /// The thread that serves the client.
    Respond,
}

/// What is recorded of a request while it is served.
#[derive(Debug)]
pub(super) struct Stages {
    entered: [(Stage, Instant); STAGES_MAX],
    /// At least 1.
    count: usize,
    pub(super) entry: Option<LogIndex>,
    pub(super) key: Option<Bytes>,
}

impl Stage {
    /// Its name in logs and traces.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Admit => "admit",
            Self::ReadIndex => "read_index",
            Self::Read => "read",
            Self::Replicate => "replicate",
            Self::Append => "append",
            Self::Commit => "commit",
            Self::Apply => "apply",
            Self::Respond => "respond",
        }
    }
}

/// The request that is being polled begins a stage. Has no effect if it is not timed.
pub fn enter(stage: Stage) {
    with_current(|stages| stages.enter(stage, Instant::now()));
}

/// The request that is being polled has been in a stage since before its first poll.
pub fn waited_since(stage: Stage, arrived: Instant) {
    with_current(|stages| {
        stages.entered[0].1 = arrived;
        stages.enter(stage, arrived);
    });
}

/// The command of the request that is being polled was applied as this entry.
pub fn note_entry(index: LogIndex) {
    with_current(|stages| stages.entry = Some(index));
}

/// The request that is being polled is about this key, or about a range that begins with it.
pub fn note_key(key: &Bytes) {
    with_current(|stages| stages.key = Some(key.clone()));
}

fn with_current(change: impl FnOnce(&mut Stages)) {
    CURRENT.with_borrow_mut(|current| current.as_deref_mut().map(change));
}

/// Calls `poll` with these stages as those of the thread.
pub(super) fn as_current<T>(stages: &mut Option<Box<Stages>>, poll: impl FnOnce() -> T) -> T {
    CURRENT.with_borrow_mut(|current| std::mem::swap(current, stages));
    let polled = poll();
    CURRENT.with_borrow_mut(|current| std::mem::swap(current, stages));
    polled
}

impl Stages {
    pub(super) const fn new(began: Instant) -> Self {
        Self { entered: [(Stage::Admit, began); STAGES_MAX], count: 1, entry: None, key: None }
    }

    pub(super) const fn began(&self) -> Instant {
        self.entered[0].1
    }

    fn enter(&mut self, stage: Stage, now: Instant) {
        self.entry = None;
        if self.count < STAGES_MAX && self.entered[self.count - 1].0 != stage {
            self.entered[self.count] = (stage, now);
            self.count += 1;
        }
    }

    /// Each stage with its beginning and its end, without gaps from the beginning of the request to `ended`.
    pub(super) fn intervals(
        &self,
        entry: EntryTimes,
        ended: Instant,
    ) -> Vec<(Stage, Instant, Instant)> {
        let mut entered = self.entered[..self.count].to_vec();
        if let Some((last @ Stage::Replicate, began)) = entered.last_mut()
            && let EntryTimes { appended: Some(appended), committed: Some(committed), .. } = entry
        {
            *last = Stage::Append;
            let mut earliest = *began;
            let applied = entry.applied.unwrap_or(ended);
            for (stage, began) in
                [(Stage::Commit, appended), (Stage::Apply, committed), (Stage::Respond, applied)]
            {
                earliest = began.min(ended).max(earliest);
                entered.push((stage, earliest));
            }
        }
        let ends = entered.iter().skip(1).map(|&(_, began)| began).chain([ended]);
        entered.iter().zip(ends).map(|(&(stage, began), ended)| (stage, began, ended)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_times_of_its_entry_divide_the_wait_of_a_command() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut stages = Stages::new(at(0));
        stages.enter(Stage::Replicate, at(1));
        stages.enter(Stage::Replicate, at(2));
        let millis = |entry| -> Vec<_> {
            let intervals = stages.intervals(entry, at(100)).into_iter();
            intervals.map(|(stage, from, to)| (stage.name(), (to - from).as_millis())).collect()
        };
        assert_eq!(millis(EntryTimes::default()), [("admit", 1), ("replicate", 99)]);
        let mut entry = EntryTimes::default();
        [entry.appended, entry.durable, entry.committed, entry.applied] =
            [4, 50, 80, 95].map(|it| Some(at(it)));
        let divided = [("admit", 1), ("append", 3), ("commit", 76), ("apply", 15), ("respond", 5)];
        assert_eq!(millis(entry), divided);
        // The batch of the entry has ended after the response.
        entry.applied = Some(at(120));
        let late = millis(entry);
        assert_eq!(late[3..], [("apply", 20), ("respond", 0)]);
    }
}
