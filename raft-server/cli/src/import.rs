//! `raft-server import`: makes a new cluster out of a snapshot of etcd.

use std::path::PathBuf;

use clap::Args;
use raft_server_daemon::process::exit::Failure;
use raft_server_daemon::server;
use serde_json::json;

use crate::config_args::ConfigArgs;
use crate::output::{Format, print_json, print_text};

/// How a cluster is made.
const HELP: &str = "\
Run it for each member of the new cluster, each with its own configuration and the
same file, then start the nodes without --bootstrap.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct ImportArgs {
    /// A file of `etcdctl snapshot save`, or member/snap/db of a stopped member of etcd 3.4 to 3.6
    file: PathBuf,
    /// Revisions to skip, the same number for each member: use 1000000000 if etcd was written to after the snapshot.
    /// Unless it is 0, earlier revisions count as compacted
    #[arg(long, value_name = "N", default_value_t = 0)]
    bump_revision: u64,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
    #[command(flatten)]
    config: ConfigArgs,
}

/// Imports the file, and prints what the data directory holds.
pub(crate) fn run(args: ImportArgs) -> Result<(), Failure> {
    let (config, _) = args.config.load()?;
    let summary = server::import(&config, &args.file, args.bump_revision)?;
    let revision = summary.revision.get().saturating_add(args.bump_revision);
    let compacted = if args.bump_revision == 0 { summary.compact_revision.get() } else { revision };
    if args.output == Format::Json {
        return print_json(&json!({
            "data_dir": config.data_dir.display().to_string(),
            "revision": revision,
            "compact_revision": compacted,
            "keys": summary.keys,
            "leases": summary.leases,
            "users": summary.users,
            "roles": summary.roles,
            "auth_enabled": summary.is_auth_enabled,
        }));
    }
    print_text(&format!(
        "{} holds {} keys, {} leases, {} users and {} roles at revision {revision}, with authentication {}; import \
         the same file on the other members, then start all of them",
        config.data_dir.display(),
        summary.keys,
        summary.leases,
        summary.users,
        summary.roles,
        if summary.is_auth_enabled { "enabled" } else { "disabled" }
    ))
}
