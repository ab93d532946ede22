//! Builds the parts of the services, each from parts that were built before it.

use std::sync::Arc;

use raft_server_port::budgets::Budget;
use raft_server_protocol::commands::HashResult;
use tokio::sync::watch;

use super::accounts::Accounts;
use super::auth::Auth;
use super::backups::Backups;
use super::base::Base;
use super::compaction::Compaction;
use super::corruption::Corruption;
use super::following::Following;
use super::freshness::Freshness;
use super::gate::Gate;
use super::gate::quota::Quota;
use super::health::Health;
use super::keys::Keys;
use super::leases::calls::Leases;
use super::leases::renewals::Renewals;
use super::leases::timer::LeaseTimer;
use super::locks::{LockState, Locks};
use super::maintenance::Maintenance;
use super::members::Members;
use super::peers::Peers;
use super::proposer::Proposer;
use super::proposer::batches::ProposalBatches;
use super::readiness::Readiness;
use super::replica::Replica;
use super::upgrade::Upgrade;
use super::versions::Versions;
use super::watches::Watches;
use super::watches::dispatch::Dispatcher;

/// The parts that a node has once. `proposer` and `freshness` serve the runtime of the node.
pub(super) struct SharedParts {
    pub(super) replica: Arc<Replica>,
    pub(super) peers: Arc<Peers>,
    pub(super) readiness: Arc<Readiness>,
    pub(super) versions: Arc<Versions>,
    pub(super) auth: Arc<Auth>,
    pub(super) proposer: Arc<Proposer>,
    pub(super) upgrade: Arc<Upgrade>,
    pub(super) freshness: Arc<Freshness>,
    pub(super) quota: Arc<Quota>,
    pub(super) members: Arc<Members>,
    pub(super) corruption: Arc<Corruption>,
    pub(super) compaction: Arc<Compaction>,
    pub(super) health: Arc<Health>,
    pub(super) timer: Arc<LeaseTimer>,
    pub(super) dispatcher: Arc<Dispatcher>,
    pub(super) backups: Arc<Backups>,
    long_commands: Arc<Budget>,
    lock_state: Arc<LockState>,
    last_hash: watch::Sender<Option<HashResult>>,
}

/// The parts for the calls of one runtime, which wait for the node together.
pub(super) struct Parts {
    pub(super) shared: Arc<SharedParts>,
    pub(super) base: Base,
    pub(super) keys: Arc<Keys>,
    pub(super) leases: Arc<Leases>,
    pub(super) watches: Arc<Watches>,
    pub(super) locks: Arc<Locks>,
    pub(super) accounts: Arc<Accounts>,
    pub(super) maintenance: Arc<Maintenance>,
    pub(super) following: Arc<Following>,
}

impl SharedParts {
    pub(super) fn new(replica: Replica, renewals: Renewals) -> Self {
        let replica = Arc::new(replica);
        let peers = Arc::new(Peers::new(&replica));
        let readiness = Arc::new(Readiness::new(&replica));
        let versions = Arc::new(Versions::new(&replica, &peers));
        let auth = Arc::new(Auth::new(&replica, &readiness));
        let proposer = Arc::new(Proposer::new(&replica, &peers, &versions));
        let upgrade = Arc::new(Upgrade::new(&replica, &readiness, &versions, &proposer));
        let freshness = Arc::new(Freshness::new(&replica, &readiness, &upgrade));
        let quota = Arc::new(Quota::new(&replica, &readiness, &proposer, &upgrade));
        let members = Arc::new(Members::new(&replica, &readiness, &auth, &proposer, &upgrade));
        let corruption = Arc::new(Corruption::new(&replica, &readiness, &proposer, &upgrade));
        let compaction = Arc::new(Compaction::new(&replica, &readiness, &versions, &proposer));
        let health = Arc::new(Health::new(&replica, &readiness, &members));
        let timer = Arc::new(LeaseTimer::new(&replica, &peers, &readiness, &proposer, renewals));
        let dispatcher = Arc::new(Dispatcher::new(&replica));
        let backups = Arc::new(Backups::new(&replica, &readiness, &auth, &freshness, &corruption));
        Self {
            replica,
            peers,
            readiness,
            versions,
            auth,
            proposer,
            upgrade,
            freshness,
            quota,
            members,
            corruption,
            compaction,
            health,
            timer,
            dispatcher,
            backups,
            long_commands: Budget::new(1),
            lock_state: Arc::default(),
            last_hash: watch::Sender::default(),
        }
    }

    fn base(&self, proposer: Arc<Proposer>, freshness: Arc<Freshness>) -> Base {
        let gate = Gate {
            replica: Arc::clone(&self.replica),
            readiness: Arc::clone(&self.readiness),
            auth: Arc::clone(&self.auth),
            proposer: Arc::clone(&proposer),
            upgrade: Arc::clone(&self.upgrade),
            freshness: Arc::clone(&freshness),
            quota: Arc::clone(&self.quota),
            long_commands: Arc::clone(&self.long_commands),
        };
        Base {
            replica: Arc::clone(&self.replica),
            readiness: Arc::clone(&self.readiness),
            versions: Arc::clone(&self.versions),
            auth: Arc::clone(&self.auth),
            upgrade: Arc::clone(&self.upgrade),
            quota: Arc::clone(&self.quota),
            proposer,
            freshness,
            gate: Arc::new(gate),
        }
    }
}

impl Parts {
    pub(super) fn for_runtime_of_node(shared: &Arc<SharedParts>) -> Self {
        Self::new(shared, shared.base(Arc::clone(&shared.proposer), Arc::clone(&shared.freshness)))
    }

    pub(super) fn for_other_runtime(shared: &Arc<SharedParts>, batches: ProposalBatches) -> Self {
        let proposer = Arc::new(shared.proposer.with_batches(batches));
        let freshness =
            Arc::new(Freshness::new(&shared.replica, &shared.readiness, &shared.upgrade));
        Self::new(shared, shared.base(proposer, freshness))
    }

    fn new(shared: &Arc<SharedParts>, base: Base) -> Self {
        let keys = Arc::new(Keys::new(&base));
        let leases = Arc::new(Leases::new(&base, &shared.timer));
        let watches = Arc::new(Watches::new(&base, &shared.dispatcher));
        let locks = Arc::new(Locks::new(&base, &keys, &leases, &watches, &shared.lock_state));
        let accounts = Arc::new(Accounts::new(&base));
        let maintenance = Arc::new(Maintenance::new(
            &base,
            &shared.members,
            &shared.health,
            shared.last_hash.clone(),
        ));
        let following = Arc::new(Following::new(&base));
        Self {
            shared: Arc::clone(shared),
            base,
            keys,
            leases,
            watches,
            locks,
            accounts,
            maintenance,
            following,
        }
    }
}
