//! The commands on certificates.

use clap::Subcommand;
use raft_server_operations::process::exit::Failure;

use super::{issue, renew, revoke, show};

/// The commands on certificates.
#[derive(Subcommand, Debug)]
pub(crate) enum CertCommand {
    /// Make an authority: its certificate, its key and an empty revocation list
    Ca(issue::AuthorityArgs),
    /// Issue the certificate and the key of a node
    Node(issue::NodeArgs),
    /// Issue the certificate and the key of a client
    Client(issue::ClientArgs),
    /// Replace certificates by ones with a new validity, for the same keys
    Renew(renew::RenewArgs),
    /// Add certificates to the revocation list of their authority
    Revoke(revoke::RevokeArgs),
    /// Show certificates and revocation lists, with the days that are left
    Show(show::ShowArgs),
}

/// Runs a command on certificates.
pub(crate) fn run(command: CertCommand) -> Result<(), Failure> {
    match command {
        CertCommand::Ca(args) => issue::authority(args),
        CertCommand::Node(args) => issue::node(args),
        CertCommand::Client(args) => issue::client(args),
        CertCommand::Renew(args) => renew::run(&args),
        CertCommand::Revoke(args) => revoke::run(&args),
        CertCommand::Show(args) => show::run(&args),
    }
}
