//! Three nodes of openraft. Appends may be as large as ours, and a thread syncs all waiting appends together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;
use std::{io, thread};

use futures_util::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{
    Config, EmptyNode, EntryPayload, LogState, Membership, RaftLogReader, RaftNetworkFactory,
    RaftNetworkV2, RaftSnapshotBuilder, SnapshotPolicy, StoredMembership,
};

use crate::disk::Disk;
use crate::load::{Leader, Load};

openraft::declare_raft_types!(Types: D = String, R = (), Node = EmptyNode);

type Raft = openraft::Raft<Types, Stateless>;
type Reply<T> = Result<T, RPCError<Types>>;

/// How a leader sends appends. Which is faster depends on the load.
#[derive(Clone, Copy, PartialEq)]
pub enum Appends {
    Sequential,
    Pipelined,
}

pub async fn measure(load: Load, disk: Option<&Path>, appends: Appends) -> anyhow::Result<f64> {
    let config = Arc::new(Config {
        election_timeout_min: 5_000,
        election_timeout_max: 10_000,
        heartbeat_interval: 500,
        max_payload_entries: 4_096,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    });
    let (network, members) = (Network(Arc::default(), appends), BTreeSet::from([1, 2, 3]));
    for &member in &members {
        let syncs = disk.map(Disk::create).transpose()?.map(start_syncs);
        let log = Log { content: Arc::default(), syncs };
        let node = Raft::new(member, config.clone(), network.clone(), log, Stateless::default());
        let node = node.await?;
        lock(&network.0).insert(member, node);
    }
    let leader = lock(&network.0)[&1].clone();
    leader.initialize(Membership::new_with_defaults(vec![members], [])).await?;
    leader.wait(Some(Duration::from_secs(30))).applied_index_at_least(Some(1), "it leads").await?;
    let rate = load.run(&leader).await;
    let nodes = std::mem::take(&mut *lock(&network.0));
    for node in nodes.values() {
        node.shutdown().await?;
    }
    rate
}

impl Leader for Raft {
    async fn write(&self) -> anyhow::Result<()> {
        self.client_write(String::new()).await?;
        Ok(())
    }
}

/// A number of records, and who waits until they are durable.
type Write = (usize, IOFlushed<Types>);

fn start_syncs(mut disk: Disk) -> mpsc::Sender<Write> {
    let (sender, writes) = mpsc::channel::<Write>();
    thread::spawn(move || {
        while let Ok(first) = writes.recv() {
            let batch: Vec<_> = [first].into_iter().chain(writes.try_iter()).collect();
            let synced = disk.sync(batch.iter().map(|write| write.0).sum()).map_err(|it| it.kind());
            for (_, callback) in batch {
                callback.io_completed(synced.map_err(io::Error::from));
            }
        }
    });
    sender
}

#[derive(Clone)]
struct Log {
    content: Arc<Mutex<Content>>,
    syncs: Option<mpsc::Sender<Write>>,
}

#[derive(Default)]
struct Content {
    vote: Option<VoteOf<Types>>,
    /// From index zero on.
    entries: Vec<EntryOf<Types>>,
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        let entries = &lock(&self.content).entries;
        let place = |bound: Bound<&u64>| bound.map(|&index| index as usize);
        let (start, end) = (place(range.start_bound()), place(range.end_bound()));
        let found = entries.get((start, end)).or_else(|| entries.get((start, Bound::Unbounded)));
        Ok(found.unwrap_or_default().to_vec())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(lock(&self.content).vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = lock(&self.content).entries.last().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        lock(&self.content).vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, new: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        let count = {
            let entries = &mut lock(&self.content).entries;
            let before = entries.len();
            entries.extend(new);
            entries.len() - before
        };
        match &self.syncs {
            Some(syncs) => syncs.send((count, callback)).or(Err(io::ErrorKind::BrokenPipe))?,
            None => callback.io_completed(Ok(())),
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        lock(&self.content).entries.truncate(last.map_or(0, |last| last.index as usize + 1));
        Ok(())
    }

    async fn purge(&mut self, _: LogIdOf<Types>) -> io::Result<()> {
        Err(without_snapshots())
    }
}

#[derive(Default)]
struct Stateless {
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
}

impl RaftStateMachine<Types> for Stateless {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        while let Some((entry, responder)) = entries.next().await.transpose()? {
            self.applied = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                self.membership = StoredMembership::new(self.applied, membership);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        Self::default()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, (): ()) -> io::Result<()> {
        Err(without_snapshots())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(None)
    }
}

impl RaftSnapshotBuilder<Types> for Stateless {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        Err(without_snapshots())
    }
}

#[derive(Clone)]
struct Network(Arc<Mutex<BTreeMap<u64, Raft>>>, Appends);

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Peer {
        Peer(lock(&self.0)[&target].clone(), self.1)
    }
}

/// Calls another node directly.
struct Peer(Raft, Appends);

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        self.0.append_entries(request).await.map_err(unreachable)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Reply<BoxStream<'s, Reply<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        if self.1 == Appends::Sequential {
            return openraft::network::stream_append_sequential(self, requests, option);
        }
        let responses = self.0.stream_append(requests).map(|it| it.map_err(unreachable));
        Box::pin(async { Ok(Box::pin(responses) as BoxStream<'s, _>) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.0.vote(request).await.map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Err(Unreachable::new(&without_snapshots()).into())
    }
}

fn unreachable(error: impl std::error::Error + 'static) -> RPCError<Types> {
    Unreachable::new(&error).into()
}

fn without_snapshots() -> io::Error {
    io::Error::other("the benchmark takes no snapshots")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
