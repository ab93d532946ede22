//! The sources of a node's configuration on the command line.

use std::path::PathBuf;

use clap::Args;
use raft_server_operations::config;
use raft_server_operations::config::{Config, ProgramKind, Settings, Warning};
use raft_server_operations::process::exit::{Exit, Failure};

/// The configuration file and the settings that override it.
#[derive(Args, Debug)]
pub struct ConfigArgs {
    /// Configuration file (TOML)
    #[arg(long, short, value_name = "FILE", env = "RAFT_SERVER_CONFIG")]
    config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) settings: Settings,
}

impl ConfigArgs {
    /// The checked configuration: flags override the environment, which overrides the file, which
    /// overrides the defaults.
    pub fn load(self, kind: ProgramKind) -> Result<(Config, Vec<Warning>), Failure> {
        config::load_for(kind, self.settings, self.config.as_deref())
            .map_err(|error| Failure::new(Exit::Config, error))
    }
}
