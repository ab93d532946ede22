//! The layer for parts that serve clients.

use std::sync::Arc;

use raft_server_port::budgets::Budget;

use super::freshness::Freshness;
use super::gate::Gate;
use super::gate::quota::Quota;
use super::layers::built_on;
use super::write_path::WritePath;

/// The parts that the calls of one runtime pass.
#[derive(Clone)]
pub(crate) struct Base {
    pub(super) write_path: WritePath,
    pub(crate) freshness: Arc<Freshness>,
    pub(super) quota: Arc<Quota>,
    pub(crate) gate: Arc<Gate>,
}
built_on!(Base.write_path: WritePath);

impl Base {
    pub(super) fn new(
        write_path: WritePath,
        quota: Arc<Quota>,
        long_commands: Arc<Budget>,
    ) -> Self {
        let freshness = Arc::new(Freshness::new(write_path.clone()));
        let gate = Arc::new(Gate {
            write_path: write_path.clone(),
            freshness: Arc::clone(&freshness),
            quota: Arc::clone(&quota),
            long_commands,
        });
        Self { write_path, freshness, quota, gate }
    }
}
