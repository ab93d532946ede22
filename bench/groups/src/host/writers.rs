//! Writers that continue through a failover, each in one group.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bench_kit::Traffic;
use futures_util::future::try_join_all;
use raft_core::NodeId;
use raft_server_node::NodeHandle;
use tokio::time::{sleep, timeout};

use super::map::random_command;
use crate::control::Moment;

/// A refusal comes at once, so a writer without a pause would keep its thread. A change of the leader ends the pause.
const PAUSE_AFTER_ERROR_MAX: Duration = Duration::from_millis(10);
const FIRST_WRITE_TIME_MAX: Duration = Duration::from_secs(10);

/// A group, and when it first acknowledged a write under another leader.
type Writer = (NodeHandle, Arc<OnceLock<Moment>>);

/// Dropping it stops the writers.
pub(super) struct Writers {
    writers: Vec<Writer>,
    _traffic: Traffic,
}

impl Writers {
    /// Returns when each group has acknowledged a write.
    pub(super) async fn start(groups: Vec<NodeHandle>, old_leader: NodeId) -> anyhow::Result<Self> {
        let first_writes =
            groups.iter().map(|it| it.propose_within(random_command(), FIRST_WRITE_TIME_MAX));
        try_join_all(first_writes).await?;
        let writers: Vec<Writer> = groups.into_iter().map(|it| (it, Arc::default())).collect();
        let traffic = Traffic::start(&writers, writers.len(), move |it, _| write(it, old_leader))?;
        Ok(Self { writers, _traffic: traffic })
    }

    /// When each writer had its first acknowledgement under another leader. All write until the last one has it.
    pub(super) async fn finish(self) -> Vec<Moment> {
        loop {
            match self.writers.iter().map(|(_, resumed)| resumed.get().copied()).collect() {
                Some(moments) => return moments,
                None => sleep(PAUSE_AFTER_ERROR_MAX).await,
            }
        }
    }
}

/// The leader shows whether the group has resumed: an acknowledgement of the old one may arrive after the kill.
async fn write(writer: Arc<Writer>, old_leader: NodeId) -> anyhow::Result<()> {
    let (group, resumed) = &*writer;
    let mut leadership = group.subscribe();
    leadership.mark_unchanged();
    if group.propose(random_command()).await.is_err() {
        let _ = timeout(PAUSE_AFTER_ERROR_MAX, leadership.changed()).await;
    } else if group.leadership().leader.is_some_and(|leader| leader != old_leader) {
        resumed.get_or_init(Moment::now);
    }
    Ok(())
}
