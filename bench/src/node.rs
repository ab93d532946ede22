//! Measures the node of `raft-server` alone: three nodes in one process, without disks or sockets.
//!
//! `node-bench [CLIENTS]...`

use std::sync::Arc;
use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::{Traffic, Work, process_cpu, row};
use bytes::Bytes;
use raft_core::ports::{
    ApplyError, PeerAddress, QueryError, SnapshotSource, StateMachine, StorageFailure, Transport,
};
use raft_core::{ClusterId, Config, Settings};
use raft_core::{LogId, LogIndex, Membership, NodeId};
use raft_server::{BoxError, Consistency, Node, NodeHandle};
use raft_storage::{MemLogStore, new_identity};
use raft_transport_mem::Hub;

const COMMAND_BYTES: usize = 256;
const MEASURED: Duration = Duration::from_secs(3);

struct Bucket(u64);

impl StateMachine for Bucket {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.0 += command.len() as u64;
        Ok(Bytes::new())
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn never_blocks(&self) -> bool {
        true
    }

    fn query(&mut self, _query: &Bytes) -> Result<Bytes, QueryError> {
        Ok(self.0.to_string().into())
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(Bytes::copy_from_slice(&self.0.to_be_bytes())))
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        let state = source.read_to_end(size_of::<u64>())?;
        let sum = state.try_into().map_err(|_| StorageFailure { reason: "not a sum".into() })?;
        self.0 = u64::from_be_bytes(sum);
        Ok(())
    }
}

async fn start(hub: Hub, node: NodeId, members: [NodeId; 3]) -> Result<NodeHandle, BoxError> {
    let identity = new_identity(ClusterId(1), node);
    let node = Node::builder()
        .config(Config::new(identity, node.get(), Settings::default())?)
        .bootstrap(Membership::of_voters(members))
        .peers(members.map(|node| PeerAddress::new(node, "")).into())
        .state_machine(Bucket(0))
        .store(MemLogStore::new())
        .transport(move |inbox| Ok(Arc::new(hub.join(identity, inbox)) as Arc<dyn Transport>));
    Ok(node.start().await?)
}

async fn measure(
    leader: &NodeHandle,
    work: Work,
    clients: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let command = Bytes::from(vec![7; COMMAND_BYTES]);
    let (before, cpu) = (leader.status().await.counters, process_cpu());
    let traffic = Traffic::start(std::slice::from_ref(leader), clients, move |leader, _| {
        let command = command.clone();
        async move {
            match work {
                Work::Writes => drop(leader.propose(command).await?),
                Work::Reads => drop(leader.read(Bytes::new(), Consistency::Linearizable).await?),
            }
            Ok(())
        }
    })?;
    let figures = traffic.measure(MEASURED).await;
    let (cpu, after) = (process_cpu() - cpu, leader.status().await.counters);
    report.row(row![
        "work" => work,
        "clients" => clients,
        "requests/s" => figures.per_second,
        "p50 us" => figures.p50_ms * 1e3,
        "p99 us" => figures.p99_ms * 1e3,
        "CPU us, with the clients" => cpu.as_secs_f64() * 1e6 / figures.requests,
        "persist batches" => after.persist_batches - before.persist_batches,
        "apply batches" => after.apply_batches - before.apply_batches,
        "messages" => after.messages_sent - before.messages_sent,
    ]);
    traffic.stop().await
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    let mut clients: Vec<usize> =
        std::env::args().skip(1).map(|count| count.parse()).collect::<Result<_, _>>()?;
    if clients.is_empty() {
        clients = vec![1, 64, 256];
    }
    let (hub, members) = (Hub::new(), [NodeId(1), NodeId(2), NodeId(3)]);
    let leader = start(hub.clone(), members[0], members).await?;
    let others =
        (start(hub.clone(), members[1], members).await?, start(hub, members[2], members).await?);
    leader.campaign().await;
    leader.subscribe().wait_for(|known| known.leader == Some(members[0])).await?;
    leader.propose(Bytes::new()).await?;
    let mut report = Report::default();
    report.table("Three nodes in one process; the counts are the leader's");
    for clients in clients {
        measure(&leader, Work::Writes, clients, &mut report).await?;
        measure(&leader, Work::Reads, clients, &mut report).await?;
    }
    drop(others);
    Ok(report.write("node", None)?)
}
