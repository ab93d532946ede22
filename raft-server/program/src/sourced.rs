//! Arguments that know where their values are from.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches, Id};

/// Arguments, and the ids of those that the command line names. The others have the values of environment
/// variables, or none.
#[derive(Debug)]
pub struct Sourced<T> {
    pub(crate) args: T,
    flags: Vec<Id>,
}

impl<T> Sourced<T> {
    /// Whether the command line has the argument, and not a variable.
    pub(crate) fn is_flag(&self, id: &str) -> bool {
        self.flags.iter().any(|flag| flag == id)
    }
}

impl<T: Args> Args for Sourced<T> {
    fn group_id() -> Option<Id> {
        T::group_id()
    }

    fn augment_args(command: Command) -> Command {
        T::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        T::augment_args_for_update(command)
    }
}

impl<T: FromArgMatches> FromArgMatches for Sourced<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        Self::from_arg_matches_mut(&mut matches.clone())
    }

    fn from_arg_matches_mut(matches: &mut ArgMatches) -> Result<Self, Error> {
        let is_flag =
            |id: &&Id| matches.value_source(id.as_str()) == Some(ValueSource::CommandLine);
        let flags = matches.ids().filter(is_flag).cloned().collect();
        Ok(Self { args: T::from_arg_matches_mut(matches)?, flags })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.args.update_from_arg_matches(matches)
    }
}
