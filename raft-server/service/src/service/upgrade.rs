//! Proposes the first command of version 3, once every member supports it.

use std::time::Duration;

use raft_core::NodeId;
use raft_server_protocol::commands::Revision;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::Member;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::{Error, VERSION};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::state::Services;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::upgrade";

/// The pauses between the attempts of a member to announce itself double from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a new member waits for its record.
const RECORD_TIME_MAX: Duration = Duration::from_secs(10);

impl Services {
    /// Waits until the store of this node is upgraded, and at revision 1 or later.
    pub(crate) async fn prepare_store(&self) -> Result<(), Error> {
        self.until_replayed().await?;
        let is_prepared =
            || self.0.reader.is_upgraded() && self.0.reader.revision() > Revision::ZERO;
        if is_prepared() {
            return Ok(());
        }
        let prepare = async {
            // After a start, members connect to each other a moment later than to their leader.
            let patience = Instant::now() + PAUSE_MAX;
            while let Err(error) = self.check_members().await {
                if Instant::now() >= patience {
                    return Err(error);
                }
                sleep(PAUSE_MIN).await;
            }
            if !is_prepared() {
                // It has no effect the second time.
                self.propose(None, Op::Begin(Empty {})).await?;
                self.until(|_| is_prepared()).await;
            }
            Ok(())
        };
        // The future is large, and only the first calls need it.
        Box::pin(timeout_at(self.deadline(), prepare)).await.map_err(|_| Error::TIMED_OUT)?
    }

    /// Keeps the name and the URLs of this member in the store. A command writes the whole record, so a member that
    /// adds or promotes this one may erase them.
    pub(super) async fn publish_member(self) {
        let (node, urls) = (self.0.config.node, &self.0.config.options.client_urls);
        loop {
            self.publish_until_done().await;
            if urls.is_empty() {
                return;
            }
            sleep(PAUSE_MIN).await;
            let is_erased = |it: Member| self.with_own_attributes(it.clone()) != it;
            self.until_in_tables(|| self.record_of(node).is_some_and(is_erased)).await;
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
        let (options, published) = (&self.0.config.options, || self.record_of(self.0.config.node));
        if options.client_urls.is_empty() && published().is_none_or(|it| it.client_urls.is_empty())
        {
            return Ok(());
        }
        self.check_members().await?;
        self.read_barrier().await?;
        if self.is_being_added() {
            // The member that adds it writes whether it is to vote, which must not be overwritten.
            let recorded = self.until(|_| published().is_some());
            let _ = timeout(RECORD_TIME_MAX, recorded).await;
        }
        let before = published().unwrap_or_default();
        let member = self.with_own_attributes(before.clone());
        if member != before {
            self.propose(None, Op::Publish(member)).await?;
        }
        Ok(())
    }

    /// Only etcd's API adds a learner without an address for clients.
    fn is_being_added(&self) -> bool {
        let (membership, node) = (&self.0.membership.borrow().membership, self.0.config.node);
        let lacks_address =
            membership.nodes.get(&node).is_some_and(|it| it.client_address.is_empty());
        membership.learners.contains(&node) && lacks_address
    }

    /// Checks that the store is upgraded, or that every member would apply a command of version 3. One of an
    /// earlier release stops at it.
    pub(super) async fn check_members(&self) -> Result<(), Error> {
        let membership = self.0.node.membership();
        while !self.0.reader.is_upgraded() {
            self.read_barrier().await?;
            if self.0.reader.is_upgraded() {
                break;
            }
            let checked = membership.borrow().clone();
            for member in checked.membership.members() {
                self.check_member(member).await?;
            }
            self.read_barrier().await?;
            if *membership.borrow() == checked {
                break;
            }
        }
        Ok(())
    }

    async fn check_member(&self, member: NodeId) -> Result<(), Error> {
        let obstacle = match self.version_of(member).await {
            Some(version) if version >= VERSION.into() => return Ok(()),
            Some(_) => "runs an earlier release: upgrade it",
            None => "does not respond: start it or remove it",
        };
        Err(Error::unavailable(&format_args!(
            "etcd's API, watches and leases are available once every member supports them, and node {member} \
             {obstacle}"
        )))
    }
}
