//! The days that the certificates of the nodes have left, as `status` shows them.

use std::collections::BTreeMap;
use std::time::SystemTime;

use raft_core::NodeId;
use raft_server_operations::certificates::lifetime::days_left;
use serde_json::Value;

/// When the certificate of each node expires, in seconds since 1970.
#[derive(Default, Debug)]
pub(crate) struct Expiries(BTreeMap<NodeId, i64>);

impl Expiries {
    pub(crate) fn record(&mut self, node: NodeId, expiry: Option<SystemTime>) {
        let since = expiry.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        self.0.extend(since.and_then(|since| Some((node, i64::try_from(since.as_secs()).ok()?))));
    }

    /// One line for all nodes.
    pub(super) fn line(&self) -> Option<String> {
        let node = |(node, expiry): (&NodeId, &i64)| match days_left(*expiry) {
            ..=0 => format!("less than a day (node {node})"),
            1 => format!("1 day (node {node})"),
            days => format!("{days} days (node {node})"),
        };
        let nodes: Vec<String> = self.0.iter().map(node).collect();
        (!nodes.is_empty()).then(|| format!("certificates expire in {}", nodes.join(", ")))
    }

    /// The status of a node in JSON, with the expiry of its certificate.
    pub(super) fn added_to(&self, mut status: Value, node: NodeId) -> Value {
        let expiry = self.0.get(&node).copied();
        status["certificate_expires_unix"] = expiry.into();
        status["certificate_days_left"] = expiry.map(days_left).into();
        status
    }
}
