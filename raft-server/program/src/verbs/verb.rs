//! The commands that send requests to any cluster.

use clap::Subcommand;

use super::admin::AdminArgs;
use super::cluster_args::ClusterArgs;
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError, exit_codes};
use super::{cluster, log_level, may_stop, members, record, settings, snapshot, status_watch, top};
use crate::help::{FOR_ETCD, of_key_value};

#[derive(Subcommand, Debug)]
pub(crate) enum Verb {
    /// Compact the log of each member now, whatever its settings keep
    #[command(after_help = exit_codes())]
    CompactLog(ClusterArgs),
    #[command(about = format!("Save the state of a node to a file whose name contains the index{}", of_key_value(FOR_ETCD)))]
    #[command(after_help = exit_codes())]
    Backup(snapshot::BackupArgs),
    /// Show the status of each member, or of the nodes that --endpoints names
    #[command(after_help = exit_codes())]
    Status(status_watch::StatusArgs),
    /// Show the figures of the dashboard, refreshed: roles, throughput, latency, lag, disks, events
    #[command(after_help = exit_codes())]
    Top(top::TopArgs),
    /// Show what each member waits for, and why: no leader, no commit, slow followers
    #[command(after_help = exit_codes())]
    Explain(AdminArgs),
    /// Ask whether the cluster keeps serving if a member is stopped now
    #[command(after_help = may_stop::EXIT_CODES)]
    MayStop(may_stop::MayStopArgs),
    /// Show the filter of the log of each member, or change it for some time
    #[command(after_help = exit_codes())]
    LogLevel(log_level::LogLevelArgs),
    /// Collect what the flight recorders of the members have kept, to explain an election or a stall
    #[command(subcommand, after_help = exit_codes())]
    Record(record::RecordCommand),
    /// List and change the members of the cluster
    #[command(after_help = exit_codes())]
    Members(Box<members::MembersArgs>),
    /// Show and change the settings that the cluster replicates
    #[command(after_help = exit_codes())]
    Settings(Box<settings::SettingsArgs>),
    /// Transfer the leadership to another voter
    #[command(after_help = exit_codes())]
    Transfer(cluster::TransferArgs),
}

impl Verb {
    pub(crate) async fn send(self, etcd: OpenEtcd) -> Result<Ended, VerbError> {
        match self {
            Self::CompactLog(args) => cluster::compact_log(args).await,
            Self::Backup(args) => snapshot::backup(args, etcd).await,
            Self::Status(args) => match args.watch {
                Some(interval) => status_watch::run(args.cluster, interval, etcd).await,
                None => cluster::status(args.cluster, etcd).await,
            },
            Self::Top(args) => top::run(args).await,
            Self::Explain(args) => cluster::explain(args, etcd).await,
            Self::MayStop(args) => may_stop::run(args, etcd).await,
            Self::LogLevel(args) => log_level::run(args).await,
            Self::Record(command) => record::run(command, etcd).await,
            Self::Members(args) => members::run(*args).await,
            Self::Settings(args) => settings::run(*args).await,
            Self::Transfer(args) => cluster::transfer(args).await,
        }
    }
}
