//! `raft-server import`: makes a new cluster out of a snapshot of etcd, and lets it follow.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use raft_server_daemon::server;
use raft_server_operations::config::ProgramKind;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_program::config_args::ConfigArgs;
use raft_server_program::term_floor_args::TermFloorArgs;
use raft_storage::open_snapshot_file;
use serde_json::json;

use crate::follow::{self, SidesArgs, Task};
use crate::output::{Format, print_json, print_text};
use crate::snapshot::floor_notice;

/// How a cluster is made.
const HELP: &str = "\
Run it for each member of the new cluster, each with its own configuration and the
same file, then start the nodes without --bootstrap.

To move while clients write:
  raft-server import etcd.db --follow --config node.toml     on each member; then start it
  raft-server import --follow --from URLS --to URLS          leave it running
  raft-server import --finish --from URLS --to URLS          the cut-over

The configuration and the settings are read only with a file.";

#[derive(Args, Debug)]
#[command(after_help = HELP, group = ArgGroup::new("task").args(["follow", "compare", "finish"]))]
#[command(mut_arg("term_floor", |flag| flag.conflicts_with("SidesArgs")))]
pub(crate) struct ImportArgs {
    /// A file of `etcdctl snapshot save`, or member/snap/db of a stopped member of etcd 3.4 to 3.7
    #[arg(required_unless_present = "from", conflicts_with_all = ["SidesArgs", "compare", "finish", "fence"])]
    file: Option<PathBuf>,
    /// With a file: the new cluster takes no writes until --finish. With --from: keep it in step, and show its lag
    #[arg(long)]
    follow: bool,
    /// Catch up, and compare all keys of both sides. Clients may go on writing
    #[arg(long)]
    compare: bool,
    /// Stop all writes at the source by raising its alarm CORRUPT, catch up, compare what has changed, and let the new
    /// cluster take writes
    #[arg(long)]
    finish: bool,
    /// Has no effect: --finish always fences
    #[arg(long, hide = true, conflicts_with_all = ["follow", "compare"])]
    fence: bool,
    /// Skip at least so many revisions, the same number for each member. The first leader then skips to a floor from
    /// the clock, so that no revision is used twice, and earlier ones count as compacted. 0 keeps the revisions, as
    /// --follow does
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "task")]
    bump_revision: u64,
    #[command(flatten)]
    term_floor: TermFloorArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    sides: SidesArgs,
}

/// Imports the file, and prints what the data directory holds. Without a file it works on the running clusters.
pub(crate) fn run(args: ImportArgs) -> Result<(), Failure> {
    let Some(file) = &args.file else {
        let task = match (args.finish, args.compare) {
            (true, _) => Task::Finish,
            (false, true) => Task::Compare,
            (false, false) => Task::Follow,
        };
        return follow::run(args.sides, task, args.output);
    };
    if file.is_file() && open_snapshot_file(file).is_ok() {
        let remedy = "it has the native format: use `raft-server snapshot restore`";
        return Err(Failure::new(
            Exit::Storage,
            format!("{} cannot be imported: {remedy}", file.display()),
        ));
    }
    let (config, _) = args.config.load(ProgramKind::KeyValue)?;
    let skipped = if args.follow { 0 } else { args.bump_revision };
    let summary = server::import(&config, file, skipped, args.term_floor.chosen(), args.follow)?;
    let revision = summary.revision.get().saturating_add(skipped);
    let compacted = if skipped == 0 { summary.compact_revision.get() } else { revision };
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
         the same file on the other members, then start all of them{}",
        config.data_dir.display(),
        summary.keys,
        summary.leases,
        summary.users,
        summary.roles,
        if summary.is_auth_enabled { "enabled" } else { "disabled" },
        if args.follow {
            ", and run `raft-server import --follow --from URLS --to URLS`"
        } else {
            floor_notice(skipped)
        }
    ))
}
