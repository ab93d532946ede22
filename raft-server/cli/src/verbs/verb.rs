//! The commands that are about keys.

use std::process::ExitCode;

use clap::Subcommand;
use raft_server_operations::process::exit::Failure;
use raft_server_program::verbs::{EXIT_CODES, Ended, VerbError, exit_code};

use super::{keys, leases, lock, txn, watch};

/// A command that sends requests to a cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum Verb {
    /// Put a key
    #[command(after_help = EXIT_CODES)]
    Put(keys::PutArgs),
    /// Get a key
    #[command(after_help = EXIT_CODES)]
    Get(keys::GetArgs),
    /// Delete a key or a range of keys
    #[command(after_help = EXIT_CODES)]
    Del(keys::DelArgs),
    /// Get a range of keys in ascending order
    #[command(after_help = EXIT_CODES)]
    Range(keys::RangeArgs),
    /// Run a transaction: compare keys, then apply one of two lists of operations atomically
    #[command(after_help = txn::HELP)]
    Txn(txn::TxnArgs),
    /// Print the changes of a key or a range of keys as they are made
    #[command(after_help = EXIT_CODES)]
    Watch(watch::WatchArgs),
    /// Grant, renew, revoke and list leases: keys that expire
    #[command(subcommand, after_help = EXIT_CODES)]
    Lease(leases::LeaseCommand),
    /// Wait for a lock, and hold it while a command runs
    #[command(after_help = lock::HELP)]
    Lock(lock::LockArgs),
    /// Campaign in an election among your programs, or follow its leaders
    #[command(after_help = lock::HELP)]
    Elect(lock::ElectArgs),
    /// Discard superseded versions up to a revision
    #[command(after_help = EXIT_CODES)]
    Compact(keys::CompactArgs),
}

impl Verb {
    /// Runs the command, prints its result and returns the exit code.
    pub(crate) fn run(self) -> Result<ExitCode, Failure> {
        exit_code(self.send())
    }

    async fn send(self) -> Result<Ended, VerbError> {
        match self {
            Self::Put(args) => keys::put(args).await,
            Self::Get(args) => keys::get(args).await,
            Self::Del(args) => keys::del(args).await,
            Self::Range(args) => keys::range(args).await,
            Self::Txn(args) => txn::run(args).await,
            Self::Watch(args) => watch::run(args).await,
            Self::Lease(command) => leases::run(command).await,
            Self::Lock(args) => lock::lock(args).await,
            Self::Elect(args) => lock::elect(args).await,
            Self::Compact(args) => keys::compact(args).await,
        }
    }
}
