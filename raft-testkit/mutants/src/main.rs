//! Finds out whether random schedules detect mistakes that real implementations made. `mutants.toml` lists
//! them, each with the change to the source that makes it.
//!
//! Mistakes are made in a copy of the crates, all at once; a number selects at run time which of them takes
//! effect. So the source of raft-core has no trace of them, and one compilation is enough.

mod copy;
mod found;
mod replays;
mod search;
mod services;
mod table;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};

/// Runs tests on crates with one mistake at a time.
#[derive(Parser, Debug)]
struct Args {
    #[command(subcommand)]
    mistakes: Mistakes,
    /// Cargo's target directory: dependencies that are compiled there are used, the copy is in `mutants`
    #[arg(long, global = true, default_value = "target")]
    target: PathBuf,
}

/// What to do with the mistakes.
#[derive(Subcommand, Debug)]
enum Mistakes {
    /// Runs random schedules with the mistakes of `mutants.toml`
    Listed(search::Args),
    /// Checks that they compile
    Check,
    /// Builds the program that runs random schedules with one of them, as `release/examples/mutant`
    Build,
}

fn main() -> Result<ExitCode> {
    let args = Args::parse();
    // Not `env!`: cargo may have compiled this program in another clone with the same target directory.
    let own = std::env::var_os("CARGO_MANIFEST_DIR").context("start this with `cargo run`")?;
    let own = Path::new(&own);
    let root = own.ancestors().nth(2).context("the repository is two levels up")?;
    let target = std::path::absolute(args.target)?;
    match args.mistakes {
        Mistakes::Listed(listed) => search::run(&listed, root, &target),
        Mistakes::Check => search::check(root, &target),
        Mistakes::Build => search::build(root, &target),
    }
}
