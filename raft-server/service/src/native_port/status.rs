//! The status of a node, as clients request it.

use raft_server_node::NodeHandle;
use raft_server_port::admin;
use raft_server_protocol::space::SpaceMonitor;
use raft_server_protocol::wire::StatusReport;
use raft_server_store::KvReader;

/// The state of a node with its store, and what is wrong with it.
pub(crate) async fn status(
    node: &NodeHandle,
    reader: &KvReader,
    space: Option<&SpaceMonitor>,
) -> StatusReport {
    let report = admin::status(node, space, None).await;
    StatusReport { revision: Some(reader.revision()), ..report }
}
