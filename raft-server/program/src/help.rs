//! The help of a command that the key-value server and services share.
//!
//! A text or a flag that only one kind of program has says so where it is declared, with the functions here.

use clap::{Arg, Command};
use raft_server_operations::config::ProgramKind;
use raft_server_protocol::program_name::PROGRAM;

/// Ends the help of the commands that save a snapshot.
pub(crate) const FOR_ETCD: &str = " (for etcd's tools, use `etcdctl snapshot save`)";

/// Whether this program is a service, whose help hides the flags of the key-value server.
pub(crate) fn is_service() -> bool {
    ProgramKind::of_process() == ProgramKind::Typed
}

/// The text in the key-value server, and nothing in a service.
pub(crate) fn of_key_value(text: &str) -> &str {
    if is_service() { "" } else { text }
}

/// Takes the texts and the hidden flags from another instance of the same command.
pub(crate) fn with_help_of(model: &Command, command: Command) -> Command {
    let flag = |arg: Arg| match model.get_arguments().find(|it| it.get_id() == arg.get_id()) {
        Some(model) => {
            model.get_help().cloned().into_iter().fold(arg.hide(model.is_hide_set()), Arg::help)
        }
        None => arg,
    };
    let command = model.get_after_help().cloned().into_iter().fold(command, Command::after_help);
    let command = model.get_about().cloned().into_iter().fold(command, Command::about);
    command.mut_args(flag).mut_subcommands(|it| match model.find_subcommand(it.get_name()) {
        Some(model) => with_help_of(model, it),
        None => it,
    })
}

/// With the name of this program in its texts and defaults.
pub(crate) fn named(command: Command) -> Command {
    let text = |text: &dyn ToString| PROGRAM.named_in(&text.to_string());
    let flag = |mut arg: Arg| {
        if let [default] = arg.get_default_values() {
            arg = arg.clone().default_value(&*text(&default.display()).leak());
        }
        arg.get_help().map(|it| text(it)).into_iter().fold(arg, Arg::help)
    };
    let command =
        command.get_after_help().map(|it| text(it)).into_iter().fold(command, Command::after_help);
    let command = command.get_about().map(|it| text(it)).into_iter().fold(command, Command::about);
    command.mut_args(flag).mut_subcommands(named)
}
