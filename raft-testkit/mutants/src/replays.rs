//! Whether a replay tells a core with a mistake from the one that has made the recording.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::table::Mutant;

/// Records runs without a mistake, replays them with each of these, and prints the result. A mistake shows only if a run has
/// its situation, so this returns true if most do.
pub(crate) fn report(
    runner: &Path,
    directory: &Path,
    mutants: &[(usize, &Mutant)],
) -> Result<bool> {
    if mutants.is_empty() {
        return Ok(true);
    }
    fs::create_dir_all(directory)?;
    let run = |mode: &str, mistake: Option<usize>| {
        let mut command = Command::new("sh");
        command
            .args(["-c", "ulimit -t 120 && exec \"$@\"", "sh"])
            .arg(runner)
            .arg(mode)
            .arg(directory);
        let output = command.envs(mistake.map(|it| ("RAFT_MUTANT", it.to_string()))).output()?;
        ensure!(
            output.status.success(),
            "`{mode}` fails with mistake {mistake:?}: {}",
            output.status
        );
        Ok(!output.stdout.is_empty())
    };
    run("record", None)?;
    ensure!(!run("replay", None)?, "a replay differs without a mistake");
    let mut unnoticed = Vec::new();
    for &(number, mutant) in mutants {
        if !run("replay", Some(number))? {
            unnoticed.push(mutant.name.as_str());
        }
    }
    let (all, noticed) = (mutants.len(), mutants.len() - unnoticed.len());
    println!(
        "a replay of 100 recorded runs differs with {noticed} of {all} mistakes of the core; not with {unnoticed:?}"
    );
    Ok(noticed * 2 > all)
}
