//! The row `restart`: all hosts are killed and started again. The cache of the kernel keeps their files.

use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::row;
use bench_kit::statistics::{maximum, median};

use crate::cluster::{Cluster, System};
use crate::control::{Moment, Recovered};
use crate::options::Options;

pub(super) fn measure(
    options: &Options,
    cluster: &mut Cluster<'_>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut turns = Vec::new();
    for _ in 0..options.turns {
        cluster.settle(Duration::ZERO)?;
        turns.push(cluster.restart(System::Sleeping)?);
    }
    let seconds = |moment: fn(&Recovered) -> Moment| {
        turns.iter().map(move |(began, hosts)| {
            maximum(hosts.iter().map(|host| moment(host).seconds_since(*began)))
        })
    };
    let served = median(seconds(|host| host.served));
    report.row(row![
        "what" => format!("restart: each of {} groups has served a linearizable read", cluster.groups),
        "measured" => format!("{served:.2} s"),
        "goal" => "at most 10 s",
        "met" => served <= 10.0,
        "details" => format!(
            "all run after {:.2} s, and know a leader after {:.2} s; the slowest turn took {:.2} s",
            median(seconds(|host| host.started)),
            median(seconds(|host| host.led)),
            maximum(seconds(|host| host.served)),
        ),
    ]);
    Ok(())
}
