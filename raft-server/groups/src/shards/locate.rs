//! Finds the owner of a key among all hosts.

use std::time::Duration;

use futures_util::future::select_all;
use raft_core::NodeId;
use tokio::time::{sleep, timeout};

use super::asking::ask;
use super::error::ShardError;
use super::handle::Shards;
use super::keys::{BOUNDARY_BYTES_MAX, KeyRange};
use super::local::Local;
use super::questions::{Answer, Question, Route};

impl Shards {
    /// Finds the shard that owns a key, at any host. It costs a linearizable read, and a note to each listed host unless this host
    /// has the shard. So keep the route, and call this again when a request returns [`WrongShard`](ShardError::WrongShard),
    /// [`Frozen`](ShardError::Frozen) or [`NotHere`](ShardError::NotHere).
    ///
    /// The shard has owned the key at some moment during the call, as its leader confirms. An outdated member and a shard without a
    /// quorum therefore never count, whatever their epochs.
    ///
    /// # Errors
    /// [`ShardError::NoOwner`] when the time is over.
    pub async fn locate(&self, key: &[u8], time_max: Duration) -> Result<Route, ShardError> {
        let found = timeout(time_max, find_owner(&self.local, key, &[])).await;
        found.map_err(|_| ShardError::NoOwner(KeyRange::single(key)))
    }
}

/// Asks each host again and again, so that none waits for another. A merge may have taken the keys of a frozen shard already, so
/// this waits for the end of a merge. The hosts in `failed` are asked late.
pub(super) async fn find_owner(local: &Local, key: &[u8], failed: &[NodeId]) -> Route {
    // No boundary is longer, so the rest of a key decides nothing.
    let key = &key[..key.len().min(BOUNDARY_BYTES_MAX + 1)];
    let (settings, is_here) = (&local.parts.settings, local.table().owner(key).is_some());
    let question = |host| async move {
        let mut pause = settings.heartbeat_interval / 4;
        if failed.contains(&host) {
            sleep(settings.heartbeat_interval).await;
        } else if is_here && host != local.node() {
            sleep(pause).await;
        }
        loop {
            if let Ok(Answer::Owner(route)) = ask(local, host, Question::Owner(key.to_vec())).await
            {
                return *route;
            }
            sleep(pause).await;
            pause = pause.saturating_mul(2).min(settings.election_timeout_min);
        }
    };
    select_all(local.hosts().into_iter().map(|host| Box::pin(question(host)))).await.0
}
