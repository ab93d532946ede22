//! `raft-server log`: inspects and repairs the log of a node that is not running, and begins that of a founder.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use raft_core::BrokenMark;
use raft_server_node::Retirement;
use raft_server_operations::config::{LogStoreKind, MemoryBudget};
use raft_server_operations::data::node_log;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{LOG_DIRECTORY, open_failure, order_bootstrap};
use serde_json::{Value, json};

use crate::data_dir_args::{DataDir, DataDirArgs};
use crate::output::{Format, print_json, print_text};

/// The commands on a log.
#[derive(Subcommand, Debug)]
pub(crate) enum LogCommand {
    /// Show the identity, the extent and the broken mark of a log
    Status(LogArgs),
    /// Remove the broken mark from a log: after the cause of a failed command is fixed, or after a mistaken recovery whose
    /// nodes are all stopped
    MarkFixed(LogArgs),
    /// Make a node with an empty data directory a founder of a new cluster, once. Run it at each founder; the node may be
    /// running
    Bootstrap(DataDirArgs),
}

/// The log to work on.
#[derive(Args, Debug)]
pub(crate) struct LogArgs {
    #[command(flatten)]
    directory: DataDirArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

impl LogArgs {
    /// The data directory, its log, and the owner that the files of the log keep.
    fn directory(&self) -> Result<(DataDir, PathBuf, KeptOwner), Failure> {
        let data_dir = self.directory.resolve()?;
        let log = data_dir.path.join(LOG_DIRECTORY);
        let kept = KeptOwner::of(&log);
        Ok((data_dir, log, kept))
    }
}

/// Runs a command on a log.
pub(crate) fn run(command: &LogCommand) -> Result<(), Failure> {
    match command {
        LogCommand::Status(args) => status(args),
        LogCommand::MarkFixed(args) => mark_fixed(args),
        LogCommand::Bootstrap(directory) => {
            let data_dir = directory.resolve()?;
            order_bootstrap(&data_dir.path)?;
            print_text(&format!(
                "{data_dir}\nits node becomes a founder; the first leader needs every founder"
            ))
        }
    }
}

fn status(args: &LogArgs) -> Result<(), Failure> {
    let (data_dir, directory, _kept) = args.directory()?;
    let identity = node_log::identity_of(&directory).map_err(|error| open_failure(&error))?;
    let Some(identity) = identity else {
        return Err(Failure::new(Exit::Config, format!("{} holds no log", directory.display())));
    };
    let mut store =
        node_log::open(&directory, identity, LogStoreKind::default(), MemoryBudget::FULL)
            .map_err(|error| open_failure(&error))?;
    let recovered =
        store.recover().map_err(|error| Failure::with_sources(Exit::Storage, &error))?;
    let last = recovered.terms.last();
    if args.output == Format::Json {
        let status = json!({
            "cluster": identity.cluster.to_string(),
            "node": identity.node.get(),
            "incarnation": identity.incarnation.get(),
            "term": recovered.hard_state.term.get(),
            "first_index": recovered.base.index.next().get(),
            "last_index": last.index.get(),
            "last_term": last.term.get(),
            "broken": mark(recovered.broken.as_ref()),
        });
        return print_json(&status);
    }
    let broken = recovered.broken.map_or_else(
        || "no".to_owned(),
        |mark| match Retirement::read(&mark) {
            Some(Retirement::Yielded(it)) => {
                format!("history {} has yielded, unless it was confirmed", it.history)
            }
            Some(Retirement::LeftBehind(it)) => {
                format!("node {} was recovered from history {}", it.peer, it.history)
            }
            None => format!("at entry {}: {}", mark.index, mark.reason.escape_debug()),
        },
    );
    print_text(&format!(
        "{data_dir}\ncluster      {}\nnode         {}\nincarnation  {}\nterm         {}\n\
         first index  {}\nlast entry   {}\nbroken       {broken}",
        identity.cluster,
        identity.node,
        identity.incarnation,
        recovered.hard_state.term,
        recovered.base.index.next(),
        last,
    ))
}

fn mark(mark: Option<&BrokenMark>) -> Value {
    mark.map_or(Value::Null, |mark| json!({ "index": mark.index.get(), "reason": mark.reason }))
}

fn mark_fixed(args: &LogArgs) -> Result<(), Failure> {
    let (data_dir, directory, _kept) = args.directory()?;
    if node_log::identity_of(&directory).map_err(|error| open_failure(&error))?.is_none() {
        let message = format!("{} holds no log: name the node's data_dir", directory.display());
        return Err(Failure::new(Exit::Config, message));
    }
    let fixed = node_log::mark_fixed(&directory).map_err(|error| open_failure(&error))?;
    if args.output == Format::Json {
        return print_json(&json!({ "fixed": mark(fixed.as_ref()) }));
    }
    print_text(&data_dir.to_string())?;
    match fixed {
        Some(mark) if Retirement::read(&mark).is_some() => print_text(
            "marked fixed; the node serves again, until it reaches a node of the other cluster: keep those stopped",
        ),
        Some(mark) => print_text(&format!(
            "marked fixed; the node will apply entry {} again (the failure was: {})",
            mark.index,
            mark.reason.escape_debug()
        )),
        None => print_text("the log was not marked broken"),
    }
}
