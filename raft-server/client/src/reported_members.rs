//! The members that a node has reported on a connection.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use raft_core::NodeId;

/// The members of the cluster with their client addresses.
pub(crate) type MemberAddresses = Vec<(NodeId, String)>;

/// The members that a node has reported last, until they are taken.
#[derive(Default, Debug)]
pub(crate) struct ReportedMembers {
    is_new: AtomicBool,
    members: Mutex<MemberAddresses>,
}

impl ReportedMembers {
    /// The members, if they were reported since the last call. Cheap if not.
    pub(crate) fn take(&self) -> Option<MemberAddresses> {
        if !self.is_new.load(Ordering::Acquire) || !self.is_new.swap(false, Ordering::AcqRel) {
            return None;
        }
        Some(std::mem::take(&mut *self.members.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    pub(crate) fn put(&self, members: MemberAddresses) {
        *self.members.lock().unwrap_or_else(PoisonError::into_inner) = members;
        self.is_new.store(true, Ordering::Release);
    }
}
