//! A typed state machine as a production service. The client needs the feature `client`, and the rest needs `service`.

pub use raft_server_client::{
    Client, ClientConfig, Error, Follower, Retry, TlsFiles, TlsIdentity, TypedClient,
};
pub use raft_server_protocol::roles::Role;
pub use raft_server_protocol::wire::Consistency;
#[cfg(feature = "service")]
pub use {
    raft_server_operations::process::exit::{Exit, Failure},
    raft_server_operations::server::{Running, Surroundings},
    raft_server_operations::{HostPorts, OpenHostPorts, Service, Serving, ShutdownSignal, config},
    raft_server_port::{Action, Port, PortConfig},
    raft_server_program::{
        HostOperations, Invocation, Operations, main, run, verbs::ConnectionArgs, with_operations,
    },
    raft_server_protocol::program_name::PROGRAM,
};
