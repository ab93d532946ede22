//! Groups share syncs, threads and memory, and none starves another.

use std::slice;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::{GroupId, Refusal};
use raft_server_groups::{Finding, GroupError, GroupHost, HostLimits, Start};
use raft_server_node::{ProposeError, StopReason};
use raft_storage::MemLogStore;
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, builder, create, member, until, voters, write};
use crate::machine::{Gate, GatedLog, Text};

#[tokio::test]
async fn changes_of_all_groups_that_wait_take_one_sync() {
    const GROUPS: u64 = 100;
    let gate = Gate::default();
    let mut settings = GroupHost::settings();
    settings.storage_stall_timeout = Some(PATIENCE);
    let builder = builder(&Hub::new(), 1)
        .settings(settings)
        .store(GatedLog(MemLogStore::new(), gate.clone()));
    let host = builder.start().await.unwrap();
    create(slice::from_ref(&host), 0..GROUPS).await;
    join_all((0..GROUPS).map(|group| write(&host, group, "a"))).await;
    gate.set_closed(true);
    let before = host.status().log_syncs;
    let written = join_all((0..GROUPS).map(|group| write(&host, group, "b")));
    let opened = async {
        for group in 0..GROUPS {
            // The driver responds after it has passed the proposal to the log.
            member(&host, group).status().await;
        }
        gate.set_closed(false);
    };
    assert!(tokio::join!(biased; written, opened).0.iter().all(|text| text == "ab"));
    let syncs = host.status().log_syncs - before;
    // The count of a sync follows its reports, also that of the last one before.
    assert!(syncs <= 4, "{syncs} syncs");
    assert!(host.status().threads <= 5 + HostLimits::default().apply_threads * 2);
}

#[tokio::test]
async fn state_machines_that_hang_starve_no_other_and_are_named() {
    const HANGING: u64 = 8;
    let (mut limits, gate) = (HostLimits::default(), Gate::default());
    limits.apply_threads = 1;
    let host = builder(&Hub::new(), 1).limits(limits).start().await.unwrap();
    create(slice::from_ref(&host), HANGING..HANGING + 1).await;
    for group in (0..HANGING).map(GroupId) {
        host.create(group, Start::empty(voters([1])), Text::behind(&gate)).await.unwrap();
    }
    gate.set_closed(true);
    for group in 0..HANGING {
        let node = member(&host, group);
        tokio::spawn(async move { node.propose_within("x".into(), PATIENCE).await });
    }
    until("all hang", || gate.waiting() as u64 == HANGING).await;
    assert_eq!(write(&host, HANGING, "a").await, "a");
    let is_named = |finding: &Finding| matches!(finding, Finding::StateMachineHeld(GroupId(3), _));
    until("one is named", || host.explain().findings.iter().any(is_named)).await;
    gate.set_closed(false);
}

#[tokio::test]
async fn flooded_group_is_refused_at_the_budget_and_others_are_not() {
    let (mut limits, mut settings, gate) =
        (HostLimits::default(), GroupHost::settings(), Gate::default());
    (limits.entry_bytes_max, settings.storage_stall_timeout) = (100_000, Some(PATIENCE));
    let builder = builder(&Hub::new(), 1).settings(settings).limits(limits);
    let host = builder.store(GatedLog(MemLogStore::new(), gate.clone())).start().await.unwrap();
    create(slice::from_ref(&host), 0..2).await;
    join_all([0, 1].map(|group| write(&host, group, "a"))).await;
    gate.set_closed(true);
    let flooded = member(&host, 0);
    let others = async {
        let is_over = |finding: &Finding| matches!(finding, Finding::OverBudget { .. });
        until("the budget is used up", || host.explain().findings.iter().any(is_over)).await;
        let small = member(&host, 1);
        // A group compares its share at the end of a cycle.
        small.status().await;
        let refused_then_opened = async {
            small.status().await;
            let refused = tokio::time::timeout(PATIENCE / 20, flooded.propose("y".into())).await;
            gate.set_closed(false);
            refused
        };
        tokio::join!(biased; small.propose("b".into()), refused_then_opened)
    };
    let (flood, (small, refused)) =
        tokio::join!(flooded.propose(Bytes::from(vec![0; 200_000])), others);
    assert!(matches!(refused, Ok(Err(ProposeError::Refused(Refusal::Busy { .. })))), "{refused:?}");
    assert_eq!(small.unwrap(), "ab");
    flood.unwrap();
    until("the memory is free", || host.status().entry_bytes <= 50_000).await;
}

/// A store in files refuses a batch of 4 GiB, and all groups would stop.
#[tokio::test]
async fn large_changes_of_many_groups_take_several_syncs() {
    const GROUPS: u64 = 80;
    let (mut settings, gate) = (GroupHost::settings(), Gate::default());
    settings.storage_stall_timeout = Some(PATIENCE);
    let builder = builder(&Hub::new(), 1).settings(settings);
    let host = builder.store(GatedLog(MemLogStore::new(), gate.clone())).start().await.unwrap();
    create(slice::from_ref(&host), 0..GROUPS).await;
    join_all((0..GROUPS).map(|group| write(&host, group, "a"))).await;
    gate.set_closed(true);
    let (nodes, command) =
        (Vec::from_iter((0..GROUPS).map(|it| member(&host, it))), Bytes::from(vec![0; 512 << 10]));
    let written = join_all(nodes.iter().map(|node| node.propose_within(command.clone(), PATIENCE)));
    let opened = async {
        until("all wait for the log", || host.status().entry_bytes >= GROUPS << 19).await;
        gate.set_closed(false);
    };
    assert!(tokio::join!(written, opened).0.iter().all(Result::is_ok));
    assert!(gate.batch_bytes_max() < 17 << 20, "{}", gate.batch_bytes_max());
}

/// The caller of `destroy` removes the data of the state machine next, and that of `shutdown` opens it again.
#[tokio::test]
async fn state_machine_that_is_left_in_a_call_is_reported_by_destroy_and_shutdown() {
    let (mut limits, gate) = (HostLimits::default(), Gate::default());
    limits.shutdown_time_max = Duration::from_millis(200);
    let host = builder(&Hub::new(), 1).limits(limits).start().await.unwrap();
    let node =
        host.create(GroupId(0), Start::empty(voters([1])), Text::behind(&gate)).await.unwrap();
    gate.set_closed(true);
    tokio::spawn(async move { node.propose_within("x".into(), PATIENCE).await });
    until("it hangs", || gate.waiting() == 1).await;
    assert!(matches!(host.destroy(GroupId(0)).await, Err(GroupError::StillInCall(_))));
    assert!(!host.is_destroyed(GroupId(0)));
    host.shutdown().await;
    assert!(matches!(host.stopped().await, StopReason::ShutdownTimedOut { .. }));
    gate.set_closed(false);
}
