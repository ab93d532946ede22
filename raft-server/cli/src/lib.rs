//! The command line: one module a command.

mod cert;
mod check;
mod check_files;
mod client_file;
mod command;
mod completions;
mod config;
mod config_args;
mod data_dir_args;
mod dev;
mod import;
mod init;
mod log;
mod manual_pages;
mod new_files;
mod output;
mod recover;
mod serve;
mod snapshot;
mod sourced;
mod variables;
mod verbs;

pub use command::run;
