//! Compares processes that differ only in their clocks, or only in their random numbers.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::child::{self, Children};
use super::finding::Finding;
use super::replica::{Difference, Observation, Replica, Requests};
use super::subject::{Part, Subject};
use crate::preload::PreloadedLibrary;

const SOURCE: &str =
    concat!(include_str!("../seeded_randomness.c"), include_str!("virtual_clock.c"));
/// The file that sets the clocks.
const SETTING: &str = "clock";
/// About 11 years. It changes every unit from the year to the nanosecond, and the day of the week.
const SHIFT: Duration = Duration::new(4_121 * 86_400 + 13 * 3_600 + 17 * 60 + 31, 537_373_737);
/// What a fast clock adds in a whole run, and at each read.
const FAST_RUN: Duration = Duration::from_secs(40 * 365 * 86_400);
const FAST_TICK: Duration = Duration::new(61, 1_001_001);
/// Two keys of a hash map have the same order with all these seeds in one case of 256.
const OTHER_SEEDS: u64 = 8;
/// How often equal processes must agree before a difference is attributed to their surroundings.
const CONTROL_RUNS: usize = 4;
/// Each attempt runs two processes.
const SHRINK_ATTEMPTS_MAX: usize = 200;
const SHOWN_COMMANDS_MAX: usize = 10;

const CLOCK: &str = "the state machine reads the clock: put the time into the command";
const RANDOM: &str = "the state machine depends on random numbers or hash order: \
    put random values into the command, and iterate over a BTreeMap instead of a HashMap";
const OTHER: &str = "the state machine differs between equal processes: \
    look for threads, addresses, process ids, /dev/urandom, and values from before `open`";

/// The clocks and the random numbers of a process.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Surroundings {
    /// The wall clock at the start, since 1970.
    wall: Duration,
    /// What passes before each command, and at each read of a clock.
    pause: Duration,
    tick: Duration,
    seed: u64,
}

/// The state at the start, after each command, and after a capture and a restore. A failure ends it.
type Run = Vec<Result<Observation, Finding>>;

/// The first difference between two runs.
struct Divergence {
    requests: Requests,
    /// Its position in the runs.
    step: usize,
    difference: Difference,
}

struct Processes<'a> {
    subject: &'a dyn Subject,
    children: &'a Children,
    library: PreloadedLibrary,
}

/// Applies the commands in processes whose clocks are years apart or run much faster, and in processes with other
/// random numbers. Compares the output, the answers and the digest after each command.
///
/// # Errors
/// Two processes differ, or the state machine fails. Or it cannot be checked: the C compiler `cc` is missing, or the
/// test program is linked statically.
pub fn check_clock(subject: &dyn Subject) -> Result<(), Finding> {
    let parent = |children: &Children| {
        // Not in the children's directory: containers forbid programs in /dev/shm.
        let directory = tempfile::tempdir()?;
        let library = PreloadedLibrary::compile(directory.path(), "surroundings", SOURCE)
            .map_err(|error| Finding::unchecked(format!("install gcc or clang: {error}")))?;
        Processes { subject, children, library }.check(&Requests::of(subject)?).map(|()| 0)
    };
    let child = |directory: &Path, (surroundings, requests): (Surroundings, Requests)| {
        let mut run = Run::new();
        let ended = surroundings.run(subject, &requests, directory, &mut run);
        run.extend(ended.err().map(Err));
        Ok(run)
    };
    child::check(parent, child).map(drop)
}

impl Processes<'_> {
    fn check(&self, requests: &Requests) -> Result<(), Finding> {
        let wall = Duration::from_secs(wall_clock().as_secs());
        let usual =
            Surroundings { wall, pause: Duration::ZERO, tick: Duration::from_micros(1), seed: 0 };
        let expected = self.run(usual, requests)?;
        if let Some(Err(failure)) = expected.last() {
            return Err(failure.clone());
        }
        let pause = FAST_RUN / u32::try_from(expected.len()).unwrap_or(u32::MAX);
        let twin = (usual, OTHER, "in an equal process");
        let clocks = [
            (Surroundings { wall: wall + SHIFT, ..usual }, CLOCK, "11 years later"),
            (
                Surroundings { wall: wall.saturating_sub(3 * SHIFT), ..usual },
                CLOCK,
                "34 years earlier",
            ),
            (Surroundings { pause, tick: FAST_TICK, ..usual }, CLOCK, "with a fast clock"),
        ];
        let seeds = (1..=OTHER_SEEDS)
            .map(|seed| (Surroundings { seed, ..usual }, RANDOM, "with another seed"));
        for (other, cause, name) in [twin].into_iter().chain(clocks).chain(seeds) {
            let found = self.run(other, requests)?;
            let Some(divergence) = self.compare(requests, &expected, &found) else { continue };
            // A cause with few outcomes may have given the twin the same results by chance.
            for (same, run) in [(usual, &expected), (other, &found)].repeat(CONTROL_RUNS) {
                if let Some(divergence) = self.compare(requests, run, &self.run(same, requests)?) {
                    return Err(self.shrink(divergence, [same; 2]).report(
                        self.subject,
                        OTHER,
                        twin.2,
                    ));
                }
            }
            return Err(self.shrink(divergence, [usual, other]).report(self.subject, cause, name));
        }
        Ok(())
    }

    fn run(&self, surroundings: Surroundings, requests: &Requests) -> Result<Run, Finding> {
        let setting = self.children.directory.join(SETTING);
        fs::write(&setting, [0; size_of::<[u64; 3]>()])?;
        let mut command = Command::new(std::env::current_exe()?);
        self.library.load_in(&mut command);
        command.env("VIRTUAL_CLOCK", setting).env("RANDOMNESS_SEED", surroundings.seed.to_string());
        self.children.run(command, &(surroundings, requests))
    }

    fn compare(&self, requests: &Requests, first: &Run, second: &Run) -> Option<Divergence> {
        first.iter().zip(second).enumerate().find_map(|(step, both)| {
            let outcome = |values| Difference { what: "the outcome".to_owned(), values };
            let difference = match both {
                (Ok(first), Ok(second)) => requests.difference(self.subject, [first, second])?,
                (Ok(_), Err(failure)) => outcome(["success".to_owned(), failure.to_string()]),
                (Err(failure), Ok(_)) => outcome([failure.to_string(), "success".to_owned()]),
                (Err(_), Err(_)) => return None,
            };
            let mut requests = requests.clone();
            requests.commands.truncate(step);
            Some(Divergence { requests, step, difference })
        })
    }

    /// Removes ever shorter sequences of commands, as long as the processes still differ.
    fn shrink(&self, mut smallest: Divergence, both: [Surroundings; 2]) -> Divergence {
        let mut attempts = 0;
        let (mut from, mut length) = (0, smallest.requests.commands.len() / 2);
        while length > 0 && attempts < SHRINK_ATTEMPTS_MAX {
            let mut fewer = smallest.requests.clone();
            if from + length > fewer.commands.len() || length == fewer.commands.len() {
                (from, length) = (0, length / 2);
                continue;
            }
            attempts += 1;
            fewer.commands.drain(from..from + length);
            let [Ok(first), Ok(second)] = both.map(|one| self.run(one, &fewer)) else { break };
            match self.compare(&fewer, &first, &second) {
                Some(divergence) => smallest = divergence,
                None => from += length,
            }
        }
        smallest
    }
}

impl Surroundings {
    /// The job of a child.
    fn run(
        self,
        subject: &dyn Subject,
        requests: &Requests,
        directory: &Path,
        run: &mut Run,
    ) -> Result<(), Finding> {
        self.set_clocks(directory, 0)?;
        if wall_clock() != self.wall + self.tick {
            let reason = "LD_PRELOAD has no effect; link the test dynamically, and let TMPDIR allow programs";
            return Err(Finding::unchecked(reason));
        }
        let (machine, last) = (directory.join("machine"), requests.commands.len());
        let mut replica = Replica::create(subject, requests, &machine)?;
        run.push(Ok(replica.observe()?));
        for number in 1..=last {
            self.set_clocks(directory, number)?;
            run.push(Ok(replica.step(number)?));
        }
        self.set_clocks(directory, last + 1)?;
        let state = replica.capture()?;
        drop(replica);
        let mut replica = Replica::create(subject, requests, &machine)?;
        replica.restore(last, state)?;
        run.push(Ok(replica.observe()?));
        Ok(())
    }

    fn set_clocks(self, directory: &Path, step: usize) -> io::Result<()> {
        let setting =
            [self.wall.as_nanos(), self.pause.as_nanos() * step as u128, self.tick.as_nanos()];
        let setting =
            setting.map(|time| u64::try_from(time).expect("less than 584 years").to_ne_bytes());
        // The file is mapped, so it must not be truncated.
        File::options().write(true).open(directory.join(SETTING))?.write_all(setting.as_flattened())
    }
}

impl Divergence {
    fn report(&self, subject: &dyn Subject, cause: &str, other: &str) -> Finding {
        let (commands, mut lines) = (&self.requests.commands, vec![cause.to_owned()]);
        lines.push(match self.step {
            0 => "Before the first command,".to_owned(),
            step if step > commands.len() => {
                "After these commands, a capture and a restore,".to_owned()
            }
            _ => "After these commands,".to_owned(),
        });
        let shown = (1..).zip(commands).skip(commands.len().saturating_sub(SHOWN_COMMANDS_MAX));
        lines.extend(shown.map(|(number, command)| {
            format!("  {number}. {}", subject.show(Part::Command, command))
        }));
        let Difference { what, values: [first, second] } = &self.difference;
        lines.push(format!("{what} differs:"));
        for (process, value) in [("in one process", first), (other, second)] {
            lines.push(format!("  {:20} {value}", format!("{process}:")));
        }
        Finding::new(lines.join("\n"))
    }
}

fn wall_clock() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
