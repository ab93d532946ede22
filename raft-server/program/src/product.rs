//! What the commands need to know of the program that has them.

use std::path::Path;

use bytes::Bytes;
use raft_core::Identity;
use raft_server_node::recovery::StoppedLog;
use raft_server_operations::config::Config;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{Running, Storage, Surroundings};

use crate::output::Format;
use crate::snapshot::RestoreArgs;
use crate::verbs::OpenEtcd;

/// Checks further files that a configuration names, and returns warnings.
pub type CheckFiles = fn(&Config) -> Result<Vec<String>, Failure>;

/// Makes the first command of a recovered cluster.
pub type SkipCommand = fn(&Skip<'_>) -> Result<Bytes, Failure>;

/// How far a recovery skips revisions, and the stopped full member at which it runs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Skip<'a> {
    /// Its data directory.
    pub data_dir: &'a Path,
    /// The identity of its stores.
    pub identity: Identity,
    /// Its log.
    pub log: &'a StoppedLog,
    /// The recovered cluster begins above this revision.
    pub floor: u64,
    /// So many revisions are skipped at least.
    pub revisions_min: u64,
}

/// A [`Service`](raft_server_operations::Service), or the key-value server.
pub trait Product {
    /// How it keeps its state machine.
    type Storage: Storage;
    /// Its etcd ports.
    const ETCD: OpenEtcd = None;
    /// Checks all files of those ports.
    const CHECK_ETCD_FILES: CheckFiles = |_| Ok(Vec::new());
    /// Checks only their certificate.
    const CHECK_ETCD_CERTIFICATE: CheckFiles = |_| Ok(Vec::new());
    /// The command with which a recovered cluster skips revisions, if it has revisions.
    const SKIP: Option<SkipCommand> = None;

    /// Its storage.
    fn storage(&self) -> &Self::Storage;

    /// The defaults of the settings in a table of its own, in TOML.
    fn own_settings(&self) -> Option<&'static str> {
        None
    }

    /// Checks that table.
    fn check_own_settings(&self, _config: &Config) -> Result<(), Failure> {
        Ok(())
    }

    /// What this configuration refuses that an earlier release has served, for `check`.
    fn lower_limits(&self, _config: &Config) -> Option<String> {
        None
    }

    /// Starts a node.
    fn start(
        self,
        config: Config,
        around: Surroundings,
    ) -> impl Future<Output = Result<Running, Failure>> + Send + 'static;

    /// `snapshot status`.
    fn describe_backup(&self, file: &Path, output: Format) -> Result<(), Failure>;

    /// Reads a backup as a restore does, and prints nothing. By default it is refused.
    fn verify_backup(&self, _file: &Path) -> Result<(), Failure> {
        Err(Failure::new(Exit::Failure, "this program cannot verify a backup"))
    }

    /// `snapshot restore`.
    fn restore_backup(&self, args: RestoreArgs) -> Result<(), Failure>;
}
