//! Writers that continue through a failover, each in one group.

use std::time::Duration;

use futures_util::future::try_join_all;
use raft_core::NodeId;
use raft_server_node::NodeHandle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::map::random_command;
use crate::control::Moment;

/// A refusal comes at once, so a writer without a pause would keep its thread. A change of the leader ends the pause.
const PAUSE_AFTER_ERROR_MAX: Duration = Duration::from_millis(10);
const FIRST_WRITE_TIME_MAX: Duration = Duration::from_secs(10);

/// Dropping it stops the writers.
pub(super) struct Writers {
    _tasks: JoinSet<()>,
    resumed: Vec<oneshot::Receiver<Moment>>,
}

impl Writers {
    /// Returns when each group has acknowledged a write.
    pub(super) async fn start(groups: Vec<NodeHandle>, old_leader: NodeId) -> anyhow::Result<Self> {
        let mut rng = fastrand::Rng::new();
        let first_writes = groups
            .iter()
            .map(|it| it.propose_within(random_command(&mut rng), FIRST_WRITE_TIME_MAX));
        try_join_all(first_writes).await?;
        let (mut tasks, mut resumed) = (JoinSet::new(), Vec::new());
        for group in groups {
            let (sender, receiver) = oneshot::channel();
            tasks.spawn(write(group, old_leader, sender));
            resumed.push(receiver);
        }
        Ok(Self { _tasks: tasks, resumed })
    }

    /// When each writer had its first acknowledgement under another leader. All write until the last one has it.
    pub(super) async fn finish(mut self) -> anyhow::Result<Vec<Moment>> {
        Ok(try_join_all(&mut self.resumed).await?)
    }
}

/// The leader shows whether the group has resumed: an acknowledgement of the old one may arrive after the kill.
async fn write(group: NodeHandle, old_leader: NodeId, resumed: oneshot::Sender<Moment>) {
    let (mut rng, mut resumed) = (fastrand::Rng::new(), Some(resumed));
    let mut leadership = group.subscribe();
    loop {
        leadership.mark_unchanged();
        if group.propose(random_command(&mut rng)).await.is_err() {
            let _ = timeout(PAUSE_AFTER_ERROR_MAX, leadership.changed()).await;
        } else if group.leadership().leader.is_some_and(|leader| leader != old_leader)
            && let Some(resumed) = resumed.take()
        {
            let _ = resumed.send(Moment::now());
        }
    }
}
