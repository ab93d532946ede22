//! A host refuses commands before its disk is full, and can free space afterwards.

use std::path::Path;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::{Budget, GroupId, NodeId, Refusal};
use raft_server_groups::{Finding, GroupHost};
use raft_server_node::ProposeError;
use raft_storage::{FileLogOptions, FileLogStore};
use raft_transport_mem::Hub;

use crate::cluster::{CLUSTER, PATIENCE, builder, create, member, read, until, write};

const RESERVE: u64 = 1 << 20;
const LOW: u64 = RESERVE * 3 / 4;
const AMPLE: u64 = 1 << 30;

fn shortage(host: &GroupHost) -> Option<u64> {
    host.explain().findings.into_iter().find_map(|finding| {
        let Finding::LowOnSpace { free_bytes, .. } = finding else { return None };
        Some(free_bytes)
    })
}

fn lacks_space(outcome: &Result<Bytes, ProposeError>) -> bool {
    matches!(outcome, Err(ProposeError::Refused(Refusal::Busy { budget: Budget::DiskSpace, .. })))
}

fn used_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| used_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}

/// Three hosts with group 0, which the first one leads. The command `-` frees space.
struct Measured {
    hosts: Vec<GroupHost>,
    free: [Arc<AtomicU64>; 3],
}

impl Measured {
    async fn start() -> Self {
        let (hub, free) = (Hub::new(), [AMPLE; 3].map(|bytes| Arc::new(AtomicU64::new(bytes))));
        let start = async |(node, free): (u64, Arc<AtomicU64>)| {
            let mut settings = GroupHost::settings();
            settings.election_timeout_min = PATIENCE;
            let builder = builder(&hub, node).settings(settings).spread_leaders(false);
            let builder = builder.reserve_bytes(RESERVE).frees_space(|command| command == b"-");
            builder.free_bytes(move || Ok(free.load(Ordering::Relaxed))).start().await.unwrap()
        };
        let hosts = join_all((1..).zip(free.clone()).map(start)).await;
        create(&hosts, 0..1).await;
        member(&hosts[0], 0).transfer_leadership_within(Some(NodeId(1)), PATIENCE).await.unwrap();
        write(&hosts[1], 0, "a").await;
        Self { hosts, free }
    }

    async fn set_free(&self, host: usize, bytes: u64) {
        self.free[host].store(bytes, Ordering::Relaxed);
        let expected = (bytes < RESERVE).then_some(bytes);
        until("the host notices", || shortage(&self.hosts[host]) == expected).await;
    }

    async fn propose(&self, host: usize, command: &'static str) -> Result<Bytes, ProposeError> {
        member(&self.hosts[host], 0).propose(command.into()).await
    }
}

#[tokio::test]
async fn leader_below_its_reserve_accepts_only_commands_that_free_space() {
    let cluster = Measured::start().await;
    cluster.set_free(0, LOW).await;
    assert!(lacks_space(&cluster.propose(0, "x").await));
    assert_eq!(cluster.propose(1, "x").await, Err(Refusal::NotLeader { leader: NodeId(1) }.into()));
    assert_eq!(cluster.propose(1, "-").await.unwrap(), "a-");
    assert_eq!(cluster.propose(0, "-").await.unwrap(), "a--");
    cluster.set_free(0, 0).await;
    assert!(lacks_space(&cluster.propose(0, "-").await));
    assert_eq!(read(&cluster.hosts[0], 0).await, "a--");
    cluster.set_free(0, AMPLE).await;
    assert_eq!(cluster.propose(1, "b").await.unwrap(), "a--b");
    member(&cluster.hosts[0], 0).accept_forwarded(false).await;
    assert!(cluster.propose(1, "x").await.is_err(), "the embedder's choice holds");
}

#[tokio::test]
async fn leader_does_not_use_up_the_reserves_of_its_quorum() {
    let cluster = Measured::start().await;
    cluster.set_free(1, LOW).await;
    assert_eq!(cluster.propose(1, "b").await.unwrap(), "ab");
    cluster.set_free(2, LOW).await;
    // The leader learns of it with the next beacon.
    let refused = async { while !lacks_space(&cluster.propose(0, "").await) {} };
    tokio::time::timeout(PATIENCE, refused).await.unwrap();
    assert_eq!(cluster.propose(0, "-").await.unwrap(), "ab-");
}

#[tokio::test]
async fn groups_do_not_fill_the_disk_and_destroying_them_frees_it_when_it_is_full() {
    const GROUPS: u64 = 100;
    let (directory, capacity) = (tempfile::tempdir().unwrap(), Arc::new(AtomicU64::new(6 << 20)));
    let (path, measured) = (directory.path().to_owned(), Arc::clone(&capacity));
    let options = FileLogOptions { segment_bytes: 128 << 10, segments_min: 8 };
    let (store, _) = FileLogStore::open_host(&path, CLUSTER, NodeId(1), options).unwrap();
    let measure = move || Ok(measured.load(Ordering::Relaxed).saturating_sub(used_bytes(&path)));
    let builder = builder(&Hub::new(), 1).store(store).reserve_bytes(RESERVE).free_bytes(measure);
    let host = builder.start().await.unwrap();
    create(slice::from_ref(&host), 0..GROUPS).await;
    join_all((0..GROUPS).map(|group| write(&host, group, "a"))).await;

    let fill = async |group| member(&host, group).propose(vec![0; 100 << 10].into()).await;
    assert!(join_all((0..GROUPS).map(fill)).await.iter().any(lacks_space));
    let reserve_file = directory.path().join("RESERVE");
    assert_eq!(used_bytes(&reserve_file), RESERVE);

    // Another program fills the rest.
    capacity.store(used_bytes(directory.path()), Ordering::Relaxed);
    until("the log gets the space of the file", || !reserve_file.exists()).await;
    assert!(lacks_space(&fill(0).await));
    let surplus = (0..GROUPS).filter(|group| group % 5 != 0);
    assert!(join_all(surplus.map(|it| host.destroy(GroupId(it)))).await.iter().all(Result::is_ok));
    until("the space is free", || shortage(&host).is_none() && reserve_file.exists()).await;
    write(&host, 0, "b").await;
    host.shutdown().await;
}

#[tokio::test]
async fn small_write_gets_the_space_of_the_reserve_file_after_another_program_has_filled_the_disk()
{
    let (directory, free) = (tempfile::tempdir().unwrap(), Arc::new(AtomicU64::new(AMPLE)));
    let options = FileLogOptions { segment_bytes: 128 << 10, segments_min: 8 };
    let (store, _) =
        FileLogStore::open_host(directory.path(), CLUSTER, NodeId(1), options).unwrap();
    let measured = Arc::clone(&free);
    let measure = move || Ok(measured.load(Ordering::Relaxed));
    let builder = builder(&Hub::new(), 1).store(store).reserve_bytes(RESERVE).free_bytes(measure);
    let host = builder.start().await.unwrap();
    create(slice::from_ref(&host), 0..1).await;
    write(&host, 0, "a").await;
    let reserve_file = directory.path().join("RESERVE");
    assert!(reserve_file.exists());
    free.store(0, Ordering::Relaxed);
    // It is refused if the periodic measurement comes first.
    let outcome = member(&host, 0).propose("b".into()).await;
    assert!(lacks_space(&outcome) || !reserve_file.exists());
    host.shutdown().await;
}
