//! `members`: lists and changes the members of the cluster.

use std::time::Duration;

use clap::{Args, Subcommand};
use raft_core::{Incarnation, LogIndex, NodeId};
use raft_server_client::{Client, Error};
use raft_server_operations::config::{Member, MemberError, check_advertised};
use raft_server_operations::terminal::printable::one_line;
use raft_server_operations::terminal::progress::{Progress, Reached};
use raft_server_operations::terminal::stderr::{lines, note};
use raft_server_protocol::program_name::PROGRAM;
use raft_server_protocol::wire::{MemberChange, QUORUM_AT_RISK};
use tokio::time::Instant;

use super::cluster_args::ClusterArgs;
use super::member_checks::{check_kind, check_releases, objection};
use super::outcome::{Ended, VerbError};
use crate::duration_args::seconds_or_time;

/// The pause between two attempts to promote a learner that lags.
const PROMOTION_PAUSE: Duration = Duration::from_millis(100);
/// After this time a promotion says what it waits for.
const UNEXPLAINED_WAIT_MAX: Duration = Duration::from_secs(5);
/// More than a century. A clock cannot add every time that `--wait` accepts.
const WAIT_SECONDS_MAX: u64 = 1 << 32;

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct MembersArgs {
    #[command(subcommand)]
    command: Option<MembersCommand>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Subcommand, Debug)]
enum MembersCommand {
    /// List the members and the version of the membership
    List(ClusterArgs),
    /// Add a node as a learner: it receives the log and does not vote
    Add(AddArgs),
    /// Make a learner a voter
    Promote(PromoteArgs),
    /// Make a voter a learner
    Demote(NodeArgs),
    /// Remove a member
    Remove(NodeArgs),
    /// Admit the new data directory of a member that has lost its data, as a learner
    Replace(ReplaceArgs),
    /// Change the addresses or the priority of a member
    Update(UpdateArgs),
}

/// The arguments of every change.
#[derive(Args, Debug)]
struct ChangeArgs {
    /// Change the membership only if it has this version, which `members list` shows
    #[arg(long, value_name = "N")]
    if_version: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The arguments of a change that takes the vote of a member.
#[derive(Args, Debug)]
struct CheckedArgs {
    /// Make the change even if the other voters are no quorum, or the node runs as another incarnation
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Whether a learner becomes a voter, and how long to wait for it.
#[derive(Args, Debug)]
struct WaitArgs {
    /// How long to wait until the learner has caught up, in seconds or with a unit
    #[arg(long, value_name = "TIME", default_value = "600", value_parser = seconds_or_time)]
    wait: Duration,
}

#[derive(Args, Debug)]
struct AddArgs {
    /// The node and its addresses: ID=PEER/CLIENT, such as 4=10.0.0.4:7000/10.0.0.4:7001
    member: Member,
    /// The incarnation to admit, which the node logs [default: the first one that responds]
    #[arg(long, value_name = "N")]
    incarnation: Option<u64>,
    /// Wait until the node has caught up, and make it a voter
    #[arg(long)]
    promote: bool,
    /// Add it as a witness, which votes but has no state, and promote it
    #[arg(long)]
    witness: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args, Debug)]
struct PromoteArgs {
    /// The learner
    node: u64,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args, Debug)]
struct NodeArgs {
    /// The member
    node: u64,
    #[command(flatten)]
    change: CheckedArgs,
}

#[derive(Args, Debug)]
struct ReplaceArgs {
    /// The member
    node: u64,
    /// The incarnation of the new data directory, which the node logs
    #[arg(long, value_name = "N")]
    incarnation: u64,
    #[command(flatten)]
    change: CheckedArgs,
}

#[derive(Args, Debug)]
struct UpdateArgs {
    /// The member, ID, or with new addresses: ID=PEER/CLIENT
    member: String,
    /// Which of the voters is to lead: the one with the highest priority that is up to date. One
    /// with priority 0 campaigns only if no other one can win
    #[arg(long, value_name = "N")]
    priority: Option<u8>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(crate) async fn run(args: MembersArgs) -> Result<Ended, VerbError> {
    let node = NodeId;
    match args.command {
        None => list(&args.cluster).await,
        Some(MembersCommand::List(cluster)) => list(&cluster).await,
        Some(MembersCommand::Add(args)) => add(args).await,
        Some(MembersCommand::Promote(args)) => promote(args).await,
        Some(MembersCommand::Demote(args)) => {
            checked_change(&args.change, MemberChange::Demote { node: node(args.node) }).await
        }
        Some(MembersCommand::Remove(args)) => {
            checked_change(&args.change, MemberChange::Remove { node: node(args.node) }).await
        }
        Some(MembersCommand::Replace(args)) => {
            let (node, incarnation) = (node(args.node), Incarnation(args.incarnation));
            checked_change(&args.change, MemberChange::Replace { node, incarnation }).await
        }
        Some(MembersCommand::Update(args)) => {
            change(&args.change, update(&args.member, args.priority)?).await
        }
    }
}

/// The change of a member that `update` requests.
fn update(member: &str, priority: Option<u8>) -> Result<MemberChange, VerbError> {
    let usage = |reason: &str| VerbError::Usage(reason.to_owned());
    match (member.parse::<u64>(), priority) {
        (Ok(node), Some(priority)) => {
            Ok(MemberChange::SetPriority { node: NodeId(node), priority })
        }
        (Ok(_), None) => Err(usage("state what to change: ID=PEER/CLIENT, or ID --priority N")),
        (Err(_), Some(_)) => {
            Err(usage("change the addresses and the priority one after the other"))
        }
        (Err(_), None) => {
            let member = member.parse().map_err(|error: MemberError| usage(&error.to_string()))?;
            let Member { id, peer, client } = checked(member)?;
            let (peer_address, client_address) = (peer, client);
            Ok(MemberChange::Update { node: NodeId(id), peer_address, client_address })
        }
    }
}

async fn list(cluster: &ClusterArgs) -> Result<Ended, VerbError> {
    let (client, printer) = cluster.client()?;
    let mut report = client.membership().await?;
    let leader = report.members.iter().find(|member| member.leader);
    // A follower does not know which entries the others have.
    if let Some(address) = leader.and_then(|leader| leader.client_address.clone())
        && let Ok(of_leader) = client.membership_of(&address).await
    {
        report = of_leader;
    }
    printer.membership(&report).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

async fn change(args: &ChangeArgs, change: MemberChange) -> Result<Ended, VerbError> {
    let (client, printer) = args.cluster.client()?;
    let version = client.change_membership(change, args.if_version.map(LogIndex)).await?;
    printer.membership_changed(version).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

async fn checked_change(args: &CheckedArgs, wanted: MemberChange) -> Result<Ended, VerbError> {
    let (client, printer) = args.change.cluster.client()?;
    if !args.force
        && let Some(reason) =
            objection(&client, &args.change.cluster.connection.client_config()?, &wanted).await?
    {
        return Err(refusal(&reason).into());
    }
    let if_version = args.change.if_version.map(LogIndex);
    let changed = match args.force {
        true => client.force_membership_change(wanted, if_version).await,
        false => client.change_membership(wanted, if_version).await,
    };
    if let Err(Error::MembershipNotChanged { reason }) = &changed
        && reason.contains(QUORUM_AT_RISK)
    {
        return Err(refusal(reason).into());
    }
    let version = changed.map_err(|mut error| {
        if let (Error::Unknown { reason }, true) = (&mut error, args.force) {
            reason.push_str(&format!(
                "; start the voters that are down, then look at `{PROGRAM} members list`"
            ));
        }
        error
    })?;
    printer.membership_changed(version).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

fn refusal(reason: &str) -> Error {
    Error::MembershipNotChanged { reason: format!("{reason}; --force makes the change anyway") }
}

async fn add(args: AddArgs) -> Result<Ended, VerbError> {
    let Member { id, peer, client: client_address } = checked(args.member)?;
    let node = NodeId(id);
    let address = client_address.clone();
    let add = MemberChange::Add {
        node,
        peer_address: peer,
        client_address,
        incarnation: args.incarnation.map(Incarnation),
    };
    let (client, printer) = args.change.cluster.client()?;
    let if_version = args.change.if_version.map(LogIndex);
    // With a client of its own, so that the change is not sent to the new node.
    check_kind(&args.change.cluster.client()?.0, node, &address, args.witness).await?;
    let mut version = if args.witness {
        check_releases(&client).await?;
        client.add_witness(add, if_version).await?
    } else {
        client.change_membership(add, if_version).await?
    };
    if args.promote || args.witness {
        // The leader pins the incarnation of the new member, which is another version.
        version = promoted(&client, node, None, &args.wait).await?;
    }
    printer.membership_changed(version).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

async fn promote(args: PromoteArgs) -> Result<Ended, VerbError> {
    let (client, printer) = args.change.cluster.client()?;
    let if_version = args.change.if_version.map(LogIndex);
    let version = promoted(&client, NodeId(args.node), if_version, &args.wait).await?;
    printer.membership_changed(version).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

/// Promotes a learner as soon as it has caught up, and shows how far it is meanwhile.
async fn promoted(
    client: &Client,
    node: NodeId,
    if_version: Option<LogIndex>,
    args: &WaitArgs,
) -> Result<LogIndex, VerbError> {
    let deadline = Instant::now() + Duration::from_secs(args.wait.as_secs().min(WAIT_SECONDS_MAX));
    let mut progress = Progress::new(format!("node {node} catches up"));
    let (mut shown, mut waits) = (None, false);
    let mut explain_at = Some(Instant::now() + UNEXPLAINED_WAIT_MAX);
    loop {
        let promote = MemberChange::Promote { node };
        match client.change_membership(promote, if_version).await {
            Err(Error::Lagging { match_index, last_index, .. }) if Instant::now() < deadline => {
                if progress.is_shown() {
                    let snapshot = snapshot_to(client, node).await;
                    let entries = Reached::Entries(match_index.get(), last_index.get());
                    progress.update(snapshot.unwrap_or(entries));
                } else if shown.replace(match_index) != Some(match_index) {
                    lines(format_args!("node {node} has entry {match_index} of {last_index}"));
                }
                if let Some(obstacle) = obstacle(node, match_index, last_index)
                    && explain_at.take_if(|at| *at <= Instant::now()).is_some()
                {
                    note(format_args!("{obstacle}"));
                }
                waits = true;
                tokio::time::sleep(PROMOTION_PAUSE).await;
            }
            // Another leader is elected, or this process was paused.
            Err(Error::Unavailable { reason })
                if waits && Instant::now() < deadline && !client.cannot_connect() =>
            {
                note(format_args!("still waiting for node {node}: {}", one_line(reason)));
                tokio::time::sleep(PROMOTION_PAUSE).await;
            }
            Err(Error::Lagging { reason, match_index, last_index }) => {
                let reason = obstacle(node, match_index, last_index).unwrap_or(reason);
                let wait = args.wait.as_secs();
                let reason = format!("{reason}; --wait {wait} is over, and it stays a learner");
                return Err(Error::Lagging { reason, match_index, last_index }.into());
            }
            outcome => return Ok(outcome?),
        }
    }
}

/// What holds up a promotion, if the learner is not just behind.
fn obstacle(node: NodeId, match_index: LogIndex, last_index: LogIndex) -> Option<String> {
    let state = match match_index {
        LogIndex::ZERO => "has received no entry",
        _ if match_index == last_index => "has every entry",
        _ => return None,
    };
    Some(format!(
        "node {node} {state}: it does not respond, or is busy with a snapshot; see `{PROGRAM} explain`"
    ))
}

/// How much of a snapshot the leader has sent to a node, if it sends one.
async fn snapshot_to(client: &Client, node: NodeId) -> Option<Reached> {
    let membership = client.membership().await.ok()?;
    let leader = membership.members.into_iter().find(|member| member.leader)?;
    let status = client.status_of(&leader.client_address?).await.ok()?;
    let transfer = status.transfers.into_iter().find(|it| it.sends && it.peer == node)?;
    Some(Reached::Bytes(transfer.bytes, Some(transfer.size_bytes)))
}

/// A member whose addresses other machines can connect to.
fn checked(member: Member) -> Result<Member, VerbError> {
    if member.client.is_empty() {
        return Err(VerbError::Usage(format!(
            "`{member}` has no client address: write ID=PEER/CLIENT"
        )));
    }
    for address in [&member.peer, &member.client] {
        if let Err(fault) = check_advertised(address) {
            return Err(VerbError::Usage(format!("`{address}` {fault}")));
        }
    }
    Ok(member)
}
