//! The command line of the program `raft-server`. Each command has a module.
//!
//! A program with another memory allocator, or with a name of its own, is this:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     raft_server_cli::run()
//! }
//! ```

mod cert;
mod check;
mod check_files;
mod check_network;
mod client_file;
mod command;
mod completions;
mod config;
mod config_args;
mod data_dir_args;
mod dev;
mod duration_args;
mod etcd;
mod follow;
mod import;
mod init;
mod log;
mod manual_pages;
mod new_files;
mod output;
mod recover;
mod serve;
mod shell_word;
mod snapshot;
mod sourced;
mod term_floor_args;
mod variables;
mod verbs;

pub use command::run;
