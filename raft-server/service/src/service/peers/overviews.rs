//! The overviews of other members, for a node that cannot ask their native ports.

use bytes::Bytes;
use raft_core::NodeId;
use raft_server_store::etcd_types::etcd::Empty;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;

use super::Peers;

impl Peers {
    /// What the console of a member reports. The caller limits the time.
    pub(crate) async fn overview_of(&self, member: NodeId) -> Result<Bytes, String> {
        match self.call(member, Call::Overview(Empty {})).await {
            Ok(Ok(Reply::Output(json))) if !json.is_empty() => Ok(json),
            Ok(Ok(_)) => Err("it has no overview yet".to_owned()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(not_sent) => Err(not_sent.to_string()),
        }
    }

    /// The overview of this node; empty while it starts.
    pub(crate) async fn own_overview(&self) -> Bytes {
        let Some(console) = &self.replica.config.console else { return Bytes::new() };
        console.overview().await.unwrap_or_default().into()
    }
}
