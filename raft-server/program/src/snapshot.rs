//! The arguments of `snapshot`, which saves the state of a node, inspects such a file, and makes a new cluster of it.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use raft_server_operations::server::restore::ClusterIdRule;

use crate::config_args::ConfigArgs;
use crate::help::{FOR_ETCD, of_key_value};
use crate::output::Format;
use crate::term_floor_args::TermFloorArgs;
use crate::verbs;

/// The commands on snapshots.
#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotCommand {
    #[command(about = format!("Save the state of a running node to a file{}", of_key_value(FOR_ETCD)))]
    #[command(after_help = verbs::exit_codes())]
    Save(Box<verbs::SaveArgs>),
    #[command(about = format!("Verify a saved snapshot,{} and show what it contains", of_key_value(" or a file of `etcdctl snapshot save`,")))]
    Status(StatusArgs),
    /// Make the data directory of a member of a new cluster out of a saved snapshot
    #[command(after_help = RESTORE_HELP)]
    Restore(Box<RestoreArgs>),
}

/// How a cluster is restored.
const RESTORE_HELP: &str = "\
Run it for each member of the new cluster, each with its own configuration and the
same file, then start the nodes without --bootstrap.";

#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    /// The saved snapshot
    pub(crate) file: PathBuf,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) output: Format,
}

/// The arguments of `snapshot restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    /// The saved snapshot
    pub file: PathBuf,
    /// Give the new cluster the id of the saved one, whose nodes are all gone for good
    #[arg(long)]
    same_cluster_id: bool,
    /// Skip at least so many revisions, the same number for each member. The first leader then skips to a floor from
    /// the clock, so that no revision is used twice, and earlier ones count as compacted. 0 keeps the revisions
    #[arg(long, value_name = "N", default_value_t = 1, hide = crate::help::is_service())]
    pub bump_revision: u64,
    /// The term floor of the new cluster.
    #[command(flatten)]
    pub term_floor: TermFloorArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    pub output: Format,
    /// The configuration of the new member.
    #[command(flatten)]
    pub config: ConfigArgs,
}

impl RestoreArgs {
    /// Whether the new cluster may have the id of the saved one.
    pub const fn rule(&self) -> ClusterIdRule {
        if self.same_cluster_id { ClusterIdRule::Same } else { ClusterIdRule::New }
    }
}
