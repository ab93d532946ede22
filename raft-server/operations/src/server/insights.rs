//! What this process explains beside the node: disk space.

use std::sync::Arc;

use raft_server_node::{HostFinding, HostInsight, NodeHandle};
use raft_server_protocol::space::{SpaceLevel, SpaceMonitor};

/// Adds it to what the node explains.
pub(super) fn add(node: &NodeHandle, space: &Arc<SpaceMonitor>) {
    node.add_insight(Arc::new(Space(Arc::clone(space))));
}

/// The free space of the disk.
struct Space(Arc<SpaceMonitor>);

impl HostInsight for Space {
    fn explain(&self, findings: &mut Vec<HostFinding>) {
        let report = self.0.report();
        match report.level {
            SpaceLevel::Ample => {}
            SpaceLevel::Low | SpaceLevel::Exhausted => findings.push(HostFinding::SpaceLow {
                free_bytes: report.free_bytes,
                reserve_bytes: report.reserve_bytes,
            }),
        }
    }
}
