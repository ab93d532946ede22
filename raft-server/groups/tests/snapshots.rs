//! The groups of a host take turns at captures, and keep no snapshot that they do not need.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_core::ports::{
    ApplyError, PeerAddress, QueryError, SnapshotSource, StateMachine, StorageFailure,
};
use raft_core::{GroupId, LogId, LogIndex, NodeId};
use raft_server_groups::{GroupHost, HostLimits, Start};
use raft_storage::file_set::CapturedFiles;
use raft_storage::{FileSnapshotStores, MemSnapshotStores, SnapshotStores, new_identity};
use raft_transport_mem::Hub;

use crate::cluster::{CLUSTER, PATIENCE, builder, member, read, until, voters, write};
use crate::machine::{Gate, Text};

/// A text whose captures pass a gate, and which may report its flushes as durable.
#[derive(Default)]
struct Stored {
    text: Text,
    captures: Gate,
    durable: Option<LogIndex>,
    /// Its capture is the files in this directory.
    files: Option<PathBuf>,
}

impl StateMachine for Stored {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.durable_applied()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(self.durable.unwrap_or_default())
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.text.apply(id, command)
    }

    fn flush(&mut self, last: LogId) -> Result<(), StorageFailure> {
        self.durable = self.durable.and(Some(last.index));
        Ok(())
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.text.query(query)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.captures.pass();
        match self.files.take() {
            Some(files) => Ok(Box::new(CapturedFiles::new(files, b"", |_| true).unwrap())),
            None => self.text.capture(),
        }
    }

    fn restore(
        &mut self,
        last: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.text.restore(last, source).and_then(|()| self.flush(last))
    }
}

/// A host with one permit, and three groups. The capture of group 0 has the permit, and waits at the gate.
async fn capturing(election_timeout: Duration) -> (GroupHost, Gate) {
    let (mut limits, mut settings, gate) =
        (HostLimits::default(), GroupHost::settings(), Gate::default());
    limits.snapshots_capturing_max = 1;
    settings.election_timeout_min = election_timeout;
    settings.heartbeat_interval = Duration::from_millis(20);
    let host = builder(&Hub::new(), 1).limits(limits).settings(settings).start().await.unwrap();
    for (group, captures) in (0..).zip([gate.clone(), Gate::default(), Gate::default()]) {
        let machine = Stored { captures, ..Stored::default() };
        host.create(GroupId(group), Start::empty(voters([1])), machine).await.unwrap();
        write(&host, group, "a").await;
    }
    gate.set_closed(true);
    let first = member(&host, 0);
    tokio::spawn(async move { first.compact().await });
    until("it captures", || gate.waiting() == 1).await;
    (host, gate)
}

#[tokio::test]
async fn groups_serve_while_their_captures_wait_for_a_permit() {
    let (host, gate) = capturing(PATIENCE).await;
    let (destroyed, waiting) = (member(&host, 1), member(&host, 2));
    let opened = async {
        for _ in 0..2 {
            write(&host, 2, "b").await;
        }
        host.destroy(GroupId(1)).await.unwrap();
        gate.set_closed(false);
    };
    let compacted = tokio::time::timeout(PATIENCE, waiting.compact());
    tokio::join!(biased; destroyed.compact(), compacted, opened).1.unwrap().unwrap();
    let status = waiting.status().await;
    assert_eq!(status.snapshots[0].last.index, status.raft.applied_index, "it captured too early");
}

#[tokio::test]
async fn capture_that_hangs_does_not_keep_its_permit() {
    let (host, gate) = capturing(Duration::from_millis(200)).await;
    tokio::time::timeout(PATIENCE, member(&host, 1).compact()).await.unwrap().unwrap();
    gate.set_closed(false);
}

#[tokio::test]
async fn idle_member_keeps_a_snapshot_only_if_its_state_machine_is_not_durable() {
    let (hub, stores) = (Hub::new(), [(); 3].map(|()| MemSnapshotStores::new()));
    let start = async |(node, stores): (u64, &MemSnapshotStores)| {
        let builder = builder(&hub, node).sleep_after(Duration::from_millis(50));
        builder.snapshots(stores.restarted()).start().await.unwrap()
    };
    let hosts = join_all((1..).zip(&stores).map(start)).await;
    let machine =
        |group| Stored { durable: (group > 0).then_some(LogIndex::ZERO), ..Stored::default() };
    let add = async |host: usize, group| {
        hosts[host].create(GroupId(group), Start::join(), machine(group)).await.unwrap();
        let peer = PeerAddress::new(NodeId(host as u64 + 1), "");
        member(&hosts[0], group).add_member(peer, PATIENCE).await.unwrap();
    };
    // Group 0 is not durable. Group 1 sends its first state, and group 2 a later snapshot.
    for group in 0..3 {
        let start = Start::from_state(voters([1]), |_| Ok(Box::new(Bytes::from("a"))));
        hosts[0].create(GroupId(group), start, machine(group)).await.unwrap();
        write(&hosts[0], group, "b").await;
        if group != 1 {
            member(&hosts[0], group).compact().await.unwrap();
        }
        add(1, group).await;
    }
    let kept = |host: usize| {
        let store =
            |group| stores[host].of_group(group, hosts[host].identity_of(group).incarnation);
        [0, 1, 2].map(|group| store(GroupId(group)).unwrap().list().len())
    };
    until("the copies are removed", || [0, 1].map(kept) == [[1, 0, 0]; 2]).await;
    for group in 0..3 {
        add(2, group).await;
        assert_eq!(read(&hosts[2], group).await, "ab");
    }
}

#[tokio::test]
async fn sleeping_leader_compacts_the_entries_that_a_stream_releases() {
    let mut settings = GroupHost::settings();
    settings.compaction.kept_entries_max = 2;
    let host = builder(&Hub::new(), 1).settings(settings).start().await.unwrap();
    let machine = Stored { durable: Some(LogIndex::ZERO), ..Stored::default() };
    let member = host.create(GroupId(0), Start::empty(voters([1])), machine).await.unwrap();
    let stream = member.commands(LogIndex(1));
    for _ in 0..20 {
        write(&host, 0, "0123456789").await;
    }
    until("it sleeps", || host.status().asleep == 1).await;
    let held_bytes = host.status().log_live_bytes;
    drop(stream);
    until("it compacts", || host.status().log_live_bytes + 150 < held_bytes).await;
}

#[tokio::test]
async fn files_of_a_group_are_linked_into_its_store() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    fs::write(path("table"), "rows").unwrap();
    fs::create_dir(path("captured")).unwrap();
    fs::hard_link(path("table"), path("captured/table")).unwrap();
    let (identity, hub) = (new_identity(CLUSTER, NodeId(1)), Hub::new());
    let host = GroupHost::builder(identity)
        .store(raft_storage::MemLogStore::new())
        .snapshots(FileSnapshotStores::open(path("stores"), identity).unwrap())
        .connect(move |inbox| Ok(hub.join(NodeId(1), inbox)));
    let (host, machine) = (
        host.start().await.unwrap(),
        Stored { files: Some(path("captured")), ..Stored::default() },
    );
    host.create(GroupId(1), Start::empty(voters([1])), machine).await.unwrap();
    write(&host, 1, "a").await;
    member(&host, 1).compact().await.unwrap();
    assert!(!path("captured").exists());
    assert_eq!(fs::metadata(path("table")).unwrap().nlink(), 2);
}
