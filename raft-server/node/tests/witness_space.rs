//! A witness on a small disk, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use raft_core::ports::{LogReader, LogStore, StoreError};
use raft_core::{Entry, LogId, NodeId, Persist, Recovered};
use raft_server_node::{Health, NewCluster, NodeHandle, ProblemKind, SnapshotOptions};
use raft_storage::{MemLogStore, MemSnapshotStore};

use crate::site::{LONG, Site, voters};

/// Less than the leader lets a witness drop in one step.
const DISK_BYTES: u64 = 1 << 20;
const RESERVE_BYTES: u64 = DISK_BYTES / 4;
const COMMAND_BYTES: usize = 32 << 10;

/// A log whose writes fail when its entries exceed the space that other programs leave.
struct SmallLog {
    log: MemLogStore,
    space: Arc<AtomicU64>,
}

/// Node 1 leads node 2 and the witness 3.
struct World {
    site: Site,
    space: Arc<AtomicU64>,
}

fn used_bytes(log: &MemLogStore) -> u64 {
    log.entries().iter().map(Entry::weight_bytes).sum()
}

impl LogStore for SmallLog {
    raft_core::without! { directory }

    fn recover(&mut self) -> Result<Recovered, StoreError> {
        self.log.recover()
    }

    fn persist(&mut self, changes: &[Persist]) -> Result<(), StoreError> {
        let before = used_bytes(&self.log);
        self.log.persist(changes)?;
        // A block has room for a few small entries.
        let is_full = used_bytes(&self.log) > self.space.load(Ordering::Relaxed).max(before + 512);
        if is_full { Err(StoreError::Poisoned("the disk is full".to_owned())) } else { Ok(()) }
    }

    fn compact(&mut self, up_to: LogId) -> Result<(), StoreError> {
        self.log.compact(up_to)
    }

    fn reader(&self) -> Box<dyn LogReader> {
        self.log.reader()
    }
}

impl World {
    async fn found() -> Self {
        let (mut site, space) = (Site::default(), Arc::new(AtomicU64::new(DISK_BYTES)));
        let cluster = || NewCluster::empty(voters(&[1, 2]).with_witness(NodeId(3)));
        let snapshots = || SnapshotOptions::new(MemSnapshotStore::new());
        for id in [1, 2] {
            site.start(id, |it| it.snapshots(snapshots()).create_cluster(cluster())).await;
        }
        let builder = site.without_machine(3).witness().create_cluster(cluster());
        let (log, measured) = (site.disks[&3].1.restarted(), Arc::clone(&space));
        let store = SmallLog { log: log.restarted(), space: Arc::clone(&space) };
        let free = move || Ok(measured.load(Ordering::Relaxed).saturating_sub(used_bytes(&log)));
        let builder = builder.store(store).snapshots(snapshots().disk(RESERVE_BYTES, free));
        site.nodes.insert(3, builder.start().await.unwrap());
        site.write(1, "first").await;
        site.nodes[&1].transfer_leadership_within(Some(NodeId(1)), LONG).await.unwrap();
        site.idle().await;
        Self { site, space }
    }

    fn node(&self, id: u64) -> &NodeHandle {
        &self.site.nodes[&id]
    }

    /// Writes so many commands at once, and returns whether all have succeeded.
    async fn write(&self, count: usize) -> bool {
        let write = |_| self.node(1).propose_within(vec![b'a'; COMMAND_BYTES].into(), LONG);
        join_all((0..count).map(write)).await.iter().all(Result::is_ok)
    }

    fn kept_commands(&self) -> u64 {
        used_bytes(&self.site.disks[&3].1) / COMMAND_BYTES as u64
    }

    async fn expect_running_witness(&self) {
        assert!(self.node(3).status().await.stopped.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn witness_keeps_entries_for_a_silent_member_only_while_it_has_its_reserve() {
    let mut world = World::found().await;
    world.site.stop(&[2]).await;
    for _ in 0..20 {
        assert!(world.write(1).await);
    }
    world.site.idle().await;
    assert_eq!(world.kept_commands(), 20);
    assert_eq!(world.node(1).status().await.counters.full_copies, Some(2));
    for count in [1, 10].repeat(20) {
        assert!(world.write(count).await);
    }
    world.expect_running_witness().await;
    assert_eq!(world.node(1).status().await.counters.full_copies, Some(1));
}

#[tokio::test(start_paused = true)]
async fn witness_without_space_refuses_entries_keeps_its_leader_and_continues_later() {
    let mut world = World::found().await;
    world.site.stop(&[2]).await;
    let term = world.node(1).leadership().term;
    // It has no time to measure before the entries arrive.
    world.space.store(0, Ordering::Relaxed);
    assert!(!world.write(4).await);
    assert!(!world.write(1).await);
    assert_eq!(world.node(3).health(), Health::LowOnSpace);
    let most_urgent = world.node(1).problems().await.remove(0).text;
    assert_eq!(
        most_urgent,
        "writes are not committed: node 2 lacks them, node 3 is low on disk space"
    );
    world.space.store(DISK_BYTES, Ordering::Relaxed);
    assert!(world.write(1).await);
    assert!(world.node(1).problems().await.iter().all(|it| it.kind != ProblemKind::CommitStalled));
    world.expect_running_witness().await;
    assert_eq!(world.node(1).leadership().term, term);
}

#[tokio::test(start_paused = true)]
async fn entries_that_lost_their_space_on_the_way_get_that_of_the_shed_log() {
    let mut world = World::found().await;
    world.site.stop(&[2]).await;
    assert!(world.write(10).await);
    world.space.store(11 * COMMAND_BYTES as u64, Ordering::Relaxed);
    assert!(world.write(4).await);
    world.expect_running_witness().await;
}

#[tokio::test(start_paused = true)]
async fn witness_without_space_keeps_the_only_copy_until_a_full_member_leads() {
    let mut world = World::found().await;
    world.site.stop(&[2]).await;
    assert!(world.write(10).await);
    world.site.stop(&[1]).await;
    world.space.store(0, Ordering::Relaxed);
    world.site.idle().await;
    assert_eq!(world.kept_commands(), 10);
    world.site.start(2, |it| it).await;
    assert_eq!(world.site.count(2).await, "11");
    world.site.idle().await;
    assert_eq!(world.kept_commands(), 0);
}

#[tokio::test(start_paused = true)]
async fn small_write_waits_after_another_program_has_filled_the_disk() {
    let mut world = World::found().await;
    world.site.stop(&[2]).await;
    assert!(world.write(1).await);
    world.site.idle().await;
    world.space.store(0, Ordering::Relaxed);
    assert!(!world.write(1).await);
    world.expect_running_witness().await;
    world.space.store(DISK_BYTES, Ordering::Relaxed);
    assert!(world.write(1).await);
}

#[tokio::test(start_paused = true)]
async fn append_that_exceeds_the_room_of_an_empty_log_is_taken_in_parts() {
    let mut world = World::found().await;
    world.site.stop(&[2]).await;
    // That is room for two commands.
    world.space.store(200 << 10, Ordering::Relaxed);
    world.site.idle().await;
    assert!(world.write(10).await);
    world.expect_running_witness().await;
}
