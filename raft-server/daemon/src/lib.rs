//! A whole node of the key-value server: its configuration, its data directory, its start, and its HTTP port.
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

#[doc(hidden)]
pub mod certificates;
pub mod config;
#[doc(hidden)]
pub mod data;
mod http;
pub mod loopback;
#[doc(hidden)]
pub mod overview;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod telemetry;
#[doc(hidden)]
pub mod terminal;

pub use process::exit::Failure;
pub use server::{AdjustPort, Connect, Data, Environment, Server, start};
