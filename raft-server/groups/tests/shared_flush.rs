//! The state machines of a host share one flush.

use std::slice;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::ports::StorageFailure;
use raft_core::{GroupId, LogIndex};
use raft_server_groups::{GroupHost, GroupMachine, HostLimits, Start};
use raft_server_node::typed::{
    Capture, Context, DiskMachine, IncomingState, Managed, OnDisk, RequestTypes, TypedHandle,
};
use raft_server_node::{BoxError, NewCluster};
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, builder, create, member, until, voters, write};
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

/// A timer in an engine whose commits wait for the host's write. It has the deadline, and whether the timer has fired.
#[derive(Default)]
struct Batched {
    staged: (Option<Duration>, bool),
    /// What was committed and is not written, and what is written.
    engine: Arc<Mutex<(Option<bool>, bool)>>,
}

impl RequestTypes for Batched {
    type Command = ();
    type Output = ();
    type Query = ();
    type Answer = bool;
}

impl DiskMachine for Batched {
    const CONTEXT_SINCE: Option<u32> = Some(1);

    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(LogIndex::ZERO)
    }

    fn execute_in(&mut self, context: &mut Context, (): ()) -> Result<(), BoxError> {
        self.staged.0 = Some(context.after(Duration::from_millis(100)));
        Ok(())
    }

    fn next_timer(&mut self) -> Result<Option<Duration>, BoxError> {
        let is_written = self.staged.0.is_none() || self.engine.lock().unwrap().0.is_none();
        if is_written { Ok(self.staged.0) } else { Err("a call before the shared write".into()) }
    }

    fn on_timers(&mut self, _: &mut Context) -> Result<(), BoxError> {
        self.staged = (None, true);
        Ok(())
    }

    fn commit(&mut self, _: LogIndex, _: bool) -> Result<(), BoxError> {
        self.engine.lock().unwrap().0 = Some(self.staged.1);
        Ok(())
    }

    fn answer(&mut self, (): ()) -> Result<bool, BoxError> {
        Ok(self.staged.1)
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        Ok(Capture::stream(|_| Ok(())))
    }

    fn restore(&mut self, _: LogIndex, _: IncomingState<'_>) -> Result<(), BoxError> {
        Ok(())
    }
}

#[tokio::test]
async fn timer_of_a_group_fires_and_its_follower_reads_only_after_the_shared_write() {
    let (machine, directory, gate) =
        (Batched::default(), tempfile::tempdir().unwrap(), Gate::default());
    let (written, read, passed) =
        (Arc::clone(&machine.engine), Arc::clone(&machine.engine), gate.clone());
    let flush = move || {
        if written.lock().unwrap().0 == Some(true) {
            passed.pass();
        }
        let mut engine = written.lock().unwrap();
        engine.1 = engine.0.take().unwrap_or(engine.1);
        Ok(())
    };
    let host = builder(&Hub::new(), 1).shared_flush(flush).start().await.unwrap();
    let engine = Arc::clone(&machine.engine);
    let machine =
        GroupMachine::managed(Managed::new(OnDisk::new(machine)).directory(directory.path()));
    host.create_with(GroupId(1), Start::create(NewCluster::empty(voters(1..=1))), machine)
        .await
        .unwrap();
    let group = TypedHandle::<Batched>::new(member(&host, 1)).time_max(PATIENCE);
    gate.set_closed(true);
    let mut waiter = group.node().waiter(Default::default()).unwrap();
    group.propose(&()).await.unwrap();
    until("the timer fires", || engine.lock().unwrap().0 == Some(true)).await;
    let early = tokio::time::timeout(Duration::from_millis(100), waiter.changed()).await;
    assert!(!matches!(early, Ok(Ok(_))), "a query beside the machine would miss the change");
    gate.set_closed(false);
    let mut follower = group.queries_beside(1, move |()| Ok(read.lock().unwrap().1)).follow(&());
    assert!(follower.next().await.unwrap());
}
