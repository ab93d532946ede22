//! The service Cluster.

use std::time::Duration;

use raft_core::{Membership, NodeId};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{Member, MemberListRequest, MembersResponse};
use tokio::time::timeout;

use super::caller::Caller;
use super::state::Services;

/// How long the first list after a start waits for this member to be announced.
const PUBLISH_TIME_MAX: Duration = Duration::from_secs(2);

impl Services {
    /// Lists the members. The id of a member is that of its node. It needs no login: Patroni reads the list first.
    pub async fn member_list(
        &self,
        _: &Caller,
        request: MemberListRequest,
    ) -> Result<MembersResponse, Error> {
        if request.linearizable {
            self.read_barrier().await?;
        }
        let (own, urls) = (self.0.config.node.get(), &self.0.config.options.client_urls);
        if !urls.is_empty() {
            let published = self.until(|reader| reader.tables(|it| it.members.contains_key(&own)));
            // The list names this member in any case.
            let _ = timeout(PUBLISH_TIME_MAX, published).await;
        }
        Ok(MembersResponse { header: self.header_at(0), members: self.members() })
    }

    pub(super) fn members(&self) -> Vec<Member> {
        let membership = self.0.node.membership().borrow().membership.clone();
        membership.members().into_iter().map(|node| self.member(&membership, node)).collect()
    }

    fn member(&self, membership: &Membership, node: NodeId) -> Member {
        let published = self.0.reader.tables(|tables| tables.members.get(&node.get()).cloned());
        let (name, client_urls) = match published {
            _ if node == self.0.config.node => {
                (self.name(), self.0.config.options.client_urls.clone())
            }
            Some(member) => (member.name, member.client_urls),
            None => (format!("node-{node}"), Vec::new()),
        };
        let peer = membership.nodes.get(&node).map(|info| &info.peer_address);
        Member {
            id: node.get(),
            name,
            peer_ur_ls: peer.map(|address| format!("https://{address}")).into_iter().collect(),
            client_ur_ls: client_urls,
            is_learner: membership.learners.contains(&node),
        }
    }
}
