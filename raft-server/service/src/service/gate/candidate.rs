//! What the gate judges.

use raft_server_port::budgets::ConnectionBudget;
use raft_server_protocol::commands;
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::store::command::Op;

use crate::service::auth::caller::Caller;

/// A command of either format, and who sends it.
#[derive(Clone, Copy)]
pub(crate) enum Candidate<'a> {
    Etcd(&'a Caller, &'a Op),
    Native {
        /// Of the certificate.
        grants: &'a Grants,
        budget: &'a ConnectionBudget,
        command: &'a commands::Command,
        /// The rules of these commands bound their output.
        output_bytes_max: u64,
    },
}
