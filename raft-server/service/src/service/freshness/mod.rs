//! What a read waits for before it reads the store.

mod barriers;

use std::sync::Arc;

use raft_server_protocol::commands::Revision;
use raft_server_store::etcd_types::Error;
use tokio::time::{Instant, timeout};

use self::barriers::Barriers;
use super::layers::built_on;
use super::write_path::WritePath;
use raft_server_port::timing;
use raft_server_port::timing::Stage;

/// Lets the reads of one runtime share read barriers.
pub(crate) struct Freshness {
    write_path: WritePath,
    barriers: Barriers,
}
built_on!(Freshness.write_path: WritePath);

/// Fails the reads also if the task of the barriers ends before its first poll: they have no timers of their own.
struct BarriersOwner(Arc<Freshness>);

impl Freshness {
    pub(super) fn new(write_path: WritePath) -> Self {
        Self { barriers: Barriers::new(), write_path }
    }

    /// The task that passes the barriers.
    pub(super) fn serve_barriers(self: Arc<Self>) -> impl Future<Output = ()> + Send {
        let owner = BarriersOwner(self);
        async move {
            let BarriersOwner(freshness) = &{ owner };
            freshness.barriers.serve(|| freshness.counted_barrier()).await;
        }
    }

    /// Waits until the store of this node is as fresh as a read requires.
    pub(crate) async fn prepare_read(&self, is_serializable: bool) -> Result<(), Error> {
        self.upgrade.prepare_store().await?;
        if !is_serializable {
            timing::enter(Stage::ReadIndex);
            let passed = self.barriers.next(|| self.replica.call_time_max()).await;
            return passed.inspect(|()| timing::enter(Stage::Read));
        }
        timing::enter(Stage::Read);
        self.node.contradiction().map_or(Ok(()), |found| Err(Error::unavailable(&found)))
    }

    /// The same for a read of keys. Raising a new store to revision 1 needs a quorum, which a serializable read must
    /// not. Without one the store is read at revision 0, so that a watch from the next revision misses nothing.
    pub(super) async fn prepare_read_of_keys(&self, is_serializable: bool) -> Result<(), Error> {
        let reader = &self.reader;
        if !(is_serializable && reader.is_upgraded() && reader.revision() == Revision::ZERO) {
            return self.prepare_read(is_serializable).await;
        }
        self.readiness.until_replayed().await?;
        // The future is large, and only the first reads need it.
        let _ =
            Box::pin(timeout(self.replica.election_timeout(), self.upgrade.prepare_store())).await;
        self.node.contradiction().map_or(Ok(()), |found| Err(Error::unavailable(&found)))
    }

    /// Waits until this node has every write that was acknowledged before its start. That needs a quorum.
    pub(super) async fn until_caught_up(&self) -> Result<(), Error> {
        if self.readiness.has_caught_up() {
            return Ok(());
        }
        self.prepare_read(false).await
    }

    /// Passes the read barrier of the linearizable reads that wait, and counts it if it is slow or fails.
    async fn counted_barrier(&self) -> Result<(), Error> {
        let began = Instant::now();
        let passed = self.readiness.read_barrier().await;
        self.counters.add_barrier(began.elapsed(), passed.is_ok());
        passed
    }
}

impl Drop for BarriersOwner {
    fn drop(&mut self) {
        self.0.barriers.stop();
    }
}
