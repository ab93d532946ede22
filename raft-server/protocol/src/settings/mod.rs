//! The settings that the cluster replicates, under their names in the configuration file of a node.
//!
//! `raft-core` has them as typed fields ([`raft_core::ClusterSettings`]). Operators and the client
//! protocol use names and values, so that a setting that a release adds changes no message.
//!
//! The limits of sessions are settings for operators, too. They are part of the replicated state of
//! the key-value store ([`SessionLimits`](crate::commands::SessionLimits)): they decide the
//! outcomes of commands, and a state machine learns of commands only. So is the [`Retention`].

mod change;
mod retention;
mod rule;
mod table;
mod value;

pub use change::{SettingChange, SettingError, change, nearest, retention_change};
pub use retention::Retention;
pub use rule::BrokenRule;
pub use table::{
    ReplicatedSetting, names, names_and_kinds, retention_settings, session_limit, settings,
    store_settings,
};
pub use value::SettingValue;
