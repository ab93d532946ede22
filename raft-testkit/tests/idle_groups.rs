//! Groups that sleep on three hosts, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use raft_core::{
    AppendEntries, Body, GroupId, Incarnation, LogId, LogIndex, LogSlice, Message, NodeId,
    RoleKind, Round, Rpc, Term,
};
use tokio::time::sleep;

use crate::linked_hosts::{CLUSTER, Hosts, LONG, Links};

/// A channel or a buffer that every node gets would cost gigabytes. The log in memory counts too.
#[test]
fn idle_group_takes_at_most_21_kib() {
    const GROUPS: u64 = 100;
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).build().unwrap();
    let hosts = runtime.block_on(Hosts::start(Links::QUICK));
    let allocated = allocation_counter::measure(|| runtime.block_on(hosts.create(GROUPS)));
    assert!(hosts.all.iter().all(|host| host.status().asleep as u64 == GROUPS));
    let bytes = allocated.bytes_current.unsigned_abs() / (3 * GROUPS);
    assert!(bytes <= 21 << 10, "{bytes} bytes");
}

/// A member without a leader accepts them after a time. The core of one that sleeps has heard of none for long.
#[tokio::test(start_paused = true)]
async fn follower_that_sleeps_accepts_no_outsider() {
    let hosts = Hosts::start(Links::QUICK).await;
    hosts.create(1).await;
    let mut members = hosts.all.iter().map(|host| host.group(GroupId(0)).unwrap());
    let follower = members.find(|it| it.leadership().role == RoleKind::Follower).unwrap();
    follower.compact().await.unwrap();
    sleep(LONG).await;

    let (to, term) = (follower.identity().node, follower.leadership().term);
    let slice = LogSlice::new(LogId::ORIGIN, Vec::new().into()).unwrap();
    let heartbeat =
        Body::AppendEntries(AppendEntries { slice, commit: LogIndex::ZERO, round: Round(1) });
    hosts.network.inbox(to).unwrap().deliver(Message {
        cluster: CLUSTER,
        group: GroupId(0),
        from: NodeId(4),
        from_incarnation: Incarnation(1),
        to,
        to_incarnation: None,
        rpc: Rpc::new(Term(99), heartbeat).unwrap(),
    });
    assert_eq!(follower.status().await.raft.term, term);
}
