//! The program of a typed state machine.

use std::path::Path;
use std::process::ExitCode;

use clap::{Arg, Args, Command, FromArgMatches, Subcommand};
use raft_server_client::{Error, TypedClient};
use raft_server_node::BoxError;
use raft_server_node::typed::Versioned;
use raft_server_operations::Service;
use raft_server_operations::config::{Config, ProgramKind};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::restore::{open_saved, unusable};
use raft_server_operations::server::{Running, Surroundings};
use raft_server_protocol::program_name::PROGRAM;
use serde_json::json;

use crate::operation::{Operation, main};
use crate::output::{Format, Printer, print_json, print_text, show, written};
use crate::product::Product;
use crate::snapshot::RestoreArgs;
use crate::verbs::{ConnectionArgs, Ended, VerbError, exit_code};

/// Flags of the key-value server, beside its settings.
const OF_KEY_VALUE: [&str; 5] = ["bump_revision", "demo", "etcd_port", "password", "user"];

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "one value a process; clap cannot flatten a box")]
enum All<Own: Subcommand> {
    #[command(flatten)]
    Own(Own),
    #[command(flatten)]
    Operation(Operation),
    Upgrade,
}

/// The `main` of a service: all [operations](Operation), `upgrade`, and the subcommands of `Own`.
///
/// Those get the flags `--client`, `--endpoints`, `--cacert`, `--cert`, `--key`, `--crl` and `--timeout`, and `send` runs
/// them with a client of that cluster. Call it outside of a Tokio runtime.
///
/// # Panics
/// If a subcommand of `Own` has the name of an operation, or `name` is no plain file name.
pub fn run<M: Versioned, Own: Subcommand>(
    name: &'static str,
    service: Service<M>,
    send: impl AsyncFnOnce(Own, TypedClient<M::Requests>) -> Result<(), BoxError>,
) -> ExitCode {
    let upgrade = Command::new("upgrade").about("Switch to the latest version of the state machine, which ends the possibility of a rollback");
    let own = Own::augment_subcommands(Command::new(name)).subcommand(upgrade);
    let flags = ConnectionArgs::augment_args(Command::new(name));
    let own = own
        .mut_subcommands(|it| it.args(flags.get_arguments().map(|flag| flag.clone().global(true))));
    main(with_operations(name, own), |all: All<Own>, matches, called| {
        let own = match all {
            All::Operation(operation) => return operation.run(service, called),
            All::Own(own) => Some(own),
            All::Upgrade => None,
        };
        let connection =
            matches.subcommand().and_then(|(_, it)| ConnectionArgs::from_arg_matches(it).ok());
        exit_code(async {
            let client =
                TypedClient::new(connection.expect("these subcommands have the flags").connect()?);
            let failed = |it: BoxError| {
                it.downcast::<Error>().map_or_else(VerbError::Other, |it| (*it).into())
            };
            match own {
                Some(own) => send(own, client).await.map_err(failed)?,
                None => show(&format!("the cluster runs version {}", client.upgrade().await?)),
            }
            Ok(Ended::Done)
        })
    })
}

/// Adds the [operations](Operation) of a [`Service`] to a command line. From now on, messages name this program.
///
/// # Panics
/// If it has a subcommand with the name of an operation, or `name` is no plain file name.
#[must_use]
pub fn with_operations(name: &'static str, own: Command) -> Command {
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
    assert!(
        name.bytes().all(is_plain),
        "name the program as its file, with letters, digits, `-` and `_`"
    );
    PROGRAM.set(name);
    let operations = adapted(Operation::augment_subcommands(Command::new(name)));
    let own = own.subcommand_required(true).arg_required_else_help(true);
    operations.get_subcommands().fold(own, |all, operation| {
        let (taken, place) = (operation.get_name(), all.get_subcommands().count());
        assert!(
            all.find_subcommand(taken).is_none(),
            "`{taken}` is an operation: rename your subcommand"
        );
        all.subcommand(operation.clone().display_order(place))
    })
}

/// With the name of this program, and without what only the key-value server has.
fn adapted(command: Command) -> Command {
    let named = |text: &dyn ToString| PROGRAM.named_in(&text.to_string());
    let flag = |mut arg: Arg| {
        let is_setting =
            arg.get_env().is_some_and(|it| it.to_string_lossy().starts_with("RAFT_SERVER_"));
        if OF_KEY_VALUE.contains(&arg.get_id().as_str())
            || is_setting && !ProgramKind::Typed.has(arg.get_id().as_str())
        {
            return arg.hide(true);
        }
        if let [default] = arg.get_default_values() {
            arg = arg.clone().default_value(&*named(&default.display()).leak());
        }
        let help = arg.get_help().map(|help| named(help));
        help.into_iter().fold(arg, Arg::help)
    };
    let about = command.get_about().map(|about| named(about));
    let after = command.get_after_help().map(|text| named(text));
    let command = after.into_iter().fold(command, Command::after_help);
    about.into_iter().fold(command, Command::about).mut_args(flag).mut_subcommands(adapted)
}

impl<M: Versioned> Product for Service<M> {
    type Storage = Self;

    fn storage(&self) -> &Self {
        self
    }

    async fn start(self, config: Config, around: Surroundings) -> Result<Running, Failure> {
        Self::start(self, config, around).await
    }

    fn describe_backup(&self, file: &Path, output: Format) -> Result<(), Failure> {
        let mut backup = open_saved(file)?;
        let no_scratch =
            |it| Failure::new(Exit::Failure, format!("{it}; set TMPDIR to another directory"));
        let verified = self.verify(&mut *backup, tempfile::tempdir().map_err(no_scratch)?.path());
        let (version, cluster) = verified.map_err(|error| unusable(file, &error))?;
        let facts =
            [("cluster", json!(cluster.map(|it| it.to_string()))), ("version", json!(version))];
        written(Printer::new(output).snapshot(backup.metadata(), &facts))
    }

    fn restore_backup(&self, args: RestoreArgs) -> Result<(), Failure> {
        let (rule, (config, _)) = (args.rule(), args.config.load(ProgramKind::Typed)?);
        let last = self.restore(&config, &args.file, rule, args.term_floor.chosen())?.last;
        let data_dir = config.data_dir.display().to_string();
        if args.output == Format::Json {
            return print_json(
                &json!({ "data_dir": data_dir, "last_index": last.index, "last_term": last.term }),
            );
        }
        let next = "restore the other members from the same file, then start all of them";
        print_text(&format!("{data_dir} holds the state after entry {last}; {next}"))
    }
}
