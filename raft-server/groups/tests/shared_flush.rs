//! The state machines of a host share one flush.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use raft_core::ports::StorageFailure;
use raft_server_groups::{GroupHost, HostLimits};
use raft_transport_mem::Hub;

use crate::cluster::{builder, create, member, until, write};
use crate::machine::Gate;

const GROUPS: u64 = 40;

async fn host(flush: impl FnMut() -> Result<(), StorageFailure> + Send + 'static) -> GroupHost {
    let mut limits = HostLimits::default();
    limits.apply_threads = 2;
    let host = builder(&Hub::new(), 1).limits(limits).shared_flush(flush).start().await.unwrap();
    create(slice::from_ref(&host), 0..GROUPS).await;
    join_all((0..GROUPS).map(|group| write(&host, group, "a"))).await;
    host
}

#[tokio::test]
async fn callers_wait_for_a_flush_that_their_groups_share() {
    let (gate, calls) = (Gate::default(), Arc::new(AtomicU64::new(0)));
    let (passed, counted) = (gate.clone(), Arc::clone(&calls));
    let host = host(move || {
        counted.fetch_add(u64::from(passed.pass()), Ordering::SeqCst);
        Ok(())
    })
    .await;
    let batches = || (0..GROUPS).map(|it| member(&host, it).counters().apply_batches).sum::<u64>();
    let (batches_before, calls_before) = (batches(), calls.load(Ordering::SeqCst));
    gate.set_closed(true);
    let written = join_all((0..GROUPS).map(async |group| {
        write(&host, group, "b").await;
        calls.load(Ordering::SeqCst) - calls_before
    }));
    let opened = async {
        until("all groups flush", || batches() == batches_before + GROUPS).await;
        gate.set_closed(false);
    };
    let (calls, ()) = tokio::join!(written, opened);
    // Each thread may be between a group's own flush and its joining.
    assert!(calls.iter().all(|calls| (1..GROUPS / 4).contains(calls)), "{calls:?}");
}

/// The failed write may have taken the changes of any group.
#[tokio::test]
async fn one_failure_stops_each_group_at_its_next_flush() {
    let failures = Arc::new(AtomicU64::new(0));
    let planned = Arc::clone(&failures);
    let host = host(move || match planned.swap(0, Ordering::SeqCst) {
        0 => Ok(()),
        _ => Err(StorageFailure::of("the engine is full")),
    })
    .await;
    failures.store(1, Ordering::SeqCst);
    for member in [0, 1].map(|group| member(&host, group)) {
        member.propose("b".into()).await.unwrap_err();
        let reason = format!("{:?}", member.stopped().await);
        assert!(reason.contains("the engine is full"), "{reason}");
    }
}
