//! The command line of the program `raft-server`. It adds the key-value commands to [`raft_server_program`].
//!
//! A program with another memory allocator, or with a name of its own, is this:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     raft_server_cli::run()
//! }
//! ```

mod command;
mod etcd;
mod follow;
mod import;
mod output;
mod product;
mod snapshot;
mod verbs;

pub use command::run;
