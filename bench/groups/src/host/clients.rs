//! Clients that write in a closed loop.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use raft_server_groups::GroupHost;
use raft_server_node::{NodeHandle, ProposeError};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::map::random_command;
use crate::control::Writes;

/// A refusal comes at once, so a client without a pause would keep its thread.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(1);

pub(super) struct Clients {
    host: GroupHost,
    shared: Arc<Shared>,
    tasks: JoinSet<Outcomes>,
    syncs_before: u64,
}

/// A write counts if it ends between the two times.
struct Shared {
    groups: Vec<NodeHandle>,
    began: OnceLock<Instant>,
    ended: OnceLock<Instant>,
}

#[derive(Default)]
struct Outcomes {
    latencies: Vec<Duration>,
    errors: u64,
    last_error: Option<ProposeError>,
}

impl Clients {
    /// Each write goes to a random one of the groups.
    pub(super) fn start(
        host: GroupHost,
        groups: Vec<NodeHandle>,
        clients: u64,
    ) -> anyhow::Result<Self> {
        ensure!(clients == 0 || !groups.is_empty(), "the host has clients, and leads no group");
        let shared = Arc::new(Shared { groups, began: OnceLock::new(), ended: OnceLock::new() });
        let tasks = (0..clients).map(|_| write(Arc::clone(&shared))).collect();
        Ok(Self { host, shared, tasks, syncs_before: 0 })
    }

    pub(super) fn measure(&mut self) {
        self.syncs_before = self.host.status().log_syncs;
        self.shared.began.get_or_init(Instant::now);
    }

    pub(super) async fn stop(self) -> anyhow::Result<Writes> {
        let ended = *self.shared.ended.get_or_init(Instant::now);
        let syncs = self.host.status().log_syncs - self.syncs_before;
        let began = *self.shared.began.get().context("the warm-up has not ended")?;
        let clients = self.tasks.join_all().await;
        let latencies = clients.iter().flat_map(|client| &client.latencies);
        let micros = latencies.map(|latency| latency.as_micros().try_into());
        Ok(Writes {
            seconds: (ended - began).as_secs_f64(),
            latencies_micros: micros.collect::<Result<_, _>>()?,
            errors: clients.iter().map(|client| client.errors).sum(),
            last_error: clients.iter().find_map(|it| Some(it.last_error.as_ref()?.to_string())),
            syncs: Some(syncs),
        })
    }
}

async fn write(shared: Arc<Shared>) -> Outcomes {
    let (mut rng, mut outcomes) = (fastrand::Rng::new(), Outcomes::default());
    loop {
        let group = &shared.groups[rng.usize(..shared.groups.len())];
        let (command, sent) = (random_command(&mut rng), Instant::now());
        let outcome = group.propose(command).await;
        if shared.ended.get().is_some() {
            return outcomes;
        }
        let counts = shared.began.get().is_some();
        match outcome {
            Ok(_) if counts => outcomes.latencies.push(sent.elapsed()),
            Ok(_) => {}
            Err(error) => {
                outcomes.errors += u64::from(counts);
                outcomes.last_error = Some(error);
                sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}
