//! The settings of a cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use raft_core::{Config, Incarnation, NodeId};

use crate::check::Rules;

/// Whether the timers of the nodes fire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Timers {
    /// Elections and heartbeats happen only by actions. Check-quorum is off, since no time passes
    /// in which a leader could have contact with a quorum, and no disk counts as stalled.
    #[default]
    Off,
    /// [`Cluster::run_for`] and [`Cluster::run_until`] advance the time and fire timers.
    /// Check-quorum is on.
    ///
    /// [`Cluster::run_for`]: crate::Cluster::run_for
    /// [`Cluster::run_until`]: crate::Cluster::run_until
    On,
}

/// Makes the state machine and the store of each node.
pub(crate) struct NodeFactory<M, S> {
    pub(crate) machine: Arc<dyn Fn(u64) -> M + Send + Sync>,
    pub(crate) store: Arc<dyn Fn(u64) -> S + Send + Sync>,
    pub(crate) reopen: Arc<dyn Fn(u64, S) -> S + Send + Sync>,
}

impl<M, S> Clone for NodeFactory<M, S> {
    fn clone(&self) -> Self {
        Self {
            machine: Arc::clone(&self.machine),
            store: Arc::clone(&self.store),
            reopen: Arc::clone(&self.reopen),
        }
    }
}

type ConfigChange = Arc<dyn Fn(&mut raft_core::Settings) + Send + Sync>;

/// The settings of a cluster.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) seed: u64,
    pub(crate) timers: Timers,
    pub(crate) witnesses: Vec<NodeId>,
    pub(crate) config_changes: Vec<ConfigChange>,
    /// Whether an empty store of an initial member is bootstrapped at every start, also after the
    /// loss of its disk.
    pub(crate) bootstraps_each_start: bool,
    /// The rules that are checked.
    pub(crate) rules: Rules,
    /// Whether a violation panics.
    pub(crate) panic_on_violation: bool,
    /// The command line that repeats the test, for reports.
    pub(crate) repeat_command: Option<String>,
    /// `Some` if the cluster continues a recording.
    pub(crate) recorded: Option<Arc<RecordedOrigin>>,
}

/// What a cluster keeps of the recording that it continues.
#[derive(Debug)]
pub(crate) struct RecordedOrigin {
    /// Of one of the nodes. Others are created like it.
    pub(crate) config: Config,
    /// The ids in use. The cluster has a node for each lower one too, which is down.
    pub(crate) members: BTreeSet<NodeId>,
    /// Those whose state is not known.
    pub(crate) unrecorded: BTreeSet<(NodeId, Incarnation)>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            seed: 0,
            timers: Timers::Off,
            witnesses: Vec::new(),
            config_changes: Vec::new(),
            bootstraps_each_start: false,
            rules: Rules::All,
            panic_on_violation: true,
            repeat_command: None,
            recorded: None,
        }
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("seed", &self.seed)
            .field("timers", &self.timers)
            .finish_non_exhaustive()
    }
}
