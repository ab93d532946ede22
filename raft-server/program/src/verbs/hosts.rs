//! The commands that send requests to hosts of many groups.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum, value_parser};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use raft_core::{GroupId, NodeId};
use raft_server_client::{Client, ClientConfig, Error};
use raft_server_node::{StopAnswer, StopVerdict};
use raft_server_operations::overview::{GroupOverview, HostOutcome, MemberOverview, Survey};
use raft_server_operations::terminal::printable::one_line;
use raft_server_operations::terminal::stderr::note;
use raft_server_protocol::wire::{GroupOrder, HostCall};
use serde::de::DeserializeOwned;

use super::admin::Admin;
use super::clients;
use super::cluster_args::ClusterArgs;
use super::earlier_releases::{self, is_earlier};
use super::may_stop::{self, MayStopArgs};
use super::outcome::{Ended, VerbError};
use super::top::{self, TopArgs};
use super::verb::Verb;
use crate::duration_args::seconds_or_time;
use crate::output::Printer;

/// The time that the rates of `status` cover.
const INTERVAL: Duration = Duration::from_secs(1);
/// The most groups that a host lists.
const LISTED_MAX: u32 = 10_000;
/// How long a host may take to ask all its groups whether it may be stopped.
const QUESTION_TIME_MAX: Duration = Duration::from_secs(60);
/// The groups that are asked at a time at hosts of release 0.1.3. Each has connections of its own.
const ASKED_MAX: usize = 8;

#[derive(Subcommand, Debug)]
pub(crate) enum HostVerb {
    /// List the groups with their load, size and lag
    Groups(GroupsArgs),
    /// Move all leaderships away from a host, until it is resumed or restarted
    Drain(WaitingArgs),
    /// Let a drained host lead again
    Resume(HostArgs),
    /// Take a host out of all its groups, whether it runs or not
    Decommission(DecommissionArgs),
    #[command(flatten)]
    OfNodes(Verb),
}

#[derive(Args, Debug)]
pub(crate) struct GroupsArgs {
    /// List only the members on this host
    node: Option<u64>,
    /// Which groups come first
    #[arg(long, value_enum, default_value = "load")]
    sort: Sort,
    /// The most groups to list
    #[arg(long, value_name = "N", default_value = "50", value_parser = value_parser!(u32).range(1..=10_000))]
    limit: u32,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Sort {
    Load,
    Size,
    Lag,
}

#[derive(Args, Debug)]
pub(crate) struct HostArgs {
    /// The host
    node: u64,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub(crate) struct WaitingArgs {
    /// How long to wait for all groups, in seconds or with a unit
    #[arg(long, value_name = "TIME", default_value = "600", value_parser = seconds_or_time)]
    wait: Duration,
    #[command(flatten)]
    host: HostArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DecommissionArgs {
    /// Give no replacement to groups that keep at least N voters
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    shrink_to: Option<u32>,
    /// The hosts that may get its members, separated by commas
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    to: Vec<u64>,
    /// Go on if the host does not respond. Groups that have no other member are not found
    #[arg(long)]
    down: bool,
    #[command(flatten)]
    waiting: WaitingArgs,
}

impl HostVerb {
    pub(crate) async fn send(self, group: Option<GroupId>) -> Result<Ended, VerbError> {
        let usage = |reason: &str| Err(VerbError::Usage(reason.to_owned()));
        match (self, group) {
            (Self::OfNodes(Verb::LogLevel(_)), _) => {
                usage("the program of a host sets its log filter itself")
            }
            (Self::OfNodes(Verb::Backup(args)), _) if args.keep.is_some() => {
                usage("--keep needs the state machine of a group to verify its backup: remove it")
            }
            (Self::OfNodes(Verb::Top(args)), None) => top::run(args).await,
            (Self::OfNodes(Verb::Top(_)), Some(_)) => {
                usage("`top` shows all hosts: use `status --watch` for one group")
            }
            (Self::OfNodes(verb), Some(group)) => {
                clients::GROUP.set(Some(group));
                verb.send(None).await
            }
            (_, Some(_)) => usage("this command concerns whole hosts: remove --group"),
            (Self::OfNodes(Verb::Status(args)), None) => {
                status(args.cluster.cluster, args.watch).await
            }
            (Self::OfNodes(Verb::Explain(args)), None) => status(args.cluster, None).await,
            (Self::OfNodes(Verb::MayStop(args)), None) => may_stop(args).await,
            (Self::OfNodes(_), None) => {
                usage("this command concerns one group: name it with --group")
            }
            (Self::Groups(args), None) => groups(args).await,
            (Self::Drain(WaitingArgs { wait, host }), None) => {
                change(host, HostCall::Drain { milliseconds: milliseconds(wait) }, wait, "drained")
                    .await
            }
            (Self::Resume(host), None) => {
                change(host, HostCall::Resume, Duration::ZERO, "resumed").await
            }
            (Self::Decommission(args), None) => decommission(args).await,
        }
    }
}

async fn status(cluster: ClusterArgs, watch: Option<Duration>) -> Result<Ended, VerbError> {
    top::run(TopArgs { interval: watch.unwrap_or(INTERVAL), once: watch.is_none(), cluster }).await
}

async fn may_stop(args: MayStopArgs) -> Result<Ended, VerbError> {
    let node = args.node.ok_or_else(|| VerbError::Usage("name the host".to_owned()))?;
    let config = args.admin.cluster.connection.client_config()?;
    let client = clients::open(config.clone())?;
    let ask = || async {
        let verdict = match Hosts::listed(&client, &config, [node]).await {
            Ok(hosts) => hosts.may_stop(node, &config).await.map_err(|error| reason_of(&error)),
            Err(error) => Err(error.to_string()),
        };
        verdict
            .unwrap_or_else(|reason| StopVerdict::new(NodeId(node), StopAnswer::CannotTell, reason))
    };
    may_stop::conclude(&StopVerdict::until_yes(args.wait, ask).await, args.admin.output())
}

async fn groups(args: GroupsArgs) -> Result<Ended, VerbError> {
    let order = match args.sort {
        Sort::Load => GroupOrder::Load,
        Sort::Size => GroupOrder::Size,
        Sort::Lag => GroupOrder::Lag,
    };
    let hosts = Hosts::find(&args.cluster, args.node).await?;
    let call = HostCall::Groups { order, count_max: args.limit };
    let is_asked = |node| args.node.is_none_or(|named| named == node);
    let mut lists: Vec<Vec<GroupOverview>> = Vec::new();
    for (node, list) in hosts.call_each(is_asked, &call, Duration::ZERO).await {
        match list {
            Ok(list) => lists.push(list),
            Err(error) => {
                note(format_args!("the members on node {node} are missing: {}", reason_of(&error)))
            }
        }
    }
    if lists.is_empty() {
        return Err(VerbError::NoResponse);
    }
    let first = GroupOverview::first(lists.iter().flatten(), order, args.limit as usize);
    Printer::new(args.cluster.output).groups(&first).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

async fn change(
    host: HostArgs,
    call: HostCall,
    wait: Duration,
    state: &str,
) -> Result<Ended, VerbError> {
    let hosts = Hosts::find(&host.cluster, Some(host.node)).await?;
    conclude(&host, state, hosts.call_each(|node| node == host.node, &call, wait).await)
}

/// Asks every host: the one that leaves may be down, or may have lost some of its members.
async fn decommission(args: DecommissionArgs) -> Result<Ended, VerbError> {
    let DecommissionArgs { shrink_to, to, down, waiting: WaitingArgs { wait, host } } = args;
    let hosts = Hosts::find(&host.cluster, to.iter().copied().chain([host.node])).await?;
    let call = HostCall::Decommission {
        host: NodeId(host.node),
        shrink_to,
        replacements: to.into_iter().map(NodeId).collect(),
        milliseconds: milliseconds(wait),
    };
    let is_down = hosts.addresses[&host.node].is_err();
    // Silence is no evidence, and after a success the operator wipes the host.
    if is_down && !down {
        let reason =
            format!("node {} does not respond: start it, or pass --down if it is lost", host.node);
        return Err(Error::Invalid { reason }.into());
    }
    let outcomes = hosts.call_each(|node| node != host.node || !is_down, &call, wait).await;
    let silent = hosts.addresses.iter().find(|(node, it)| **node != host.node && it.is_err());
    conclude(&host, "decommissioned", outcomes).map_err(|error| match (error, silent) {
        (VerbError::Other(text), Some((node, _))) => {
            let advice = format!("start node {node}, or unlist it on every host if it is lost too");
            VerbError::Other(format!("{text}\n{advice}").into())
        }
        (error, _) => error,
    })
}

/// Succeeds only if each host that was asked has finished.
fn conclude(
    host: &HostArgs,
    state: &str,
    outcomes: Results<HostOutcome>,
) -> Result<Ended, VerbError> {
    let mut reasons = String::new();
    for (node, outcome) in outcomes {
        if let Some(reason) =
            outcome.map_or_else(|it| Some(reason_of(&it)), |it| it.reason.map(one_line))
        {
            reasons += &format!("\nnode {node}: {reason}");
        }
    }
    if !reasons.is_empty() {
        let text = format!(
            "node {} is not known to be {state}; repeating the command is safe{reasons}",
            host.node
        );
        return Err(VerbError::Other(text.into()));
    }
    Printer::new(host.cluster.output).host_state(host.node, state).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

/// The hosts that the endpoints list.
struct Hosts {
    client: Client,
    timeout: Duration,
    /// Where each host has responded, or why it has not.
    addresses: BTreeMap<u64, Result<String, String>>,
    /// Those that run release 0.1.3.
    earlier: Vec<u64>,
}

/// The result of a call at each host.
type Results<T> = Vec<(u64, Result<T, Error>)>;

impl Hosts {
    /// Fails unless the `named` hosts are listed.
    async fn find(
        args: &ClusterArgs,
        named: impl IntoIterator<Item = u64>,
    ) -> Result<Self, VerbError> {
        let config = args.connection.client_config()?;
        Self::listed(&clients::open(config.clone())?, &config, named).await
    }

    async fn listed(
        client: &Client,
        config: &ClientConfig,
        named: impl IntoIterator<Item = u64>,
    ) -> Result<Self, VerbError> {
        let (endpoints, timeout) = (config.endpoints.clone(), config.timeout);
        let mut survey = Survey::new(client.clone(), endpoints, INTERVAL);
        let overview = survey.take(None).await;
        if overview.groups.is_none() {
            let failure =
                survey.failures().next().map(|(address, why)| format!("{address}: {why}"));
            let reason =
                failure.unwrap_or_else(|| "the endpoints are not hosts of groups".to_owned());
            return Err(Error::Unavailable { reason }.into());
        }
        let address = |it: &MemberOverview| match it.host() {
            Some(_) => Ok(survey.address_of(&it.listed)),
            None => Err(it.error.as_deref().unwrap_or("no host responds there").to_owned()),
        };
        let addresses: BTreeMap<_, _> =
            overview.members.iter().map(|it| (it.listed.node, address(it))).collect();
        let overviews = overview.members.iter().filter_map(|it| it.overview.as_ref());
        let earlier = overviews.filter(|it| is_earlier(&it.release)).map(|it| it.node).collect();
        match named.into_iter().find(|node| !addresses.contains_key(node)) {
            Some(node) => Err(VerbError::Usage(format!(
                "node {node} is not a listed host: `status` shows them"
            ))),
            None => Ok(Self { client: client.clone(), timeout, addresses, earlier }),
        }
    }

    /// Only the host itself knows all its groups.
    async fn may_stop(&self, node: u64, config: &ClientConfig) -> Result<StopVerdict, Error> {
        if !self.earlier.contains(&node) {
            let verdict: StopVerdict =
                self.call(node, &HostCall::MayStop, QUESTION_TIME_MAX).await?;
            if !verdict.has_earlier_release {
                return Ok(verdict);
            }
        }
        let ask = || async move {
            self.may_stop_in_each(node, config).await.unwrap_or_else(|error| {
                StopVerdict::new(NodeId(node), StopAnswer::CannotTell, reason_of(&error))
            })
        };
        Ok(earlier_releases::confirmed(ask).await)
    }

    /// Asks each group of a host, until one answer is not yes.
    async fn may_stop_in_each(
        &self,
        node: u64,
        config: &ClientConfig,
    ) -> Result<StopVerdict, Error> {
        let call = HostCall::Groups { order: GroupOrder::Load, count_max: LISTED_MAX };
        let mut groups: Vec<GroupOverview> = self.call(node, &call, Duration::ZERO).await?;
        let count = groups.len();
        if count >= LISTED_MAX as usize {
            let reason = format!("it has {count} groups or more, and a host runs release 0.1.3");
            return Err(Error::Unavailable { reason });
        }
        groups.retain(|it| it.problem.as_deref() != Some("removed"));
        let asked =
            groups.iter().map(|it| self.may_stop_in(GroupId(it.group), NodeId(node), config));
        let mut verdicts = stream::iter(asked).buffer_unordered(ASKED_MAX);
        while let Some(verdict) = verdicts.next().await.transpose()? {
            if !verdict.is_yes() {
                return Ok(verdict);
            }
        }
        let reason = format!("none of its {count} groups needs it");
        Ok(StopVerdict::new(NodeId(node), StopAnswer::Yes, reason))
    }

    /// Asks the members of one group at the ports of the hosts that respond.
    async fn may_stop_in(
        &self,
        group: GroupId,
        node: NodeId,
        config: &ClientConfig,
    ) -> Result<StopVerdict, Error> {
        let (mut config, endpoints) =
            (config.clone(), Vec::from_iter(self.addresses.values().flatten().cloned()));
        config.group = Some(group);
        let client = Client::new(config)?;
        let mut admin = Admin::of_members(client.clone(), endpoints);
        admin.names_nodes = true;
        let mut verdict = earlier_releases::verdict(&admin, node).await;
        client.close().await;
        verdict.reason = format!("in group {group}, {}", verdict.reason);
        Ok(verdict)
    }

    /// The node is a listed host.
    async fn call<T: DeserializeOwned>(
        &self,
        node: u64,
        call: &HostCall,
        wait: Duration,
    ) -> Result<T, Error> {
        let address =
            self.addresses[&node].clone().map_err(|reason| Error::Unavailable { reason })?;
        let json = self
            .client
            .call_host(&address, call.clone(), wait.saturating_add(self.timeout))
            .await?;
        serde_json::from_str(&json).map_err(|error| Error::Protocol(error.to_string()))
    }

    async fn call_each<T: DeserializeOwned>(
        &self,
        is_asked: impl Fn(u64) -> bool,
        call: &HostCall,
        wait: Duration,
    ) -> Results<T> {
        let asked = self.addresses.keys().filter(|&&node| is_asked(node));
        join_all(asked.map(async |&node| (node, self.call(node, call, wait).await))).await
    }
}

fn reason_of(error: &Error) -> String {
    if let Error::Unavailable { reason } = error { one_line(reason) } else { one_line(error) }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
