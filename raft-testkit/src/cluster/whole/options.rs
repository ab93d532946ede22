//! The options of a cluster of whole nodes.

use std::sync::Arc;

use raft_core::Identity;
use raft_core::ports::{LogStore, SnapshotStore, StateMachine};
use raft_server_node::{NodeBuilder, SnapshotOptions};

use crate::cluster::sim_cluster::Cluster;
use crate::whole_node::WholeNodes;

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Runs whole nodes in place of cores: those of `raft-server`, with their driver, their queues, their
    /// threads and their snapshots. They still run in one thread and in virtual time, and nothing happens
    /// unless the test calls an action. `docs/testing/whole-nodes.md` lists what differs.
    ///
    /// ```
    /// use raft_testkit::{Cluster, PortCall};
    ///
    /// let mut c = Cluster::new(3).whole_nodes();
    /// c.elect(1);
    /// let leader = c.node_handle(1);
    /// assert_eq!(c.block_on(leader.propose("add 2".into())).unwrap(), "2");
    /// c.fail_next(1, PortCall::Capture);
    /// assert!(c.block_on(leader.compact()).is_err());
    /// c.expect_up(1);
    /// ```
    ///
    /// # Panics
    /// Inside a Tokio runtime: the cluster has its own. Use `#[test]`, not `#[tokio::test]`.
    #[must_use]
    pub fn whole_nodes(mut self) -> Self {
        self.assert_not_started();
        assert!(
            tokio::runtime::Handle::try_current().is_err(),
            "a cluster of whole nodes has a runtime of its own: use #[test], not #[tokio::test]"
        );
        self.whole.get_or_insert_with(|| Box::new(WholeNodes::new()));
        self
    }

    /// Gives whole nodes a [history](raft_server_node::HistoryStatus), as in production: they introduce themselves, and the
    /// first leader appends the identity as one more entry. Introductions have no selectors and no records. They arrive at
    /// once, unless their link loses or holds them.
    ///
    /// ```
    /// let mut c = raft_testkit::Cluster::new(3).whole_nodes().with_history();
    /// c.elect(1);
    /// c.deliver_all();
    /// assert!(c.node_handle(1).history_now().id.is_some());
    /// ```
    #[must_use]
    pub fn with_history(mut self) -> Self {
        self.assert_not_started();
        self.require_whole("with_history");
        self.whole_mut().options.has_history = true;
        self
    }

    /// Sets how a whole node opens its snapshot store, at every start. The store of the earlier process is
    /// dropped before. A wiped node has a new incarnation, and needs an empty store. The default is a store in
    /// memory.
    ///
    /// # Panics
    /// Without [`Cluster::whole_nodes`] before it; the other options and actions of whole nodes likewise.
    #[must_use]
    pub fn snapshot_store<T: SnapshotStore>(
        mut self,
        open: impl Fn(Identity) -> T + Send + Sync + 'static,
    ) -> Self {
        self.assert_not_started();
        self.require_whole("snapshot_store");
        self.whole_mut().options.open_snapshots =
            Box::new(move |identity| Arc::new(open(identity)));
        self
    }

    /// Changes the snapshot options of a whole node at every start. The function gets the id of the node.
    #[must_use]
    pub fn snapshot_options(
        mut self,
        adjust: impl Fn(u64, SnapshotOptions) -> SnapshotOptions + Send + Sync + 'static,
    ) -> Self {
        self.assert_not_started();
        self.require_whole("snapshot_options");
        self.whole_mut().options.snapshot_options = Arc::new(adjust);
        self
    }

    /// Changes the builder of a whole node at every start: its queues and time limits, for example. The function
    /// gets the id of the node. Afterwards the cluster sets the configuration, the log store, the state machine,
    /// the transport and the host.
    #[must_use]
    pub fn node_builder(
        mut self,
        adjust: impl Fn(u64, NodeBuilder) -> NodeBuilder + Send + Sync + 'static,
    ) -> Self {
        self.assert_not_started();
        self.require_whole("node_builder");
        self.whole_mut().options.builder = Arc::new(adjust);
        self
    }

    pub(super) fn require_whole(&self, what: &str) {
        assert!(
            self.is_whole(),
            "{what} needs whole nodes: build the cluster with the option `whole_nodes`"
        );
    }

    pub(super) fn whole(&self) -> &WholeNodes<M, S> {
        self.whole.as_deref().expect("the nodes are whole nodes")
    }

    pub(super) fn whole_mut(&mut self) -> &mut WholeNodes<M, S> {
        self.whole.as_deref_mut().expect("the nodes are whole nodes")
    }
}
