//! Finds out why a replica differs. Each experiment executes the log on standalone state machines, with one change.

use bytes::Bytes;
use raft_core::{LogIndex, NodeId};

use super::ledger::{Entry, Ledger, Seen};
use super::standalone::{Specification, Standalone};
use super::subject::Subject;
use super::types::Request;

/// Two orders that are equally likely stay unnoticed once in 2^31 times.
const REPETITIONS: usize = 32;
/// A change is tried before each of the last so many entries.
const POSITIONS_MAX: usize = 20;

pub(super) const NONDETERMINISM: &str = "nondeterminism. Look for the order of a `HashMap` or `HashSet`, a random number, \
    the clock, or a global variable.";

struct Experiments<'a> {
    subject: &'a Subject,
    log: Vec<&'a Entry>,
    queries: Vec<Bytes>,
}

/// What happens to the state machine at one position of the log.
#[derive(Clone, Copy, PartialEq)]
enum Change {
    Nothing,
    /// Up to there, the old program runs.
    OldProgram,
    Queries,
    /// The entries from there on are one batch.
    OneBatch,
    Restart,
    /// The process ends after it has executed the next entry.
    StopBeforeCommit,
    Capture,
    Restore,
    /// The state after this entry replaces it.
    RestoreOverOld(LogIndex),
    /// Its snapshot is read after the rest of the log was executed.
    LateRead,
}

/// The likely cause, if an experiment shows one.
pub(super) fn of_difference(
    subject: &Subject,
    ledger: &Ledger,
    node: NodeId,
    index: LogIndex,
) -> Option<String> {
    let log: Vec<_> = ledger.log.range(..=index).map(|(_, entry)| entry).collect();
    let positions = log.len().saturating_sub(POSITIONS_MAX)..=log.len();
    let experiments = Experiments { subject, log, queries: ledger.probes() };
    let usual = experiments.results(Change::Nothing, 0).ok()?;
    let matters = |change, at| {
        experiments.results(change, at).is_ok_and(|it| !experiments.agree(&usual, &it))
    };
    if (0..REPETITIONS).any(|_| matters(Change::Nothing, 0)) {
        return Some(NONDETERMINISM.to_owned());
    }
    let of_node =
        |seen| ledger.observations.iter().filter(move |it| it.node == node && it.seen == seen);
    let restored = of_node(Seen::Restored).map(|it| it.index).rfind(|&it| it <= index);
    let is_on_disk = subject.new.is_on_disk();
    let mut changes = Vec::from_iter(subject.old.as_ref().map(|_| Change::OldProgram));
    changes.extend([Change::Queries, Change::OneBatch, Change::Capture]);
    if is_on_disk && of_node(Seen::Opened).count() > 1 {
        changes.extend([Change::Restart, Change::StopBeforeCommit]);
    }
    changes.extend(
        restored
            .into_iter()
            .flat_map(|at| [Change::Restore, Change::RestoreOverOld(at), Change::LateRead]),
    );
    // A change of the program includes a restart.
    let is_only_restart =
        |change, at| change == Change::OldProgram && is_on_disk && matters(Change::Restart, at);
    let found = changes
        .into_iter()
        .find(|&it| positions.clone().any(|at| matters(it, at) && !is_only_restart(it, at)));
    let of_settings =
        "a result or the state depends on a setting of the node. Put it into a command.";
    let other = subject.of_node.as_ref().map(|_| of_settings.to_owned());
    found.map(|change| change.as_cause(node)).or(other)
}

impl Change {
    fn as_cause(self, node: NodeId) -> String {
        let restarted = |why| format!("node {node} differs since it has restarted. {why}");
        let restored =
            |why| format!("node {node} differs since it was restored from a snapshot. {why}");
        match self {
            Self::Nothing => NONDETERMINISM.into(),
            Self::OldProgram => "the meaning of an old command or state has changed. The new program must behave as the old one \
                until the cluster switches: use `Upgrade` or `DiskMachine::upgrade`.".into(),
            Self::Queries => "a query changes the state. Only one replica gets a query: make it a command.".into(),
            Self::OneBatch => "results depend on where batches end. A command must see all earlier ones.".into(),
            Self::Capture => "taking a snapshot changes the state. Each node takes them at other entries.".into(),
            Self::Restart => restarted("A part of the state is only in memory, or `applied` is not the index of the data."),
            Self::StopBeforeCommit => restarted("The applied index is stored apart from the data: write both atomically."),
            Self::Restore => restored("Snapshots lack a part of the state, or `restore` does not load it."),
            Self::RestoreOverOld(_) => restored("The restore keeps old state: it must replace everything."),
            Self::LateRead => restored("Later commands change a captured state: fix its view in `capture`."),
        }
    }
}

impl Experiments<'_> {
    /// The outputs of the last entries, and the digest and the answers after them.
    fn results(&self, change: Change, at: usize) -> Result<Vec<Seen>, String> {
        let Subject { old, new, .. } = self.subject;
        let first = old.as_ref().filter(|_| change == Change::OldProgram).unwrap_or(new);
        let (mut machine, mut seen) = (Standalone::open(&**first)?, Vec::new());
        let (before, after) = self.log.split_at(at);
        if change == Change::OldProgram && before.iter().any(|it| it.is_planned_switch()) {
            return Err("the old program never runs after the switch".to_owned());
        }
        execute(&mut machine, before, true, &mut seen)?;
        let mut machine = self.changed(machine, change, after)?;
        let missing = self.log.partition_point(|entry| entry.id.index <= machine.last().index);
        if missing != at {
            seen.clear();
        }
        execute(&mut machine, &self.log[missing..], change != Change::OneBatch, &mut seen)?;
        seen.push(machine.digest()?.map_or(Seen::Opened, Seen::Digest));
        seen.extend(
            self.queries
                .iter()
                .map(|it| Seen::Result(Request::Query(it.clone()), machine.answer(it))),
        );
        Ok(seen)
    }

    fn changed(
        &self,
        mut machine: Standalone,
        change: Change,
        after: &[&Entry],
    ) -> Result<Standalone, String> {
        let new = &*self.subject.new;
        match change {
            Change::Nothing | Change::OneBatch => {}
            Change::OldProgram if after.is_empty() => {}
            Change::OldProgram if !new.is_on_disk() => {
                return Err("a restart replays the log".to_owned());
            }
            Change::Queries => self.queries.iter().for_each(|query| drop(machine.answer(query))),
            Change::Restart | Change::OldProgram => return machine.reopen(new),
            Change::StopBeforeCommit => {
                after.iter().take(1).try_for_each(|it| machine.apply(it.work()).map(drop))?;
                return machine.reopen(new);
            }
            Change::Capture => drop(machine.capture()?),
            Change::Restore | Change::LateRead => {
                let (last, state) = (machine.last(), machine.capture()?);
                if change == Change::LateRead {
                    execute(&mut machine, after, true, &mut Vec::new())?;
                }
                let mut restored = Standalone::open(new)?;
                return restored.restore(last, state).map(|()| restored);
            }
            Change::RestoreOverOld(index) if index <= machine.last().index => {}
            Change::RestoreOverOld(index) => {
                let mut leader = Standalone::open(new)?;
                let covered = self.log.partition_point(|entry| entry.id.index <= index);
                execute(&mut leader, &self.log[..covered], true, &mut Vec::new())?;
                leader.flush(index)?;
                machine.restore(leader.last(), leader.capture()?)?;
            }
        }
        Ok(machine)
    }

    /// From the end: an experiment may lack the first outputs.
    fn agree(&self, usual: &[Seen], other: &[Seen]) -> bool {
        usual.iter().rev().zip(other.iter().rev()).all(|pair| match pair {
            (Seen::Result(request, one), Seen::Result(_, other)) => {
                self.subject.types.result_of(request).agree(one, other)
            }
            (Seen::Digest(one), Seen::Digest(other)) => {
                one.version != other.version || one == other
            }
            _ => true,
        })
    }
}

fn execute(
    machine: &mut Standalone,
    entries: &[&Entry],
    flushes_each: bool,
    seen: &mut Vec<Seen>,
) -> Result<(), String> {
    for entry @ Entry { id, command, .. } in entries {
        let output = machine.apply(entry.work());
        seen.push(Seen::Result(Request::Command(command.clone().unwrap_or_default()), output));
        if flushes_each {
            machine.flush(id.index)?;
        }
    }
    machine.flush(machine.last().index)
}
