//! Writes and reads over gRPC, in a closed loop.

use std::fmt;
use std::sync::Arc;

use anyhow::ensure;
use bench_kit::{Figures, Traffic};
use peers_bench::client::{Connection, fill, get, number_of, numbered, put};
use peers_bench::cluster::Cluster;

use crate::case::{Case, KEYS, Work};

/// The key with a number. It is formatted directly into a request, without a string.
struct Key(usize);

/// Runs a case of writes or reads.
pub(crate) async fn run(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    if !case.work.creates_keys() {
        fill(&cluster.connect(1).await?, 1, KEYS, |number| numbered(Key(number), number)).await?;
    }
    let connections = cluster.connect(case.connections().max(cluster.targets.len())).await?;
    // Fewer clients than members each send their requests to all in turn.
    let each = if case.clients < connections.len() { connections.len() } else { 1 };
    let connections: Vec<_> = connections.chunks(each).map(<[_]>::to_vec).collect();
    let beside = cluster.connect((case.work == Work::LargeValues).into()).await?.pop();
    let small = |connection| {
        Traffic::background(connection, |connection: Arc<Connection>, key| async move {
            connection.put(numbered(key, 0)).await.map(drop)
        })
    };
    let beside = beside.map(small).transpose()?;
    let traffic = Traffic::start(&connections, case.clients, move |own, number| async move {
        let number = usize::try_from(number)?;
        request(&own[number % each], case.work, number).await
    })?;
    traffic.finish(&cluster.processes, [case.work.shape().warm_up, case.measured], beside).await
}

async fn request(connection: &Connection, work: Work, number: usize) -> anyhow::Result<()> {
    if work.creates_keys() {
        let put = put(Key(number), work.shape().value_bytes);
        return connection.put(put).await.map(drop);
    }
    let (key, number) = (Key(number % KEYS), number % KEYS);
    if work == Work::Writes {
        return connection.put(numbered(key, number)).await.map(drop);
    }
    let response = connection.range(get(key)).await?;
    let read = response.kvs.first().and_then(number_of);
    ensure!(read == Some(number), "key {number} has the value {read:?}");
    Ok(())
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key-{:08}", self.0)
    }
}
