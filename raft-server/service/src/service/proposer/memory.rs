//! The bounds on memory that a command carries into the log.
//!
//! Every member stages the changes of a command, also one that is down now. So each announces its bound in the store, and a
//! command gets the lowest one.

use std::sync::Arc;
use std::time::Duration;

use raft_server_protocol::space::SpaceUse;
use raft_server_store::etcd_types::store::MemberMemory;
use raft_server_store::{MemoryBounds, Tables, Version6};
use tokio::time::sleep;

use super::{Proposal, Proposer, Retry};

/// Between two attempts to announce the bound.
const PAUSE: Duration = Duration::from_millis(200);

impl Proposer {
    /// The bounds for a command of this node.
    pub(crate) fn memory_bounds(&self) -> MemoryBounds {
        let own = self.reader.memory_bounds();
        let mut members = {
            let membership = &self.membership.borrow().membership;
            let mut members = membership.members();
            members.retain(|member| !membership.is_witness(*member));
            members
        };
        members.remove(&self.config.node);
        let work_bytes_max = self.reader.tables(|tables| {
            let of_others = members.iter().map(|member| announced(tables, member.get()));
            of_others.fold(own.work_bytes_max, u64::min)
        });
        MemoryBounds { work_bytes_max, ..own }
    }

    /// Keeps the bound of this node in the store, once the members have agreed on version 6.
    pub(crate) async fn announce_memory(self: Arc<Self>) {
        if !self.versions.until_version6_is_agreed().await {
            return;
        }
        let (node, work_bytes_max) =
            (self.config.node.get(), self.reader.memory_bounds().work_bytes_max);
        let is_due = || self.reader.tables(|tables| announced(tables, node)) != work_bytes_max;
        let announcement = Some(MemberMemory { node, work_bytes_max });
        let command = Version6 { announcement, ..Version6::default() }.to_bytes();
        let proposal = Proposal { command, space_use: SpaceUse::Compacts };
        loop {
            self.replica.until_in_tables(is_due).await;
            self.readiness.until_leader_is(true).await;
            // A new member does not catch up first: until its announcement, commands may be too large for it.
            if is_due() {
                let _ = self.propose_with(&proposal, Retry::WhileRefused).await;
            }
            sleep(PAUSE).await;
        }
    }
}

fn announced(tables: &Tables, node: u64) -> u64 {
    tables.work_bytes_max.get(&node).copied().unwrap_or(MemoryBounds::FULL.work_bytes_max)
}
