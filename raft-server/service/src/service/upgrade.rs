//! Proposes the first command of version 3, once every member supports it.

use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_server_protocol::commands::Revision;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::{Error, VERSION};
use tokio::time::{Instant, sleep, timeout_at};

use super::layers::built_on;
use super::local::Local;
use super::proposer::Proposer;

/// The pause between two checks of the members, and for how long a call repeats the check.
const PAUSE: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(1);

/// Prepares the store for etcd's API, watches and leases.
pub(crate) struct Upgrade {
    pub(super) local: Local,
    pub(super) proposer: Arc<Proposer>,
}
built_on!(Upgrade.local: Local);

impl Upgrade {
    /// Waits until the store of this node is upgraded, and at revision 1 or later.
    pub(crate) async fn prepare_store(&self) -> Result<(), Error> {
        self.readiness.until_replayed().await?;
        let is_prepared = || self.reader.is_upgraded() && self.reader.revision() > Revision::ZERO;
        if is_prepared() {
            return Ok(());
        }
        let prepare = async {
            // After a start, members connect to each other a moment later than to their leader.
            let patience = Instant::now() + PATIENCE;
            while let Err(error) = self.check_members().await {
                if Instant::now() >= patience {
                    return Err(error);
                }
                sleep(PAUSE).await;
            }
            if !is_prepared() {
                // It has no effect the second time.
                self.proposer.propose(None, Op::Begin(Empty {})).await?;
                self.replica.until(|_| is_prepared()).await;
            }
            Ok(())
        };
        // The future is large, and only the first calls need it.
        Box::pin(timeout_at(self.replica.deadline(), prepare))
            .await
            .map_err(|_| Error::TIMED_OUT)?
    }

    /// Checks that the store is upgraded, or that every member would apply a command of version 3. One of an
    /// earlier release stops at it.
    pub(super) async fn check_members(&self) -> Result<(), Error> {
        let membership = self.node.membership();
        while !self.reader.is_upgraded() {
            self.readiness.read_barrier().await?;
            if self.reader.is_upgraded() {
                break;
            }
            let checked = membership.borrow().clone();
            for member in checked.membership.members() {
                self.check_member(member).await?;
            }
            self.readiness.read_barrier().await?;
            if *membership.borrow() == checked {
                break;
            }
        }
        Ok(())
    }

    async fn check_member(&self, member: NodeId) -> Result<(), Error> {
        let obstacle = match self.versions.version_of(member).await {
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
