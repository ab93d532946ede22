//! Opens a state machine on what a kill or a power failure can leave of its files.

use std::collections::HashSet;
use std::env;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;

use raft_core::{LogIndex, Prng};
use raft_storage::conformance::system_calls::{Call, Disk, Image, Kept, Operation, Strace};
use serde::{Deserialize, Serialize};

use super::child::{self, Children};
use super::finding::Finding;
use super::replica::{Difference, Observation, Replica, Requests, empty, entry};
use super::subject::Subject;
use super::traced_run::{self, MACHINE, Progress, TRACED, commands_up_to};

const TRACE: &str = "trace";
/// The commands that are applied to each recovered state.
const FOLLOWING_COMMANDS: usize = 2;
/// Power failures that keep a random part of the unsynced changes; at least one after each call.
const RANDOM_FAILURES: usize = 500;
/// How the files end that SQLite and LMDB use as shared memory. The first process that opens one resets it.
const SHARED_MEMORY: [&str; 3] = ["-shm", "lock.mdb", "-lock"];

const NO_RECOVERY: &str =
    "the state machine does not recover from an interrupted change of its files";
const NOT_WRITTEN: &str = "missing write: the files lack an index that was reported as durable";
const NOT_ATOMIC: &str =
    "the applied index is not stored atomically with the data, or some data is not stored";

#[derive(Serialize, Deserialize)]
enum Job {
    Record,
    /// In a child, since damaged files may make an engine hang or abort.
    Recover,
}

/// Compares recovered state machines with a run without failures.
struct Recoveries<'a> {
    subject: &'a dyn Subject,
    requests: &'a Requests,
    directory: &'a Path,
    /// That run after each number of commands.
    expected: Vec<Observation>,
}

/// What is wrong with a recovered state machine.
enum Defect {
    Fails(Finding),
    Behind(LogIndex),
    Differs { opened_at: LogIndex, at: LogIndex, difference: Difference },
}

/// Runs commands, captures, a restart and a restore under `strace`. Then opens the state machine on what a kill or a
/// power failure after each system call can leave. Returns the number of those states.
///
/// # Errors
/// The state machine does not open, is behind the index that it reported as durable, or lacks the state of its
/// applied index. Or it cannot be checked: `strace` is missing, or does not show how the files change.
pub fn check_syncs(subject: &dyn Subject) -> Result<usize, Finding> {
    let parent = |children: &Children| {
        Strace::probe()?;
        let (program, requests) = (env::current_exe()?, Requests::of(subject)?);
        let traced = Strace::new(children.directory.join(TRACE)).command(&[], &program);
        children.run::<usize>(traced, &(Job::Record, &requests))?;
        children.run(Command::new(program), &(Job::Recover, &requests))
    };
    child::check(parent, |directory, (job, requests)| match job {
        Job::Record => traced_run::run(subject, &requests, directory).map(|()| 0),
        Job::Recover => {
            let calls = Strace::new(directory.join(TRACE)).calls_below(&directory.join(TRACED))?;
            check_model(&calls, directory)?;
            Recoveries::new(subject, &requests, directory)?.after_each(&calls)
        }
    })
}

/// Checks that the recorded calls explain the real files.
fn check_model(calls: &[Call], directory: &Path) -> Result<(), Finding> {
    let unseen = |path: &Path, means: &str| {
        Err(Finding::unchecked(format!(
            "{} is changed through {means}, which the model of the disk does not follow\n\
             For this test, configure the engine to use `write` and `fsync`, within its directory.",
            path.file_name().unwrap_or_default().display()
        )))
    };
    let traced = directory.join(TRACED);
    let mut disk = Disk::new(&traced);
    for Call { name, operation } in calls {
        if matches!(operation, Operation::Unsupported { path } if !is_shared_memory(path)) {
            return unseen(operation.path(), &format!("`{name}`"));
        }
        disk.apply(operation);
    }
    let model = disk.after_power_failure(&traced, Kept::All, &mut Prng::new(1)).files;
    let real = Image::read(&traced)?.files;
    let differs = |path: &&PathBuf| !is_shared_memory(path) && model.get(*path) != real.get(*path);
    let path = real.keys().chain(model.keys()).find(differs);
    path.map_or(Ok(()), |path| unseen(path, "other means, such as io_uring"))
}

fn is_shared_memory(path: &Path) -> bool {
    SHARED_MEMORY.iter().any(|end| path.to_string_lossy().ends_with(end))
}

impl<'a> Recoveries<'a> {
    fn new(
        subject: &'a dyn Subject,
        requests: &'a Requests,
        directory: &'a Path,
    ) -> Result<Self, Finding> {
        let run = || -> Result<Vec<_>, Finding> {
            let mut replica = Replica::create(subject, requests, &directory.join("reference"))?;
            let first = replica.observe();
            let later = (1..=requests.commands.len()).map(|number| replica.step(number));
            [first].into_iter().chain(later).collect()
        };
        let (expected, again) = (run()?, run()?);
        let difference = |both: (_, _)| requests.difference(subject, both.into());
        if let Some(Difference { what, .. }) = expected.iter().zip(&again).find_map(difference) {
            let reason = format!(
                "{what} differs between two runs without a failure; `check_clock` finds the cause"
            );
            return Err(Finding::unchecked(reason));
        }
        let recoveries = Self { subject, requests, directory, expected };
        recoveries.check_without_failures().map(|()| recoveries)
    }

    /// These mistakes would look like lost data.
    fn check_without_failures(&self) -> Result<(), Finding> {
        let Self { subject, requests, directory, .. } = *self;
        let create = |name| Replica::create(subject, requests, &directory.join(name));
        let mut follower = create("follower")?;
        let last = requests.commands.len();
        for count in [last.div_ceil(3), last.div_ceil(2), last] {
            let mut leader = create("leader")?;
            (1..=count)
                .try_for_each(|number| leader.apply(number).and_then(|_| leader.flush(number)))?;
            follower.restore(count, leader.capture()?)?;
            let causes = [
                "a query or a capture changes the state",
                "snapshots lack a part of the state, or a restore keeps old state",
            ];
            for (replica, cause) in [&mut leader, &mut follower].into_iter().zip(causes) {
                if let Some(Difference { what, values: [expected, found] }) =
                    requests.difference(subject, [&self.expected[count], &replica.observe()?])
                {
                    return Err(Finding::new(format!(
                        "{cause}\nWithout any failure, {what} differs:\n  expected: {expected}\n  found:    {found}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// The kinds of failures come one after the other, so that the first kind that does harm names the cause.
    fn after_each(&self, calls: &[Call]) -> Result<usize, Finding> {
        let (mut seen, hasher, mut generator) = (HashSet::new(), RandomState::new(), Prng::new(1));
        let random = std::iter::repeat_n(Kept::Some, (RANDOM_FAILURES / calls.len()).max(1));
        let machine = self.directory.join(MACHINE);
        for kept in [Kept::All, Kept::Nothing].into_iter().chain(random) {
            let (mut disk, mut progress) =
                (Disk::new(&self.directory.join(TRACED)), Progress::default());
            for call in calls {
                match Progress::reported_by(&call.operation) {
                    Some(reported) => progress = reported,
                    None if is_shared_memory(call.operation.path()) => {
                        disk.apply(&call.operation);
                        continue;
                    }
                    None => disk.apply(&call.operation),
                }
                let image = disk.after_power_failure(&machine, kept, &mut generator);
                if seen.insert(hasher.hash_one((progress.durable, &image)))
                    && let Some(defect) = self.defect_of(&image, progress.durable)?
                {
                    let cause = self.cause(&defect, kept, &disk, progress.durable)?;
                    let failure = describe_failure(kept, &progress, call, &machine);
                    return Err(Finding::new(format!(
                        "{cause}\n{failure}\n{}",
                        defect.describe(progress.durable)
                    )));
                }
            }
        }
        Ok(seen.len())
    }

    fn defect_of(&self, image: &Image, durable: LogIndex) -> Result<Option<Defect>, Finding> {
        // Where the files were written: they may contain their paths.
        let machine = self.directory.join(MACHINE);
        empty(&machine)?;
        image.write(&machine)?;
        Ok(self.recover(&machine, durable).unwrap_or_else(|finding| Some(Defect::Fails(finding))))
    }

    fn recover(&self, machine: &Path, durable: LogIndex) -> Result<Option<Defect>, Finding> {
        let Self { subject, requests, .. } = *self;
        let mut replica = Replica::open(subject, requests, machine)?;
        let (opened_at, last) = (replica.opened_at, requests.commands.len());
        if opened_at < durable {
            return Ok(Some(Defect::Behind(opened_at)));
        }
        if opened_at > entry(last).index {
            return Err(Finding::new(format!(
                "`applied` returns {opened_at}, which was never applied"
            )));
        }
        let first = commands_up_to(opened_at, requests);
        let replayed = commands_up_to(replica.machine.replays_to(), requests).max(first);
        (first + 1..=replayed).try_for_each(|number| replica.step(number).map(drop))?;
        for number in replayed..=last.min(replayed + FOLLOWING_COMMANDS) {
            let found = if number == replayed { replica.observe() } else { replica.step(number) }?;
            if let Some(difference) = requests.difference(subject, [&self.expected[number], &found])
            {
                return Ok(Some(Defect::Differs {
                    opened_at,
                    at: entry(number).index,
                    difference,
                }));
            }
        }
        Ok(None)
    }

    fn cause(
        &self,
        defect: &Defect,
        kept: Kept,
        disk: &Disk,
        durable: LogIndex,
    ) -> Result<String, Finding> {
        let machine = self.directory.join(MACHINE);
        let mut unsynced = disk.unsynced(&machine);
        unsynced.retain(|path| !is_shared_memory(path));
        let image = |disk: &Disk, kept| disk.after_power_failure(&machine, kept, &mut Prng::new(1));
        let cause = match (kept, defect) {
            (Kept::All, Defect::Fails(_)) => return Ok(NO_RECOVERY.to_owned()),
            (Kept::All, Defect::Behind(_)) => return Ok(NOT_WRITTEN.to_owned()),
            (Kept::All, Defect::Differs { .. }) => return Ok(NOT_ATOMIC.to_owned()),
            (Kept::Some, _) => "torn write or missing sync",
            (Kept::Nothing, _) => {
                // Leaves out each path without whose sync the state machine recovers.
                for path in unsynced.clone() {
                    let mut disk = disk.clone();
                    for other in unsynced.iter().filter(|&other| *other != path) {
                        disk.apply(&Operation::Sync {
                            path: machine.join(other),
                            is_successful: true,
                        });
                    }
                    if self.defect_of(&image(&disk, Kept::Nothing), durable)?.is_none() {
                        unsynced.retain(|other| *other != path);
                    }
                }
                "missing sync"
            }
        };
        let files = image(disk, Kept::All).files;
        let describe = |path: &PathBuf| {
            if files.contains_key(path) {
                format!("{} was written and not synced", path.display())
            } else {
                format!(
                    "the directory ./{} was not synced after a name in it changed",
                    path.display()
                )
            }
        };
        Ok(format!("{cause}: {}", unsynced.iter().map(describe).collect::<Vec<_>>().join("; ")))
    }
}

fn describe_failure(kept: Kept, progress: &Progress, call: &Call, machine: &Path) -> String {
    let path = call.operation.path().strip_prefix(machine);
    let call = path.map(|path| format!(", after `{}` of ./{}", call.name, path.display()));
    let moment = progress.moment.clone() + &call.unwrap_or_default();
    match kept {
        Kept::All => format!("The process is killed {moment}."),
        Kept::Nothing => format!("The power fails {moment}. All that was not synced is lost."),
        Kept::Some => format!("The power fails {moment}. A part of what was not synced is lost."),
    }
}

impl Defect {
    fn describe(&self, durable: LogIndex) -> String {
        match self {
            Self::Fails(finding) => format!("After the restart {finding}"),
            Self::Behind(applied) => format!(
                "After the restart the applied index is {applied}, but {durable} was reported as durable.\n\
                 A node may have removed the entries between them from its log."
            ),
            Self::Differs {
                opened_at,
                at,
                difference: Difference { what, values: [expected, found] },
            } => format!(
                "After the restart the applied index is {opened_at}. At index {at}, {what} differs:\n  \
                 expected: {expected}\n  found:    {found}"
            ),
        }
    }
}
