//! `may-stop`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_core::NodeId;
use raft_server_client::{ClientConfig, Error};
use raft_server_node::{StopAnswer, StopVerdict};
use raft_server_operations::certificates::identity;
use raft_server_operations::config;

use super::admin::{Admin, AdminArgs};
use super::clients;
use super::earlier_releases::{self, is_earlier};
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError, failure_at};
use crate::duration_args::seconds_or_time;
use crate::output::{Format, Printer};

pub(super) const EXIT_CODES: &str = "\
Exit codes:
   0  yes: the cluster keeps serving without it
   1  any other error
   2  invalid command line
   3  no: the cluster needs it
   4  cannot tell, as without a leader: do not stop it";

#[derive(Args, Debug)]
pub(crate) struct MayStopArgs {
    /// The member
    #[arg(required_unless_present = "config")]
    pub(super) node: Option<u64>,
    /// Ask about the node with this configuration file, and connect with its certificate to the members that it lists
    #[arg(long, value_name = "FILE", conflicts_with = "node")]
    config: Option<PathBuf>,
    /// How long to wait for a yes, in seconds or with a unit
    #[arg(long, value_name = "TIME", default_value = "0", value_parser = seconds_or_time)]
    pub(super) wait: Duration,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

pub(super) async fn run(args: MayStopArgs, etcd: OpenEtcd) -> Result<Ended, VerbError> {
    let (node, admin) = match (args.node, &args.config) {
        (Some(node), _) => (NodeId(node), args.admin.open(etcd)?.with_all_members()),
        (None, Some(file)) => as_node(file, args.admin.cluster.connection.timeout()?)?,
        (None, None) => return Err(VerbError::Usage("name the member".to_owned())),
    };
    conclude(&StopVerdict::until_yes(args.wait, || ask(&admin, node)).await, args.admin.output())
}

pub(super) fn conclude(verdict: &StopVerdict, format: Format) -> Result<Ended, VerbError> {
    Printer::new(format).stop_verdict(verdict).map_err(VerbError::Print)?;
    Ok(match verdict.answer {
        StopAnswer::Yes => Ended::Done,
        StopAnswer::No => Ended::No,
        StopAnswer::CannotTell | _ => Ended::Exited(4),
    })
}

fn as_node(file: &Path, timeout: Option<Duration>) -> Result<(NodeId, Admin), VerbError> {
    let loaded = config::load(config::Settings::default(), Some(file));
    let (config, _) = loaded.map_err(|error| VerbError::Other(error.into()))?;
    let loader = identity::read(&config).map_err(|error| VerbError::Other(error.into()))?;
    let addresses = config.members.iter().map(|member| member.client.clone());
    let endpoints = Vec::from_iter(addresses.filter(|address| !address.is_empty()));
    let Some(loader) = loader.filter(|_| !endpoints.is_empty()) else {
        return Err(VerbError::Usage(format!(
            "{} names no certificate or no client port: name the member, and give --endpoints",
            file.display()
        )));
    };
    let mut client = ClientConfig::new(endpoints.clone(), loader.identity().clone());
    client.timeout = timeout.unwrap_or(client.timeout);
    Ok((config.node, Admin::of_members(clients::open(client)?, endpoints)))
}

/// Asks all endpoints. Each yes rests on its own evidence, while a no may come from a node that is cut off.
async fn ask(admin: &Admin, node: NodeId) -> StopVerdict {
    let mut pending: FuturesUnordered<_> =
        admin.endpoints.iter().map(|address| ask_at(admin, address, node)).collect();
    let (mut verdicts, mut failures) = (Vec::new(), Vec::new());
    while let Some(result) = pending.next().await {
        match result {
            Ok(verdict) if verdict.is_yes() => return verdict,
            Ok(verdict) => verdicts.push(verdict),
            Err(failure) => failures.push(failure),
        }
    }
    let best =
        verdicts.into_iter().max_by_key(|it| (it.answer == StopAnswer::No, it.has_earlier_release));
    match best {
        Some(verdict) if verdict.has_earlier_release => {
            earlier_releases::confirmed(|| earlier_releases::verdict(admin, node)).await
        }
        Some(verdict) => verdict,
        None => StopVerdict::new(node, StopAnswer::CannotTell, failures.join("; ")),
    }
}

async fn ask_at(admin: &Admin, address: &str, node: NodeId) -> Result<StopVerdict, String> {
    let failed = |error: Error| format!("{address}: {}", failure_at(address, &error));
    // An earlier release would close the connection at the call.
    if is_earlier(&admin.status_of(address).await.map_err(failed)?.release) {
        return Ok(earlier_releases::unanswered(node));
    }
    admin.may_stop(address, node).await.map(|it| about_member(it, address)).map_err(failed)
}

/// A process that was removed speaks only for itself, while the command asks about whoever has the id now.
fn about_member(verdict: StopVerdict, address: &str) -> StopVerdict {
    if verdict.reason != StopVerdict::REMOVED {
        return verdict;
    }
    let reason = format!(
        "the process at {address} was removed and is not needed, but another one may have its id now"
    );
    StopVerdict::new(verdict.node, StopAnswer::CannotTell, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_process_says_no_yes_for_its_successor() {
        let answer = |reason: &str| {
            about_member(StopVerdict::new(NodeId(3), StopAnswer::Yes, reason), "a:1").answer
        };
        assert_eq!(answer(StopVerdict::REMOVED), StopAnswer::CannotTell);
        assert_eq!(answer("it does not vote"), StopAnswer::Yes);
    }
}
