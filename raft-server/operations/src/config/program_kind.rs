//! The two kinds of program.

use raft_server_protocol::program_name::PROGRAM;

/// The state machine of a program.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ProgramKind {
    /// The key-value store, with etcd's API.
    #[default]
    KeyValue,
    /// A typed state machine.
    Typed,
}

impl ProgramKind {
    /// The kind of this process: only `raft-server` has no [name of its own](PROGRAM).
    #[must_use]
    pub fn of_process() -> Self {
        if PROGRAM.chosen().is_some() { Self::Typed } else { Self::KeyValue }
    }
}
