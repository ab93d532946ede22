//! Who may do what: the roles of clients, and the one check of them.
//!
//! Every port that serves clients resolves the certificate of a connection with [`Access::grants`], and
//! passes each request to a method of [`Grants`] before it does anything else with it.
//!
//! Rights have two sources, and a request needs both: the roles in the configuration of the node, and, once
//! authentication is enabled, the users of the store. The store checks the latter again when it applies a command.

mod change_log;
mod commands;
mod denied;
mod grants;
mod role;
mod user_rights;
mod users;

pub(crate) use change_log::log_change;
pub use change_log::quoted_name;
pub use denied::{Denied, Right};
pub use grants::{Access, Grants};
pub use raft_server_protocol::roles::Role;
pub use user_rights::UserRights;
pub use users::{Changed, LOCKED, ROOT, Users};
