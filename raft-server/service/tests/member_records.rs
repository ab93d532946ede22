//! What the members publish about themselves for clients of etcd's API.

use std::net::Ipv4Addr;

use raft_server_fixtures::setup::within;
use raft_server_service::service::Caller;
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd::MemberListRequest;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::{Command, Member};

use super::cluster::Cluster;

const URL: &str = "http://localhost:2379";

#[tokio::test]
async fn urls_that_a_promotion_has_erased_are_published_again() {
    let cluster = Cluster::led_with(|port| port.services.client_urls = vec![URL.to_owned()]).await;
    let (leader, grants) = (&cluster.members[0], Access::default().grants_without_certificate());
    let (services, caller) =
        (leader.api.services(), Caller::new(grants, Ipv4Addr::LOCALHOST.into(), true));
    let until_published = async || loop {
        let request = MemberListRequest { linearizable: true };
        let members = services.member_list(&caller, request).await.unwrap().members;
        if members.iter().all(|member| member.client_ur_ls == [URL]) {
            return;
        }
    };
    within(until_published()).await;
    // The leader writes the record as it has read it before the member published its URLs.
    let op = Some(Op::Publish(Member { node: 2, ..Member::default() }));
    leader.node.propose(Command { account: None, op }.to_bytes()).await.unwrap();
    within(until_published()).await;
}
