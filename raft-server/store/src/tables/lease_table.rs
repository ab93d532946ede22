//! The leases of the store, without their keys and without time.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::etcd_types::store::Lease;

/// The identity whose budget the leases of another cluster count for.
pub(crate) const IMPORTED_OWNER: &str = "import";

/// The store's leases, in memory.
#[derive(Default, Debug)]
pub struct LeaseTable {
    by_grant: BTreeMap<u64, Lease>,
    grants: HashMap<i64, u64>,
    /// The grants of those that end in steps.
    ending: BTreeSet<u64>,
    by_owner: HashMap<String, usize>,
}

impl LeaseTable {
    /// A lease, also while it ends.
    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.granted_at(*self.grants.get(&id)?)
    }

    /// A lease that can be renewed, and that keys can be attached to.
    pub fn live(&self, id: i64) -> Option<&Lease> {
        self.get(id).filter(|lease| lease.ending_from.is_none())
    }

    /// The lease that the command at this index has granted.
    pub fn granted_at(&self, index: u64) -> Option<&Lease> {
        self.by_grant.get(&index)
    }

    /// The leases from this index on, in the order of their grants.
    pub fn granted_from(&self, index: u64) -> impl Iterator<Item = &Lease> {
        self.by_grant.range(index..).map(|(_, lease)| lease)
    }

    /// The grants of the leases that end in steps.
    pub const fn ending(&self) -> &BTreeSet<u64> {
        &self.ending
    }

    /// The number of leases.
    pub fn len(&self) -> usize {
        self.by_grant.len()
    }

    /// Whether there is no lease.
    pub fn is_empty(&self) -> bool {
        self.by_grant.is_empty()
    }

    /// The number of leases of one owner.
    pub fn count_of(&self, owner: &str) -> usize {
        self.by_owner.get(owner).copied().unwrap_or(0)
    }

    /// Adds a lease, or replaces the one with its id.
    pub fn insert(&mut self, lease: Lease) {
        self.remove(lease.id);
        *self.by_owner.entry(lease.owner.clone()).or_default() += 1;
        self.ending.extend(lease.ending_from.is_some().then_some(lease.granted_at));
        self.grants.insert(lease.id, lease.granted_at);
        self.by_grant.insert(lease.granted_at, lease);
    }

    /// Removes a lease, if it exists.
    pub fn remove(&mut self, id: i64) {
        let Some(lease) = self.grants.remove(&id).and_then(|at| self.by_grant.remove(&at)) else {
            return;
        };
        self.ending.remove(&lease.granted_at);
        match self.count_of(&lease.owner) {
            0 | 1 => self.by_owner.remove(&lease.owner),
            count => self.by_owner.insert(lease.owner, count - 1),
        };
    }
}
