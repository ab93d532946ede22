//! `log-level`.

use clap::Args;
use raft_server_operations::config::Span;
use raft_server_protocol::wire::LogLevelChange;

use super::admin::Admin;
use super::cluster_args::ClusterArgs;
use super::each_node::at_each_node;
use super::outcome::{Ended, VerbError};
use crate::output::Printer;

#[derive(Args, Debug)]
pub(crate) struct LogLevelArgs {
    /// A level, or a list such as info,raft_transport_quic=debug
    filter: Option<String>,
    /// How long the filter is in force, unless the node restarts earlier
    #[arg(long = "for", value_name = "DURATION", default_value = "15m", requires = "filter")]
    time: Span,
    /// Put the configured filter in force again
    #[arg(long, conflicts_with = "filter")]
    reset: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(args: LogLevelArgs) -> Result<Ended, VerbError> {
    let LogLevelArgs { filter, time, reset, cluster } = args;
    let set = filter.map(|filter| LogLevelChange::Set { filter, seconds: time.0.as_secs() });
    let change = set.or_else(|| reset.then_some(LogLevelChange::Reset));
    let (admin, client) = Admin::native(&cluster)?;
    let reports =
        at_each_node(&admin, async |address| client.log_level(address, change.clone()).await).await;
    Printer::new(cluster.output).log_levels(&reports).map_err(VerbError::Print)?;
    match reports.iter().filter(|(_, report)| report.is_err()).count() {
        0 => Ok(Ended::Done),
        failed => Err(VerbError::LogLevel { failed, nodes: reports.len() }),
    }
}
