//! The command line of a replicated service: `dev`, `init`, `serve`, `cert`, `status`, `members`, backups and recovery.
//!
//! [`run`] is the whole `main` of a typed state machine. A program with a command line of its own calls
//! [`with_operations`], [`main`] and [`Operations::run`]. The key-value server adds its commands with the public modules.

mod cert;
mod check;
mod check_access;
mod check_files;
mod check_network;
mod client_file;
mod completions;
mod config;
pub mod config_args;
mod data_dir_args;
mod dev;
pub mod duration_args;
mod help;
mod host_operations;
mod init;
mod log;
mod manual_pages;
pub mod new_files;
mod operation;
pub mod output;
mod product;
pub mod recover;
pub mod serve;
mod shell_word;
pub mod snapshot;
mod sourced;
pub mod term_floor_args;
mod typed;
pub mod variables;
pub mod verbs;

pub use client_file::ClientFileError;
pub use host_operations::HostOperations;
pub use operation::{Invocation, Operation, main};
pub use product::{CheckFiles, Product, Skip, SkipCommand};
pub use sourced::Sourced;
pub use typed::{Operations, run, with_operations};
