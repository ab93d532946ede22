//! The commands of the program.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use raft_server_operations::process::exit;
use raft_server_program::Operation;

use crate::product::KeyValueServer;
use crate::{etcd, import, verbs};

/// The commands in the order of the help.
const ORDER: &str = "serve etcd dev init check cert config log snapshot import unfence recover put get del range txn watch lease lock \
    elect compact compact-log backup status top explain log-level record members settings transfer completions manual-pages bench";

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
    #[command(flatten)]
    Operation(Operation),
    /// Run a node from the flags, variables or configuration file of etcd, as this program does under the name `etcd`
    Etcd(etcd::EtcdArgs),
    /// Make the data directory of a member of a new cluster out of a snapshot of etcd, or keep that cluster in step
    /// with a running etcd
    Import(Box<import::ImportArgs>),
    /// Give etcd its files back after an in-place migration, so that it can start with the data from before
    Unfence(etcd::UnfenceArgs),
    #[command(flatten)]
    Verb(verbs::Verb),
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
    if let Some(outcome) = verbs::lock_guard::run(&arguments) {
        return outcome.unwrap_or_else(|failure| failure.report(&[]));
    }
    let command = ORDER.split(' ').enumerate().fold(Cli::command(), |all, (place, name)| {
        all.mut_subcommand(name, |command| command.display_order(place))
    });
    raft_server_program::main(command, |cli: Cli, _, called| match cli.command {
        Command::Operation(operation) => operation.run(KeyValueServer, called),
        Command::Etcd(args) => etcd::run(args),
        Command::Import(args) => import::run(*args).map(|()| ExitCode::SUCCESS),
        Command::Unfence(args) => etcd::unfence(&args).map(|()| ExitCode::SUCCESS),
        Command::Verb(verb) => verb.run(),
        Command::Bench(args) => verbs::bench(&args),
    })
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

#[cfg(test)]
mod duration_tests {
    use clap::Parser;
    use raft_core::durations::FORMS;

    use crate::command::Cli;

    /// Each flag with what it makes of `108`; `None` if it needs a unit.
    const FLAGS: &[(&str, Option<&str>)] = &[
        ("serve --election-timeout", None),
        ("serve --auto-compaction-retention", Some("Number(108)")),
        ("init --valid-for", None),
        ("cert ca --valid-for", None),
        ("cert renew a.pem --valid-for", None),
        ("bench --duration", None),
        ("get a --staleness-max", None),
        ("log-level debug --for", None),
        ("get a --timeout", Some("108.0")),
        ("lease grant", Some("108s")),
        ("lock a --ttl", Some("108s")),
        ("lock a --wait", Some("108s")),
        ("members promote 4 --wait", Some("108s")),
        ("status --watch", Some("108s")),
        ("top --interval", Some("108s")),
    ];

    /// The parsed command line in its `Debug` form, or the error.
    fn parsed(flag: &str, value: &str) -> Result<String, String> {
        let arguments = ["raft-server"].into_iter().chain(flag.split(' ')).chain([value]);
        Cli::try_parse_from(arguments).map(|it| format!("{it:?}")).map_err(|it| it.to_string())
    }

    #[test]
    fn every_flag_takes_every_form() {
        let sums = ["1m48s", " 1 min 48 s ", "+1.8m", ".03h", "0.00125d"];
        let small = ["108000ms", "108000000us", "108000000\u{b5}s", "108000000000ns"];
        for (flag, _) in FLAGS {
            let expected = parsed(flag, "108s").unwrap();
            assert!(expected.contains("108s") || expected.contains("108.0"), "{expected}");
            for form in sums.into_iter().chain(small) {
                assert_eq!(parsed(flag, form).as_ref(), Ok(&expected), "{flag} {form}");
            }
        }
    }

    #[test]
    fn each_flag_has_its_own_meaning_for_a_number_without_a_unit() {
        for (flag, meaning) in FLAGS {
            match (parsed(flag, "108"), meaning) {
                (Ok(found), Some(meaning)) => assert!(found.contains(meaning), "{flag}: {found}"),
                (Err(error), None) => assert!(error.contains(FORMS), "{flag}: {error}"),
                (found, _) => panic!("{flag}: {found:?}"),
            }
        }
    }

    #[test]
    fn every_flag_refuses_other_texts_with_the_forms_that_it_takes() {
        for (flag, _) in FLAGS {
            for wrong in ["", "soon", "1h2", "1y", "999999999999999999d"] {
                let error = parsed(flag, wrong).expect_err(flag);
                assert!(error.contains(FORMS), "{flag} {wrong}: {error}");
            }
        }
    }
}
