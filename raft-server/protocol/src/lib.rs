//! What the clients and the nodes of the key-value server share. Nothing here needs a node or a database.
//!
//! | module | content |
//! | --- | --- |
//! | [`commands`] | commands, queries and their results, in the form that the log stores |
//! | [`wire`] | the native protocol: the hello exchange, requests, responses and frames |
//! | [`settings`] | the settings that a cluster replicates, by name |
//! | [`space`] | the levels of free disk space, and the commands that each permits |
//! | [`host_names`] | the hosts that a request to an HTTP port on loopback may name |
//! | `certificates` | with the feature of that name: a certificate authority for tests and small clusters |
//!
//! ```
//! use raft_server_protocol::commands::{Command, Op, Put};
//!
//! let put = Put { key: "greeting".into(), value: "hello".into(), prev_kv: false };
//! let command = Command::without_session(Op::Put(put));
//! let (_, decoded) = Command::decode(&command.encode())?;
//! assert_eq!(decoded, command);
//! # Ok::<(), raft_server_protocol::commands::FormatError>(())
//! ```

#[cfg(feature = "certificates")]
pub mod certificates;
pub mod commands;
#[cfg(any(test, fuzzing))]
pub mod fuzz_targets;
pub mod host_names;
pub mod program_name;
pub mod roles;
pub mod settings;
pub mod space;
pub mod wire;
