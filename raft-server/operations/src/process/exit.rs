//! Exit codes, for scripts and supervisors.

use std::fmt;
use std::process::ExitCode;

use raft_core::ports::StorageFailure;
use raft_storage::data_directory::{DirectoryChanged, shown_in};

use crate::terminal::stderr::note;

/// The part of `--help` that documents the codes.
pub const HELP: &str = "\
Exit codes of commands that start or inspect a node (those above 63 as in sysexits.h):
   0  success; after SIGTERM or SIGINT: an orderly shutdown
   1  any other error
   2  invalid command line
  69  a port is in use or cannot be bound
  70  the node stopped because of a defect or a failure of the state machine, or
      its log is marked broken because of an earlier failure
  74  the disk failed, or the data on it is damaged
  75  the data directory is in use by another process
  78  invalid configuration: a setting, a certificate, data of another node or
      release, or members that differ from those with which the others began";

/// The exit codes, as [`HELP`] documents them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Exit {
    /// Any other error.
    Failure = 1,
    /// A port cannot be bound.
    Port = 69,
    /// The node stopped because of a defect or a failure of the state machine.
    Halted = 70,
    /// The disk failed, or its data is damaged.
    Storage = 74,
    /// Another process uses the data directory.
    Locked = 75,
    /// The configuration is invalid.
    Config = 78,
}

/// The failure of a command: its message and exit code.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    message: String,
    cause: Cause,
    remedy: Option<Remedy>,
}

/// What can be done about a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    ReplaceData,
    Restart,
    /// Only an operator knows which directory has the node's data.
    FindDirectory,
}

/// What may have caused a failure, beside what its message names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A setting, or what it names.
    Settings,
    /// The addresses or the certificate of a connection.
    Connection,
    /// Nothing else.
    Other,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

impl From<DirectoryChanged> for Failure {
    fn from(changed: DirectoryChanged) -> Self {
        Self { remedy: Some(Remedy::FindDirectory), ..Self::new(Exit::Storage, changed) }
    }
}

impl Failure {
    /// A failure with the message of an error.
    pub fn new(exit: Exit, error: impl fmt::Display) -> Self {
        let cause = match exit {
            Exit::Port | Exit::Storage | Exit::Locked | Exit::Config => Cause::Settings,
            Exit::Failure | Exit::Halted => Cause::Other,
        };
        let is_damage =
            exit == Exit::Storage && StorageFailure { reason: error.to_string() }.is_damage();
        Self::with_code(exit as u8, error, cause).damage_if(is_damage)
    }

    /// A failure with an exit code of the commands that send requests.
    pub fn with_code(code: u8, error: impl fmt::Display, cause: Cause) -> Self {
        Self { code, message: shown_in(&error.to_string()).into_owned(), cause, remedy: None }
    }

    pub(crate) fn restart(exit: Exit, reason: impl fmt::Display) -> Self {
        Self { remedy: Some(Remedy::Restart), ..Self::new(exit, reason) }
    }

    /// Whether the node goes on in a new process, with the same arguments. `serve` starts that by itself.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        self.remedy == Some(Remedy::Restart)
    }

    /// Whether another directory may be at the path of the data directory. The process must then leave that path alone.
    #[must_use]
    pub fn is_directory_change(&self) -> bool {
        self.remedy == Some(Remedy::FindDirectory)
    }

    /// Lets it count as [damage](StorageFailure::damage), although its message does not say so.
    #[must_use]
    pub fn damage_if(self, is_damage: bool) -> Self {
        Self { remedy: is_damage.then_some(Remedy::ReplaceData).or(self.remedy), ..self }
    }

    pub(crate) fn is_damage(&self) -> bool {
        self.remedy == Some(Remedy::ReplaceData)
    }

    /// A failure of a subcommand of your own, with a code of your own. The library uses none from 10 to 63. Zero becomes 1.
    pub fn custom(code: u8, error: impl fmt::Display) -> Self {
        Self::with_code(code.max(1), error, Cause::Other)
    }

    /// The same code with another message.
    #[must_use]
    pub fn with_message(&self, message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), ..*self }
    }

    /// A failure with the messages of an error and of its sources.
    pub fn with_sources(exit: Exit, error: &dyn std::error::Error) -> Self {
        let mut message = error.to_string();
        let mut source = error.source();
        while let Some(error) = source {
            let text = error.to_string();
            if !message.contains(&text) {
                message = format!("{message}: {text}");
            }
            source = error.source();
        }
        Self::new(exit, message)
    }

    /// The same failure with a context before its message.
    pub(crate) fn context(self, context: &str) -> Self {
        Self { message: format!("{context}: {}", self.message), ..self }
    }

    /// The same failure with its cause or remedy after the message, if it is one of the storage.
    pub fn because(self, cause: Option<String>) -> Self {
        match cause {
            Some(cause) if self.code == Exit::Storage as u8 => {
                Self { message: format!("{}; {}", self.message, shown_in(&cause)), ..self }
            }
            Some(_) | None => self,
        }
    }

    /// The message, for a command that goes on.
    pub fn into_message(self) -> String {
        self.message
    }

    /// Prints the message to stderr and returns the exit code. Names the `variables` that the command has
    /// values from if one of them may be the cause: nothing else shows that they override a file.
    pub fn report(&self, variables: &[String]) -> ExitCode {
        let remedy = if self.message.contains("Too many open files") {
            "; raise the limit of open files (`ulimit -Hn`, or LimitNOFILE of a systemd service)"
        } else if self.code == Exit::Storage as u8
            && self.message.contains("No space left")
            && !self.message.contains("enlarge the volume")
        {
            "; enlarge the volume or move other files off it, and start again with the same data directory: its log \
             may have the only copy of recent writes"
        } else {
            ""
        };
        note(format_args!("{}{remedy}", self.message));
        let may_be_cause = |variable: &&String| match self.cause {
            Cause::Settings => true,
            Cause::Connection => !["RAFT_CLIENT", "RAFT_TIMEOUT"].contains(&variable.as_str()),
            Cause::Other => false,
        };
        let named: Vec<&str> = variables.iter().filter(may_be_cause).map(String::as_str).collect();
        if !named.is_empty() {
            note(format_args!(
                "set in the environment, which overrides files: {}",
                named.join(", ")
            ));
        }
        ExitCode::from(self.code)
    }
}
