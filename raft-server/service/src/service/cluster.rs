//! The service Cluster.

use std::time::Duration;

use raft_core::{Membership, NodeId};
use raft_server_store::etcd_types::etcd::{Member, MemberListRequest, MembersResponse};
use raft_server_store::etcd_types::{Error, store};
use tokio::time::timeout;

use super::caller::Caller;
use super::peer_urls::have_address;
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

    pub(super) fn member(&self, membership: &Membership, node: NodeId) -> Member {
        let (info, is_learner) = (membership.nodes.get(&node), membership.learners.contains(&node));
        let mut record = self.record_of(node);
        if node == self.0.config.node {
            record = Some(self.with_own_attributes(record.unwrap_or_default()));
        }
        // One that etcd's API has added has no name until it starts. Other nodes may never announce one.
        let is_announced_later =
            info.is_some_and(|it| it.client_address.is_empty()) && (is_learner || record.is_some());
        let store::Member { mut name, client_urls, mut peer_urls, .. } = record.unwrap_or_default();
        if name.is_empty() && !is_announced_later {
            name = format!("node-{node}");
        }
        if let Some(info) = info.filter(|it| !have_address(&peer_urls, &it.peer_address)) {
            // The members of a cluster have the same scheme, as a rule.
            let own = self.0.config.options.peer_urls.first().and_then(|it| it.split_once("://"));
            let scheme = own.map_or("https", |(scheme, _)| scheme);
            peer_urls = vec![format!("{scheme}://{}", info.peer_address)];
        }
        Member {
            id: node.get(),
            name,
            peer_ur_ls: peer_urls,
            client_ur_ls: client_urls,
            is_learner,
        }
    }

    /// What the store has about a member.
    pub(super) fn record_of(&self, node: NodeId) -> Option<store::Member> {
        self.0.reader.tables(|tables| tables.members.get(&node.get()).cloned())
    }

    /// The record of this member with what its configuration says.
    pub(super) fn with_own_attributes(&self, mut record: store::Member) -> store::Member {
        let (node, options) = (self.0.config.node, &self.0.config.options);
        if let Some(info) = self.0.membership.borrow().membership.nodes.get(&node)
            && !have_address(&record.peer_urls, &info.peer_address)
            && have_address(&options.peer_urls, &info.peer_address)
        {
            record.peer_urls.clone_from(&options.peer_urls);
        }
        let name = match options.name.as_str() {
            "" => format!("node-{node}"),
            name => name.to_owned(),
        };
        store::Member { node: node.get(), name, client_urls: options.client_urls.clone(), ..record }
    }
}
