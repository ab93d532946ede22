//! The data directory of a node: its identity file, its log, and the owner and permissions of its files.

pub mod member_directory;
pub mod node_log;
pub mod node_record;
pub mod ownership;
pub mod permissions;
