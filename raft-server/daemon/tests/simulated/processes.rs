//! Runs in processes of their own. There the random numbers of the operating system follow from the seed, too.

use std::fmt;
use std::fs::{self, File};
use std::process::{Command, Stdio};

use raft_testkit::preload::SeededRandomness;
use raft_testkit::seeds::simplify;
use tempfile::TempDir;

use super::run::{self, Outcome};

/// The test that runs what [`Processes::run`] requests.
const TEST: &str = "simulated::clients_see_one_history_whatever_fails";
/// The seed of the only run.
const SEED: &str = "CLIENT_SEED";
/// The numbers of the faults that happen in it, separated by commas.
const FAULTS: &str = "CLIENT_FAULTS";
/// Where the process of a run writes its outcome.
const OUTCOME: &str = "CLIENT_OUTCOME";

/// Set for a run of watches and leases.
const SERVICES: &str = "CLIENT_SERVICES";
/// Set if a run that fails is reported with all its faults. To simplify it takes many more runs.
const UNSIMPLIFIED: &str = "CLIENT_UNSIMPLIFIED";

/// What to run.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    /// Whether its clients use watches and leases instead of the client protocol.
    pub(super) has_services: bool,
    /// The places in the plan of the seed of those faults that happen; `None` for all.
    pub(super) faults: Option<Vec<usize>>,
}

impl Case {
    pub(super) const fn of_seed(seed: u64) -> Self {
        Self { seed, has_services: false, faults: None }
    }

    /// The case that the environment selects, if any.
    pub(super) fn selected() -> Option<Self> {
        let seed = std::env::var(SEED).ok()?.parse().expect("a seed is a number");
        let faults = std::env::var(FAULTS).ok().map(|faults| {
            let numbers = faults.split(',').filter(|number| !number.is_empty());
            numbers.map(|number| number.parse().expect("a fault has a number")).collect()
        });
        Some(Self { seed, has_services: std::env::var_os(SERVICES).is_some(), faults })
    }

    /// Removes the faults that do not happen.
    pub(super) fn select<T>(&self, plan: &mut Vec<T>) {
        let Some(faults) = &self.faults else { return };
        let mut place = 0..;
        plan.retain(|_| place.next().is_some_and(|place| faults.contains(&place)));
    }

    fn faults_text(&self) -> Option<String> {
        let numbers = self.faults.as_ref()?.iter().map(usize::to_string);
        Some(numbers.collect::<Vec<_>>().join(","))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SEED}={}", self.seed)?;
        if self.has_services {
            write!(f, " {SERVICES}=1")?;
        }
        self.faults_text().map_or(Ok(()), |faults| write!(f, " {FAULTS}={faults}"))
    }
}

/// In the process of a run: carries it out. Returns false in all other processes.
pub(super) fn carry_out_requested() -> bool {
    let Some(file) = std::env::var_os(OUTCOME) else { return false };
    let outcome = run::run(&Case::selected().expect("a run has a seed"));
    serde_json::to_writer(File::create(file).unwrap(), &outcome).unwrap();
    true
}

/// Starts the processes of runs.
pub(super) struct Processes {
    directory: TempDir,
    randomness: Option<SeededRandomness>,
}

impl Processes {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        // Elsewhere the runs of a seed are similar, and not equal.
        let is_possible = cfg!(target_os = "linux");
        let randomness = is_possible.then(|| SeededRandomness::compile(directory.path()).unwrap());
        Self { directory, randomness }
    }

    pub(super) fn run(&self, case: &Case) -> Outcome {
        let file = tempfile::NamedTempFile::new_in(&self.directory).unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        // With one thread the test would run on that of the whole process, which has drawn random numbers.
        command.args([TEST, "--exact", "--nocapture", "--test-threads=2"]);
        command.env(OUTCOME, file.path()).env(SEED, case.seed.to_string()).env_remove(FAULTS);
        command.env_remove(SERVICES).envs(case.has_services.then_some((SERVICES, "1")));
        command.envs(case.faults_text().map(|faults| (FAULTS, faults)));
        if let Some(randomness) = &self.randomness {
            randomness.apply_to(&mut command, case.seed);
        }
        let output = command.stdin(Stdio::null()).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "the process of {case} fails: {errors}");
        serde_json::from_slice(&fs::read(file.path()).unwrap()).unwrap()
    }

    /// Describes a run that fails, without the faults that it does not need.
    pub(super) fn explain(&self, case: Case) -> String {
        let first = self.run(&case);
        if std::env::var_os(UNSIMPLIFIED).is_some() {
            return describe(&case, first);
        }
        let all = Case {
            faults: Some(case.faults.unwrap_or_else(|| (0..first.faults).collect())),
            ..case
        };
        let faults = |case: &Case| case.faults.as_ref().map_or(0, Vec::len);
        let case = simplify(all, faults, |case, part| {
            let mut smaller = case.clone();
            smaller.faults.as_mut()?.drain(part);
            (self.run(&smaller).rule() == first.rule()).then_some(smaller)
        });
        describe(&case, self.run(&case))
    }
}

fn describe(case: &Case, Outcome { violation, events, .. }: Outcome) -> String {
    format!(
        "a run fails: {}\nthe last events:\n{}\nrepeat it with {case}",
        violation.unwrap_or_default(),
        events.join("\n"),
    )
}
