//! `raft-server completions`: the script with which a shell completes commands and flags.

use clap::{Args, Command};
use clap_complete::Shell;
use raft_server_operations::process::exit::Failure;

use crate::output::print_text;

const EXAMPLES: &str = "\
The Debian package installs these scripts. Without it:
  bash  raft-server completions bash > ~/.local/share/bash-completion/completions/raft-server
  zsh   raft-server completions zsh > \"${fpath[1]}/_raft-server\"
  fish  raft-server completions fish > ~/.config/fish/completions/raft-server.fish";

/// The arguments of `completions`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CompletionsArgs {
    /// The shell that reads the script
    shell: Shell,
}

/// Prints the script for the command line of `program`.
pub(crate) fn run(args: &CompletionsArgs, mut program: Command) -> Result<(), Failure> {
    let name = program.get_name().to_owned();
    // The generator panics if it cannot write, as to a pipe that is closed.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut program, name, &mut script);
    // For bash it spells a program with a hyphen in two ways, so that no case of the script matches.
    let script = String::from_utf8_lossy(&script).replace("raft__subcmd__server", "raft__server");
    print_text(script.trim_end())
}
