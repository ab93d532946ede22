//! The status of a node, as clients request it.

use raft_server_node::NodeHandle;
use raft_server_port::admin;
use raft_server_protocol::space::SpaceMonitor;
use raft_server_protocol::wire::StatusReport;
use raft_server_store::KvReader;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::AlarmType;

use crate::service::{quota_problem, state_problem};

/// The state of a node with its store, and what is wrong with it.
pub(crate) async fn status(
    node: &NodeHandle,
    reader: &KvReader,
    space: Option<&SpaceMonitor>,
) -> StatusReport {
    let report = admin::status(node, space, state_problem(reader, node.identity().node)).await;
    let problem =
        report.problem.or_else(|| quota_problem(reader)).or_else(|| migration_problem(reader));
    StatusReport { revision: Some(reader.revision()), problem, ..report }
}

/// Why either side of a live migration refuses writes.
fn migration_problem(reader: &KvReader) -> Option<String> {
    const FENCED: &str = "the alarm CORRUPT refuses writes until `etcdctl alarm disarm`; keep it if `raft-server import \
                          --fence` has moved this cluster";
    reader.tables(|tables| {
        if tables.has_alarm(AlarmType::Corrupt) {
            Some(FENCED.to_owned())
        } else {
            tables.following.is_some().then(|| Error::following().text().to_owned())
        }
    })
}
