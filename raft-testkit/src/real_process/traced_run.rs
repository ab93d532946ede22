//! The run whose system calls are recorded.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::Path;

use raft_core::LogIndex;
use raft_storage::conformance::system_calls::Operation;
use serde::{Deserialize, Serialize};

use super::finding::Finding;
use super::replica::{Replica, Requests, entry};
use super::subject::Subject;

/// The directory whose changes are recorded, and what is in it.
pub(super) const TRACED: &str = "traced";
pub(super) const MACHINE: &str = "traced/machine";
const PROGRESS: &str = "traced/progress";

/// Where the run is. It is written to a file, which gives it a place among the recorded calls.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// The highest index that the state machine has reported as durable.
    pub(super) durable: LogIndex,
    /// Such as "during a capture".
    pub(super) moment: String,
}

struct Reporter {
    file: File,
    progress: Progress,
}

/// Applies the commands in batches, with captures, a restart, and a restore that skips some of them.
pub(super) fn run(
    subject: &dyn Subject,
    requests: &Requests,
    directory: &Path,
) -> Result<(), Finding> {
    let last = requests.commands.len();
    let [captured, restarted, behind, restored] =
        [2, 4, 5, 6].map(|eighths| (last * eighths).div_ceil(8));
    let mut leader = Replica::create(subject, requests, &directory.join("leader"))?;
    (1..=restored).try_for_each(|number| leader.apply(number).map(drop))?;
    leader.flush(restored)?;
    let snapshot = leader.capture()?;
    drop(leader);

    fs::create_dir(directory.join(TRACED))?;
    let file = File::create(directory.join(PROGRESS))?;
    let mut reporter = Reporter { file, progress: Progress::default() };
    reporter.report("during the first start".to_owned())?;
    let mut replica = Replica::create(subject, requests, &directory.join(MACHINE))?;
    reporter.batches(&mut replica, 1..=captured)?;
    reporter.call(&mut replica, "a capture", Replica::capture)?;
    reporter.batches(&mut replica, captured + 1..=restarted)?;

    reporter.report("during a restart".to_owned())?;
    drop(replica);
    let mut replica = Replica::open(subject, requests, &directory.join(MACHINE))?;
    reporter.call(&mut replica, "a restart", |_| Ok(()))?;
    let next = commands_up_to(replica.opened_at, requests) + 1;
    reporter.batches(&mut replica, next..=behind)?;

    let restore = format!("the restore of index {}", entry(restored).index);
    reporter.call(&mut replica, &restore, |replica| replica.restore(restored, snapshot))?;
    reporter.batches(&mut replica, restored + 1..=last)?;
    reporter.call(&mut replica, "a capture", Replica::capture)?;
    Ok(reporter.report("during the shutdown".to_owned())?)
}

/// The number of commands whose effects the state at this index has.
pub(super) fn commands_up_to(index: LogIndex, requests: &Requests) -> usize {
    (1..=requests.commands.len()).take_while(|&number| entry(number).index <= index).count()
}

impl Progress {
    pub(super) fn reported_by(operation: &Operation) -> Option<Self> {
        let Operation::Write { path, bytes, .. } = operation else { return None };
        path.ends_with(PROGRESS).then(|| serde_json::from_slice(bytes).expect("the run wrote it"))
    }
}

impl Reporter {
    /// Batches of one and of three commands.
    fn batches(
        &mut self,
        replica: &mut Replica<'_>,
        numbers: RangeInclusive<usize>,
    ) -> Result<(), Finding> {
        for number in numbers.clone() {
            let index = entry(number).index;
            self.report(format!("during the command at index {index}"))?;
            replica.apply(number)?;
            if number % 4 < 2 || number == *numbers.end() {
                self.call(replica, &format!("the commit of index {index}"), |replica| {
                    replica.flush(number)
                })?;
            }
        }
        Ok(())
    }

    /// Makes a call after which more may be durable.
    fn call<'a, T>(
        &mut self,
        replica: &mut Replica<'a>,
        name: &str,
        call: impl FnOnce(&mut Replica<'a>) -> Result<T, Finding>,
    ) -> Result<(), Finding> {
        self.report(format!("during {name}"))?;
        call(replica)?;
        let durable = Finding::unless("durable_applied", || replica.machine.durable_applied())?;
        self.progress.durable = self.progress.durable.max(durable).max(replica.opened_at);
        Ok(self.report(format!("after {name}"))?)
    }

    fn report(&mut self, moment: String) -> io::Result<()> {
        self.progress.moment = moment;
        self.file.write_all(&serde_json::to_vec(&self.progress)?)
    }
}
