//! Commands, queries and waits as JSON over HTTPS. The protocol is in docs/reference/json.md.

mod body;
mod connection;
mod problem;
mod routes;

pub(super) use self::connection::{accept, acceptor};
