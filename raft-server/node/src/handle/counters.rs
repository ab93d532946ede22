//! The figures of a node that need no request to its driver.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::node_handle::NodeHandle;
use crate::observation::counters::{Counters, NodeCounters};
use crate::observation::histogram::DurationHistogram;

/// Sums the counters of a changing set of nodes, for `raft-server-groups`.
#[derive(Debug, Default)]
pub struct CounterSums {
    /// The nodes of the last sum, by the address of their counters.
    present: BTreeMap<usize, Arc<Counters>>,
    /// The counts of earlier nodes. Without them the sums would fall, which a monitor takes for a restart.
    departed: NodeCounters,
}

impl NodeHandle {
    /// The counts of [`status`](Self::status), without the values of the transport. Cheap: no request to the driver.
    #[must_use]
    pub fn counters(&self) -> NodeCounters {
        self.shared().counters.values()
    }

    /// The size of the latest snapshot, if the node keeps one. It needs no request to the driver.
    #[must_use]
    pub fn snapshot_bytes(&self) -> Option<u64> {
        self.shared().list_snapshots().last().map(|snapshot| snapshot.size_bytes)
    }
}

impl CounterSums {
    /// The counts of these nodes, and of the nodes of all earlier calls. A node that was left out must not return.
    pub fn with<'a>(&mut self, nodes: impl Iterator<Item = &'a NodeHandle>) -> NodeCounters {
        let counters = nodes.map(|node| Arc::clone(&node.shared().counters));
        let present = counters.map(|it| (Arc::as_ptr(&it).addr(), it)).collect();
        for (address, counters) in std::mem::replace(&mut self.present, present) {
            if !self.present.contains_key(&address) {
                add(&mut self.departed, &counters.values());
            }
        }
        let mut sum = self.departed.clone();
        self.present.values().for_each(|counters| add(&mut sum, &counters.values()));
        sum
    }
}

fn add(sum: &mut NodeCounters, other: &NodeCounters) {
    // The pattern names every field, so that a new counter cannot be forgotten.
    macro_rules! add_fields {
        ($($count:ident)*; $($times:ident $long:ident),*) => {
            let NodeCounters { $($count,)* $($times, $long,)* voters_connected: _, certificate_expiry: _, full_copies: _ } = other;
            $(sum.$count = sum.$count.saturating_add(*$count);)*
            $(add_times(&mut sum.$times, $times); add_each(&mut sum.$long, $long);)*
        };
    }
    add_fields! {
        proposals proposals_failed proposals_busy proposals_redirected proposals_failed_otherwise reads reads_failed
        persist_batches persists apply_batches applied_entries apply_failures apply_time digests_compared digests_differing
        messages_received messages_sent inbox_dropped messages_refused acknowledgements_fell leader_changes leaders_seen
        snapshots_taken snapshots_failed snapshots_sent snapshots_received snapshots_restored storage_stalls late_heartbeats;
        proposal_time long_proposals, persist_time long_persists, batch_time long_batches
    }
}

fn add_times(sum: &mut DurationHistogram, other: &DurationHistogram) {
    add_each(&mut sum.buckets, &other.buckets);
    sum.sum = sum.sum.saturating_add(other.sum);
    sum.count += other.count;
}

fn add_each(sums: &mut [u64], counts: &[u64]) {
    sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
}
