//! Builds the parts of the services, each from parts that were built before it.

use std::fmt;
use std::sync::Arc;

use raft_server_port::budgets::Budget;
use raft_server_protocol::commands::HashResult;
use tokio::sync::watch;

use super::accounts::Accounts;
use super::backups::Backups;
use super::base::Base;
use super::compaction::Compaction;
use super::corruption::Corruption;
use super::following::Following;
use super::gate::quota::Quota;
use super::health::Health;
use super::keys::Keys;
use super::layers::built_on;
use super::leases::calls::Leases;
use super::leases::renewals::Renewals;
use super::leases::timer::LeaseTimer;
use super::local::Local;
use super::locks::{LockState, Locks};
use super::maintenance::Maintenance;
use super::members::Members;
use super::proposer::batches::ProposalBatches;
use super::replica::Replica;
use super::watches::Watches;
use super::watches::dispatch::Dispatcher;
use super::write_path::WritePath;

/// The parts that a node has once. `base` serves the runtime of the node.
pub(crate) struct SharedParts {
    base: Base,
    pub(crate) members: Arc<Members>,
    pub(crate) corruption: Arc<Corruption>,
    pub(crate) compaction: Arc<Compaction>,
    pub(crate) health: Arc<Health>,
    pub(super) timer: Arc<LeaseTimer>,
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(crate) backups: Arc<Backups>,
    lock_state: Arc<LockState>,
    last_hash: watch::Sender<Option<HashResult>>,
}
built_on!(SharedParts.base: Base);

/// The parts for the calls of one runtime, which wait for the node together.
pub(crate) struct Parts {
    base: Base,
    pub(crate) shared: Arc<SharedParts>,
    pub(crate) keys: Arc<Keys>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) watches: Arc<Watches>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) accounts: Accounts,
    pub(crate) maintenance: Maintenance,
    pub(crate) following: Following,
}
built_on!(Parts.base: Base);

impl SharedParts {
    pub(super) fn new(replica: Replica, renewals: Renewals) -> Self {
        let path = WritePath::new(Local::new(Arc::new(replica)));
        let base = Base::new(path.clone(), Arc::new(Quota::new(path.clone())), Budget::new(1));
        let members = Arc::new(Members { write_path: path.clone() });
        let corruption = Arc::new(Corruption::new(path.clone()));
        Self {
            compaction: Arc::new(Compaction { write_path: path.clone() }),
            health: Arc::new(Health { write_path: path.clone(), members: Arc::clone(&members) }),
            timer: Arc::new(LeaseTimer::new(path, renewals)),
            dispatcher: Arc::new(Dispatcher::new(&base.replica)),
            backups: Arc::new(Backups::new(base.clone(), &corruption)),
            lock_state: Arc::default(),
            last_hash: watch::Sender::default(),
            base,
            members,
            corruption,
        }
    }
}

impl Parts {
    pub(super) fn for_runtime_of_node(shared: &Arc<SharedParts>) -> Self {
        Self::new(shared, shared.base.clone())
    }

    pub(super) fn for_other_runtime(shared: &Arc<SharedParts>, batches: ProposalBatches) -> Self {
        let proposer = Arc::new(shared.proposer.with_batches(batches));
        let write_path = WritePath { proposer, ..shared.write_path.clone() };
        let long_commands = Arc::clone(&shared.gate.long_commands);
        Self::new(shared, Base::new(write_path, Arc::clone(&shared.quota), long_commands))
    }

    fn new(shared: &Arc<SharedParts>, base: Base) -> Self {
        let keys = Arc::new(Keys { base: base.clone() });
        let leases = Arc::new(Leases { base: base.clone(), timer: Arc::clone(&shared.timer) });
        let watches =
            Arc::new(Watches { base: base.clone(), dispatcher: Arc::clone(&shared.dispatcher) });
        let locks = Arc::new(Locks {
            base: base.clone(),
            keys: Arc::clone(&keys),
            leases: Arc::clone(&leases),
            watches: Arc::clone(&watches),
            state: Arc::clone(&shared.lock_state),
        });
        let accounts = Accounts { base: base.clone() };
        let maintenance = Maintenance {
            base: base.clone(),
            members: Arc::clone(&shared.members),
            health: Arc::clone(&shared.health),
            last_hash: shared.last_hash.clone(),
        };
        let following = Following { base: base.clone() };
        let shared = Arc::clone(shared);
        Self { base, shared, keys, leases, watches, locks, accounts, maintenance, following }
    }
}

impl fmt::Debug for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services").field("config", &self.config).finish_non_exhaustive()
    }
}
