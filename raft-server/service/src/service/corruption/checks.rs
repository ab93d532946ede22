//! When the members compare their stores, and what the leader does with the result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use raft_core::{LogIndex, NodeId, RoleKind};
use raft_server_store::digest_time;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::{Code, Error};
use tokio::time::{Instant, sleep};

use super::Corruption;
use super::verdict::{is_confirmed, judge};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::corruption";

/// The pauses between the attempts to request a check double from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The pause between periodic checks is at least so many times as long as a check. A shorter one would keep the disks
/// of a large store busy, and replace the digest of a slow member before its end every time.
const PAUSE_FOR_ONE_CHECK: u32 = 4;

impl Corruption {
    /// Requests the check at the start, and the periodic ones while this node leads.
    pub(crate) async fn request_checks(self: Arc<Self>) {
        let (options, mut digests) = (&self.config.options, self.node.digests());
        if options.corruption_check_at_start {
            self.request_check_while(|| true).await;
        }
        let Some(interval) = options.corruption_check_interval else { return };
        // The interval begins at the end of a check, whoever has requested that: a new one would replace it.
        while let Ok(last) = digests.wait_for(|it| !it.is_computing).await.map(|it| it.requested) {
            let due = async {
                sleep(pause_after_check(interval, self.reader.size_bytes())).await;
                let mut leadership = self.node.subscribe();
                let _ = leadership.wait_for(|it| it.role == RoleKind::Leader).await;
                self.request_check_while(|| self.replica.leads()).await;
            };
            tokio::select! {
                biased;
                () = digests.wait_for(|it| it.requested != last).map(drop) => {}
                () = due => {}
            }
        }
    }

    async fn request_check_while(&self, is_wanted: impl Fn() -> bool) {
        let mut pause = PAUSE_MIN;
        while is_wanted() {
            self.readiness.until_leader_is(true).await;
            let Err(error) = self.request_check().await else { return };
            if pause == PAUSE_MAX {
                tracing::warn!(target: TARGET, "a corruption check cannot begin: {error}");
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    async fn request_check(&self) -> Result<(), Error> {
        // A member that catches up would otherwise repeat the command, and each replaces the check before it.
        self.readiness.read_barrier().await?;
        self.upgrade.check_members().await?;
        requested(self.proposer.propose(None, Op::Check(Empty {})).await.map(drop))
    }

    /// Waits for the check at the start, if there is one: as long as a call may take, and `patience` without a
    /// leader. The check goes on after that.
    pub(crate) async fn until_checked(&self, patience: Duration) {
        if !self.config.options.corruption_check_at_start {
            return;
        }
        let (node, mut digests) = (self.config.node, self.node.digests());
        let confirmed = digests
            .wait_for(|it| is_confirmed(&it.by_index, &self.membership.borrow().membership, node));
        let wait =
            wait_at_start(self.replica.deadline() - Instant::now(), self.reader.size_bytes());
        let obstacle = tokio::select! {
            biased;
            _ = self.until_state_differs() => return,
            () = confirmed.map(drop) => {
                return tracing::info!(target: TARGET, "the store has passed the corruption check at the start");
            }
            () = self.readiness.without_leader(patience) => "there is no leader",
            () = sleep(wait) => "it has no result yet",
        };
        tracing::warn!(target: TARGET, "this member serves clients before the end of its corruption check: {obstacle}");
    }

    /// Raises the alarm of each member that differs, while this node leads.
    pub(crate) async fn judge_digests(self: Arc<Self>) {
        let mut digests = self.node.digests();
        // An alarm that is disarmed is raised again by the next check, not by the same one.
        let mut raised: BTreeMap<Option<NodeId>, LogIndex> = BTreeMap::new();
        while digests.changed().await.is_ok() {
            if !self.replica.leads() {
                // A new leader receives the digests of its followers again.
                continue;
            }
            let named = self.reader.tables(|it| it.differing().map(NodeId).collect());
            let membership = self.membership.borrow().membership.clone();
            let differing = judge(&digests.borrow_and_update().by_index, &membership, &named);
            for (member, index) in differing {
                let id = member.map_or(0, NodeId::get);
                if raised.get(&member) >= Some(&index) {
                    continue;
                }
                if named.contains(&NodeId(id))
                    || self.proposer.propose(None, Op::Differs(id)).await.is_ok()
                {
                    raised.insert(member, index);
                    log_verdict(member, index);
                } else {
                    sleep(self.replica.election_timeout()).await;
                    digests.mark_changed();
                }
            }
        }
    }
}

fn pause_after_check(interval: Duration, size_bytes: u64) -> Duration {
    interval.max(PAUSE_FOR_ONE_CHECK * digest_time(size_bytes))
}

/// Clients do not wait for a result that cannot come in time.
fn wait_at_start(time_max: Duration, size_bytes: u64) -> Duration {
    if digest_time(size_bytes) < time_max { time_max } else { Duration::ZERO }
}

/// A leader of release 0.1.1 that is called for the command responds that it does not decode. It is in the log all the
/// same, and each repetition would make the other members read their stores again.
fn requested(proposed: Result<(), Error>) -> Result<(), Error> {
    proposed
        .or_else(|error| if error.code() == Code::InvalidArgument { Ok(()) } else { Err(error) })
}

fn log_verdict(member: Option<NodeId>, index: LogIndex) {
    let found = match member {
        Some(node) => {
            format!("the store of node {node} is damaged or differs from that of the majority")
        }
        None => "the stores of the voters differ, and no majority agrees".to_owned(),
    };
    tracing::error!(target: TARGET, "the alarm CORRUPT is raised: after entry {index} {found}");
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZES: [u64; 2] = [100 << 20, 8 << 30];

    #[test]
    fn large_store_is_read_for_a_fifth_of_the_time_at_most() {
        let pauses = SIZES.map(|it| pause_after_check(Duration::from_secs(60), it).as_secs());
        assert_eq!(pauses, [60, 512]);
    }

    #[test]
    fn clients_of_a_large_store_do_not_wait_for_its_check() {
        assert_eq!(SIZES.map(|it| wait_at_start(Duration::from_secs(7), it).as_secs()), [7, 0]);
    }

    #[test]
    fn check_that_an_earlier_release_does_not_decode_is_not_repeated() {
        let unknown = Error::new(Code::InvalidArgument, "the command does not decode");
        assert_eq!(requested(Err(unknown)), Ok(()));
        assert_eq!(requested(Err(Error::NO_LEADER)), Err(Error::NO_LEADER));
    }
}
