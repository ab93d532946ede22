//! Writes of large values over gRPC, beside small ones at a fixed rate.

use std::cell::RefCell;
use std::rc::Rc;

use peers_bench::cluster::Cluster;
use peers_bench::latencies::Latencies;
use peers_bench::messages::Put;
use peers_bench::pace::Pace;
use tokio::time::Instant;

use crate::figures::Figures;
use crate::plan::Case;
use crate::requests::closed_loop;

/// The small writes of `load --beside`.
const SMALL_A_SECOND: f64 = 200.0;
const SMALL_KEYS: usize = 10_000;

/// Each large value has a new key.
pub(crate) async fn run(case: Case, cluster: &Cluster) -> anyhow::Result<Figures> {
    let (connections, beside) =
        (cluster.connect(case.connections()).await?, cluster.leader().connect().await?);
    let pace = Pace { start: Instant::now(), per_second: SMALL_A_SECOND };
    let from = pace.start + case.work.warm_up();
    let times = from..from + case.measured;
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
    let large = closed_loop(case, cluster, &connections, pace.start);
    let (figures, ()) = tokio::try_join!(large, small)?;
    Ok(Figures { beside_p99_ms: small_latencies.borrow().quantile_ms(0.99), ..figures })
}
