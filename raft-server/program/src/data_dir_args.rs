//! The data directory of a stopped node on the command line.

use std::fmt;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_server_operations::config;
use raft_server_operations::process::exit::{Exit, Failure};

use crate::sourced::Sourced;

const DATA_DIR: &str = "data_dir";
const VARIABLE: &str = "RAFT_SERVER_DATA_DIR";

/// The arguments that name a data directory, and whether they are flags or variables.
pub(crate) type DataDirArgs = Sourced<DataDirValues>;

/// A data directory, named itself or by the configuration of its node.
#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub(crate) struct DataDirValues {
    /// Data directory of the node, which must not be running
    #[arg(id = DATA_DIR, long = "data-dir", value_name = "DIRECTORY", env = VARIABLE)]
    data_dir: Option<PathBuf>,
    /// Configuration file of the node, which names its data directory
    #[arg(long, short, value_name = "FILE", env = "RAFT_SERVER_CONFIG")]
    config: Option<PathBuf>,
}

/// The data directory that a command works on. Displayed as a line of its output: a variable that is left in a
/// shell may name the directory of another node than the configuration file does.
#[derive(Debug)]
pub(crate) struct DataDir {
    pub(crate) path: PathBuf,
    /// The flag, variable or file that names it, in words.
    pub(crate) source: String,
}

impl DataDirArgs {
    /// The directory: that of `--data-dir` or of its variable, or else that of the configuration file.
    pub(crate) fn resolve(&self) -> Result<DataDir, Failure> {
        let file = self.args.config.as_deref();
        if let Some(path) = &self.args.data_dir {
            let mut source = if self.is_flag(DATA_DIR) {
                "the flag --data-dir".to_owned()
            } else {
                format!("the variable {VARIABLE}")
            };
            if let Some(file) = file {
                source += &format!(", which overrides {}", file.display());
            }
            return Ok(DataDir { path: path.clone(), source });
        }
        let file = file.unwrap_or_else(|| Path::new(""));
        let settings =
            config::read_file(file).map_err(|error| Failure::new(Exit::Config, error))?;
        let path = settings.data_dir.ok_or_else(|| {
            let message = format!("{} has no data_dir: name it with --data-dir", file.display());
            Failure::new(Exit::Config, message)
        })?;
        Ok(DataDir { path, source: format!("data_dir in {}", file.display()) })
    }
}

impl fmt::Display for DataDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "directory    {} (from {})", self.path.display(), self.source)
    }
}
