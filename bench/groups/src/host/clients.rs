//! Clients that write in a closed loop.

use std::sync::Arc;

use anyhow::ensure;
use bench_kit::Traffic;
use raft_server_groups::GroupHost;
use raft_server_node::NodeHandle;

use super::map::random_command;
use crate::control::Writes;

pub(super) struct Clients {
    host: GroupHost,
    traffic: Traffic,
    syncs_before: u64,
}

impl Clients {
    /// Each write goes to a random one of the groups.
    pub(super) fn start(
        host: GroupHost,
        groups: Vec<NodeHandle>,
        clients: u64,
    ) -> anyhow::Result<Self> {
        ensure!(clients == 0 || !groups.is_empty(), "the host has clients, and leads no group");
        let traffic =
            Traffic::start(&[Arc::new(groups)], clients.try_into()?, |groups, _| async move {
                groups[fastrand::usize(..groups.len())].propose(random_command()).await?;
                Ok(())
            })?;
        Ok(Self { host, traffic, syncs_before: 0 })
    }

    pub(super) fn measure(&mut self) {
        self.syncs_before = self.host.status().log_syncs;
        self.traffic.begin();
    }

    pub(super) fn stop(self) -> Writes {
        let window = self.traffic.window();
        Writes {
            seconds: window.begun.elapsed().as_secs_f64(),
            syncs: Some(self.host.status().log_syncs - self.syncs_before),
            latencies_micros: window.latencies.microseconds().collect(),
            errors: window.errors,
            last_error: window.last_error,
        }
    }
}
