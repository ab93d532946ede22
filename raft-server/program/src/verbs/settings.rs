//! `settings`: shows and changes the settings that the cluster replicates.

use clap::{Args, Subcommand};
use raft_core::LogIndex;
use raft_server_operations::config::{replicated_name, replicated_value};
use raft_server_protocol::commands::SessionLimitChange;
use raft_server_protocol::settings::{SettingChange, SettingValue, session_limit, store_settings};
use raft_server_protocol::wire::SettingReport;

use super::cluster_args::ClusterArgs;
use super::outcome::{Ended, VerbError};

/// The key-value store has these settings, and the membership all others.
const MIXED: &str = "limit_sessions and limit_session_idle_entries have no version, and are changed in \
                     a command of their own";

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct SettingsArgs {
    #[command(subcommand)]
    command: Option<SettingsCommand>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Subcommand, Debug)]
enum SettingsCommand {
    /// Show the values in force, and where they come from
    Get(GetArgs),
    /// Change settings for the whole cluster, all or none
    Set(SetArgs),
    /// Give settings back to the nodes: each has the value of its configuration again
    Reset(ResetArgs),
}

#[derive(Args, Debug)]
struct GetArgs {
    /// The settings [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Args, Debug)]
struct SetArgs {
    /// The settings and their values, as in a configuration file: election_timeout=500ms
    #[arg(value_name = "NAME=VALUE", required = true)]
    settings: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args, Debug)]
struct ResetArgs {
    /// The settings
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Args, Debug)]
struct ChangeArgs {
    /// Change the settings only if they have this version, which `settings get` shows
    #[arg(long, value_name = "N")]
    if_version: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(args: SettingsArgs) -> Result<Ended, VerbError> {
    match args.command {
        None => get(&[], &args.cluster).await,
        Some(SettingsCommand::Get(args)) => get(&args.names, &args.cluster).await,
        Some(SettingsCommand::Set(args)) => {
            let changes =
                args.settings.iter().map(|text| assignment(text)).collect::<Result<_, _>>();
            change(changes?, &args.change).await
        }
        Some(SettingsCommand::Reset(args)) => {
            let reset = |name: &String| {
                let name = replicated_name(name).map_err(usage)?.to_owned();
                Ok(SettingChange { name, value: None })
            };
            let changes = args.names.iter().map(reset).collect::<Result<_, VerbError>>();
            change(changes?, &args.change).await
        }
    }
}

async fn get(names: &[String], cluster: &ClusterArgs) -> Result<Ended, VerbError> {
    let names = names.iter().map(|name| replicated_name(name).map_err(usage));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    let (client, printer) = cluster.client()?;
    let mut report = client.settings().await?;
    if !names.is_empty() {
        report.settings.retain(|setting| names.contains(&setting.name.as_str()));
    }
    printer.settings(&report).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

async fn change(changes: Vec<SettingChange>, args: &ChangeArgs) -> Result<Ended, VerbError> {
    let of_store: Vec<_> = changes.iter().filter_map(session_limit_change).collect();
    if !of_store.is_empty() {
        let is_alone = of_store.len() == changes.len() && args.if_version.is_none();
        return if is_alone { change_store(of_store, args).await } else { Err(usage(MIXED)) };
    }
    let (client, printer) = args.cluster.client()?;
    let version = client.change_settings(changes, args.if_version.map(LogIndex)).await?;
    printer.settings_changed(version).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

/// The change of a limit that belongs to the key-value store.
fn session_limit_change(change: &SettingChange) -> Option<SessionLimitChange> {
    let limit = session_limit(&change.name)?;
    let value = change.value.and_then(|value| match value {
        SettingValue::Number(number) => Some(number),
        SettingValue::Duration(_) | SettingValue::Bytes(_) | SettingValue::Boolean(_) => None,
    });
    Some(SessionLimitChange { limit, value })
}

async fn change_store(
    changes: Vec<SessionLimitChange>,
    args: &ChangeArgs,
) -> Result<Ended, VerbError> {
    let (client, printer) = args.cluster.client()?;
    let limits = client.change_session_limits(changes).await?;
    let settings: Vec<_> = store_settings(&limits).into_iter().map(SettingReport::from).collect();
    printer.store_settings(&settings).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

fn assignment(text: &str) -> Result<SettingChange, VerbError> {
    let Some((name, value)) = text.split_once('=') else {
        let example = "such as election_timeout=500ms";
        return Err(VerbError::Usage(format!("`{text}` is not NAME=VALUE, {example}")));
    };
    let value = replicated_value(name, value).map_err(usage)?;
    Ok(SettingChange { name: name.to_owned(), value: Some(value) })
}

fn usage(error: impl ToString) -> VerbError {
    VerbError::Usage(error.to_string())
}
