//! Watches and leases on the client port: the [calls](raft_server_protocol::wire::Call) on streams of their own. The
//! services of etcd's API carry them out, so both ports have the same rights and budgets.

mod handler;
mod leader;
mod leases;
mod replies;
mod watch;

pub(super) use handler::Calls;
