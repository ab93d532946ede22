//! Writes of large values over gRPC, beside small ones at a fixed rate.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use peers_bench::cluster::Cluster;
use peers_bench::latencies::Latencies;
use peers_bench::messages::Put;
use peers_bench::pace::Pace;
use tokio::time::Instant;

use crate::figures::{Case, Figures, LARGE_VALUE_BYTES};
use crate::requests::closed_loop;

pub(crate) const CLIENTS: usize = 4;
/// Until the write buffers of the nodes are full for the first time.
pub(crate) const WARM_UP: Duration = Duration::from_secs(3);
/// The small writes of `load --beside`.
const SMALL_A_SECOND: f64 = 200.0;
const SMALL_KEYS: usize = 10_000;

/// Each large value has a new key.
pub(crate) async fn run(
    case: Case,
    cluster: &Cluster,
    measured: Duration,
) -> anyhow::Result<Figures> {
    let (connections, beside) =
        (cluster.connect(case.connections).await?, cluster.leader().connect().await?);
    let pace = Pace { start: Instant::now(), per_second: SMALL_A_SECOND };
    let times = pace.start + WARM_UP..pace.start + WARM_UP + measured;
    let small_latencies = Rc::new(RefCell::new(Latencies::default()));
    let small = pace.run(|number| {
        let (due, connection) = (pace.due(number), beside.clone());
        let latencies = times.contains(&due).then(|| Rc::clone(&small_latencies));
        (due < times.end).then_some(async move {
            let key = format!("background/{:05}", number % SMALL_KEYS);
            connection.put(Put::numbered(key, number)).await?;
            latencies.map_or(Ok(()), |latencies| latencies.borrow_mut().record(due.elapsed()))
        })
    });
    let next = Cell::new(0);
    let large =
        closed_loop(cluster, &connections, case.clients, times.clone(), move |connection| {
            let key = format!("key-{:08}", next.replace(next.get() + 1));
            let put = Put { key, value: vec![b'v'; LARGE_VALUE_BYTES], lease: 0 };
            async move { connection.put(put).await.map(drop) }
        });
    let (figures, ()) = tokio::try_join!(large, small)?;
    Ok(Figures { beside_p99_ms: small_latencies.borrow().quantile_ms(0.99), ..figures })
}
