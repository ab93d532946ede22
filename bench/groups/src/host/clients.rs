//! Clients that write in a closed loop.

use std::sync::Arc;

use anyhow::ensure;
use bench_kit::Traffic;
use bytes::Bytes;

use super::map::random_command;
use crate::control::Writes;

pub(super) struct Clients {
    traffic: Traffic,
    syncs_before: u64,
}

impl Clients {
    /// Each write goes to a random one of the groups, whose position `write` gets.
    pub(super) fn start<
        G: Send + Sync + 'static,
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    >(
        groups: Vec<G>,
        clients: u64,
        write: fn(Arc<Vec<G>>, usize, Bytes) -> F,
    ) -> anyhow::Result<Self> {
        ensure!(clients == 0 || !groups.is_empty(), "the host has clients, and leads no group");
        let traffic =
            Traffic::start(&[Arc::new(groups)], clients.try_into()?, move |groups, _| {
                write(Arc::clone(&*groups), fastrand::usize(..groups.len()), random_command())
            })?;
        Ok(Self { traffic, syncs_before: 0 })
    }

    pub(super) fn measure(&mut self, syncs: u64) {
        self.syncs_before = syncs;
        self.traffic.begin();
    }

    pub(super) fn stop(self, syncs: Option<u64>) -> Writes {
        let window = self.traffic.window();
        Writes {
            seconds: window.begun.elapsed().as_secs_f64(),
            syncs: syncs.map(|syncs| syncs - self.syncs_before),
            latencies_micros: window.latencies.microseconds().collect(),
            errors: window.errors,
            last_error: window.last_error,
        }
    }
}
