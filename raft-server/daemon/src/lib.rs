//! A whole node of the key-value server: the store and its services, on top of [`raft_server_operations`].
//!
//! The program, the simulations and the benchmarks all call [`start`]. An [`Environment`] replaces the parts of the
//! machine that a test wants to control: disks, network, clock and certificates.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use raft_server_daemon::config::{self, Settings};
//! use raft_server_daemon::{Environment, start};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let (config, _warnings) = config::load(Settings::default(), Some(Path::new("node.toml")))?;
//! let server = start(config, Environment::default()).await?;
//! println!("serving clients at {}", server.clients.address());
//! server.shut_down().await?;
//! # Ok(())
//! # }
//! ```

pub mod etcd_fence;
pub mod loopback;
pub mod member_directory;
pub mod metrics;
pub mod server;
mod telemetry;

pub use raft_server_operations::config;
pub use raft_server_operations::process::exit::Failure;
pub use raft_server_operations::server::Connect;
pub use raft_server_operations::server::start_witness;
pub use server::{AdjustPort, Data, Environment, Server, start};
