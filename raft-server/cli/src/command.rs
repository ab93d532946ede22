//! The commands of the program.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use raft_server_daemon::process::exit;
use raft_server_daemon::process::exit::Failure;
use raft_server_daemon::terminal::stderr::note;

use crate::completions::{self, CompletionsArgs};
use crate::manual_pages::{self, ManualPagesArgs};
use crate::{
    cert, check, config, dev, etcd, import, init, log, recover, serve, snapshot, variables, verbs,
};

/// A replicated key-value store on Raft.
#[derive(Parser, Debug)]
#[command(name = "raft-server", version, after_help = exit::HELP)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[allow(clippy::large_enum_variant, reason = "one value a process; clap cannot flatten a box")]
#[derive(Subcommand, Debug)]
enum Command {
    /// Run a node in the foreground
    Serve(Box<serve::ServeArgs>),
    /// Run a node from the flags, variables or configuration file of etcd, as this program does under the name `etcd`
    Etcd(etcd::EtcdArgs),
    /// Run a cluster of nodes on this machine, for development
    Dev(dev::DevArgs),
    /// Write the configurations, certificates and units of a new cluster or of a further node, one directory for each
    /// machine
    Init(init::InitArgs),
    /// Validate a configuration and the files that it names, or compare those of several nodes
    Check(Box<check::CheckArgs>),
    /// Issue, renew, revoke and show certificates
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Print the reference of all settings
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Inspect or repair the log of a stopped node
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Save the state of a node to a file, verify such a file, or make a new cluster out of it
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Make the data directory of a member of a new cluster out of a snapshot of etcd, or keep that cluster in step
    /// with a running etcd
    Import(Box<import::ImportArgs>),
    /// Recover a cluster that has lost its quorum for good, from the data of a stopped node
    Recover(Box<recover::RecoverArgs>),
    #[command(flatten)]
    Verb(verbs::Verb),
    /// Print the script with which a shell completes commands and flags
    Completions(CompletionsArgs),
    /// Write a manual page for each command to a directory
    ManualPages(ManualPagesArgs),
    /// Check whether a cluster keeps up with a load, or measure it under a load of your own
    Bench(Box<verbs::BenchArgs>),
}

/// Runs the command of this process's arguments.
#[must_use]
pub fn run() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    if let [program, flags @ ..] = arguments.as_slice()
        && Path::new(program).file_name().is_some_and(|name| name == "etcd")
    {
        let outcome = etcd::run(etcd::EtcdArgs { flags: flags.to_vec() });
        return outcome.unwrap_or_else(|failure| failure.report(&[]));
    }
    let command = variables::without_empty(Cli::command());
    let parsed = command.clone().try_get_matches_from(&arguments).and_then(|matches| {
        let variables = variables::in_effect(&command, &matches);
        Ok((Cli::from_arg_matches(&matches)?.command, variables))
    });
    let (command, variables) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return usage(&command, &error, &arguments),
    };
    match outcome(command, &variables) {
        Ok(code) => code,
        Err(failure) => failure.report(&variables),
    }
}

fn outcome(command: Command, variables: &[String]) -> Result<ExitCode, Failure> {
    match command {
        Command::Serve(args) => serve::run(*args)?,
        Command::Etcd(args) => return etcd::run(args),
        Command::Dev(args) => dev::run(&args)?,
        Command::Init(args) => init::run(args)?,
        Command::Check(args) => check::run(*args, variables)?,
        Command::Cert(command) => cert::run(command)?,
        Command::Config(command) => config::run(&command)?,
        Command::Log(command) => log::run(&command)?,
        Command::Snapshot(command) => return snapshot::run(command),
        Command::Import(args) => import::run(*args)?,
        Command::Recover(args) => recover::run(&args)?,
        Command::Verb(verb) => return verb.run(),
        Command::Completions(args) => completions::run(&args, Cli::command())?,
        Command::ManualPages(args) => manual_pages::run(&args, Cli::command())?,
        Command::Bench(args) => return verbs::bench(&args),
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the error of the parser, or the help or version that was requested.
fn usage(command: &clap::Command, error: &clap::Error, arguments: &[OsString]) -> ExitCode {
    let is_request = |argument: &OsString| {
        ["-h", "--help", "help", "-V", "--version"].iter().any(|request| argument == request)
    };
    // `-hello` contains the flag `-h`.
    if !error.use_stderr() && !arguments.iter().any(is_request) {
        note("a key or value begins with `-`: write `--` before the keys and values");
        return ExitCode::from(2);
    }
    // A reader that has closed the pipe is not an error.
    let _ = error.print();
    if let Some(variable) = variables::blamed(command, error, arguments) {
        note(format_args!("the value is that of the variable {variable}"));
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn commands_in_the_documents_parse() {
        use clap::error::ErrorKind;

        let shown = [ErrorKind::DisplayHelp, ErrorKind::DisplayVersion];
        let incomplete = [
            ErrorKind::MissingRequiredArgument,
            ErrorKind::MissingSubcommand,
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
        ];
        let mut violations = Vec::new();
        for command in tidy::commands_of("raft-server") {
            let Err(error) = Cli::try_parse_from(command.words()) else { continue };
            let is_only_named = !command.is_in_block && incomplete.contains(&error.kind());
            if !is_only_named && !shown.contains(&error.kind()) {
                violations.push(format!("{command}: {error}"));
            }
        }
        tidy::report("commands that do not parse", &violations);
    }
}
