//! Announces this member to clients of etcd's API.

use std::sync::Arc;
use std::time::Duration;

use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::store::Member;
use raft_server_store::etcd_types::store::command::Op;
use tokio::time::{sleep, timeout};

use super::Members;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::upgrade";

/// The pauses between the attempts of a member to announce itself double from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a new member waits for its record.
const RECORD_TIME_MAX: Duration = Duration::from_secs(10);

impl Members {
    /// Keeps the name and the URLs of this member in the store. A command writes the whole record, so a member that
    /// adds or promotes this one may erase them.
    pub(crate) async fn publish_member(self: Arc<Self>) {
        let (node, urls) = (self.config.node, &self.config.options.client_urls);
        loop {
            self.publish_until_done().await;
            if urls.is_empty() {
                return;
            }
            sleep(PAUSE_MIN).await;
            let is_erased = |it: Member| self.with_own_attributes(it.clone()) != it;
            self.replica.until_in_tables(|| self.record_of(node).is_some_and(is_erased)).await;
        }
    }

    async fn publish_until_done(&self) {
        let (mut pause, mut reported) = (PAUSE_MIN, None);
        while let Err(error) = self.try_publish().await {
            if pause == PAUSE_MAX && reported.replace(error.clone()).as_ref() != Some(&error) {
                tracing::info!(
                    target: TARGET, "this member is not announced to clients of etcd's API yet: {error}"
                );
            }
            sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    async fn try_publish(&self) -> Result<(), Error> {
        let (options, published) = (&self.config.options, || self.record_of(self.config.node));
        if options.client_urls.is_empty() && published().is_none_or(|it| it.client_urls.is_empty())
        {
            return Ok(());
        }
        self.upgrade.check_members().await?;
        self.readiness.read_barrier().await?;
        if self.is_being_added() {
            // The member that adds it writes whether it is to vote, which must not be overwritten.
            let recorded = self.replica.until(|_| published().is_some());
            let _ = timeout(RECORD_TIME_MAX, recorded).await;
        }
        let before = published().unwrap_or_default();
        let member = self.with_own_attributes(before.clone());
        if member != before {
            self.proposer.propose(None, Op::Publish(member)).await?;
        }
        Ok(())
    }

    /// Only etcd's API adds a learner without an address for clients.
    fn is_being_added(&self) -> bool {
        let (membership, node) = (&self.membership.borrow().membership, self.config.node);
        let lacks_address =
            membership.nodes.get(&node).is_some_and(|it| it.client_address.is_empty());
        membership.learners.contains(&node) && lacks_address
    }
}
