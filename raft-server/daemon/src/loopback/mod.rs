//! Ports and links of nodes that run on this machine only: clusters for development, tests and benchmarks.

pub mod ports {
    //! Ports for nodes that run on this machine only.

    pub use raft_server_client::loopback_ports::LoopbackPorts;
}
pub mod proxy;
