//! The environment variables of the command line.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, Error};

/// A command that ignores its variables with an empty value: an empty variable is one that is not set.
pub fn without_empty(command: Command) -> Command {
    let is_empty = |arg: &Arg| {
        let value = arg.get_env().and_then(std::env::var_os);
        value.is_some_and(|value| value.is_empty())
    };
    command
        .mut_args(|arg| if is_empty(&arg) { arg.env(None::<&str>) } else { arg })
        .mut_subcommands(without_empty)
}

/// The variables that a command has values from.
pub(crate) fn in_effect(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let Some((name, inner)) = matches.subcommand() else { return Vec::new() };
    let Some(command) = command.find_subcommand(name) else { return Vec::new() };
    let is_used =
        |arg: &&Arg| inner.value_source(arg.get_id().as_str()) == Some(ValueSource::EnvVariable);
    let mut variables = in_effect(command, inner);
    for variable in command.get_arguments().filter(is_used).filter_map(variable_of) {
        if !variables.contains(&variable) {
            variables.push(variable);
        }
    }
    variables
}

/// The variable that has the invalid value of an error, if the value is not on the command line.
pub fn blamed(command: &Command, error: &Error, arguments: &[OsString]) -> Option<String> {
    let Some(ContextValue::String(invalid)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    let flag = invalid.split([' ', '=', '[']).next().unwrap_or_default();
    let is_given = |argument: &OsString| {
        let argument = argument.to_string_lossy();
        argument.split('=').next() == Some(flag)
    };
    if arguments.iter().any(is_given) {
        return None;
    }
    let mut commands = vec![command];
    while let Some(command) = commands.pop() {
        let is_invalid =
            |arg: &&Arg| arg.get_long().is_some_and(|long| flag == format!("--{long}"));
        let variable = command.get_arguments().filter(is_invalid).find_map(variable_of);
        if let Some(variable) = variable.filter(|name| std::env::var_os(name).is_some()) {
            return Some(variable);
        }
        commands.extend(command.get_subcommands());
    }
    None
}

fn variable_of(arg: &Arg) -> Option<String> {
    arg.get_env().map(|name| name.to_string_lossy().into_owned())
}
