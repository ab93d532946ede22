//! The command line for the operators of hosts of many groups.

use std::process::ExitCode;

use clap::{Args, Command, Subcommand};
use raft_core::GroupId;
use raft_server_operations::process::exit::Failure;
use raft_server_protocol::program_name::PROGRAM;

use crate::help::named;
use crate::verbs::{HostVerb, exit_code};
use crate::{cert, operation};

/// The commands for hosts with [`HostPorts`](raft_server_operations::HostPorts). Call [`main`](Self::main), or make them the
/// arguments of one of your subcommands.
#[derive(Args, Debug)]
#[command(about = "Operate hosts of many Raft groups", long_about = None)]
pub struct HostOperations {
    /// The group that the command concerns; without it, `status` and `explain` show the hosts
    #[arg(long, global = true, value_name = "ID")]
    group: Option<u64>,
    #[command(subcommand)]
    operation: HostOperation,
}

#[derive(Subcommand, Debug)]
#[allow(clippy::large_enum_variant, reason = "one value a process; clap cannot flatten a box")]
enum HostOperation {
    #[command(flatten)]
    Verb(HostVerb),
    /// Issue, renew, revoke and show certificates
    #[command(subcommand)]
    Cert(cert::CertCommand),
}

impl HostOperations {
    /// Parses the arguments of the process, and runs them. Call it outside of a Tokio runtime.
    #[must_use]
    pub fn main(name: &'static str) -> ExitCode {
        PROGRAM.set(name);
        let command = named(Self::augment_args(Command::new(name)));
        operation::main(
            command.mut_subcommand("log-level", |it| it.hide(true)),
            |parsed: Self, _, _| parsed.run(),
        )
    }

    /// Runs the command, outside of a Tokio runtime. A process runs one command at a time.
    ///
    /// # Errors
    /// The failure of the command, with its exit code.
    pub fn run(self) -> Result<ExitCode, Failure> {
        match self.operation {
            HostOperation::Verb(verb) => exit_code(verb.send(self.group.map(GroupId))),
            HostOperation::Cert(command) => cert::run(command).map(|()| ExitCode::SUCCESS),
        }
    }
}
