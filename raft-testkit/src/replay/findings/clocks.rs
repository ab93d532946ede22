//! Clocks that run at different rates.

use super::finding::{Finding, Topic};
use crate::replay::track::{MILLISECOND, Track};

/// Two clocks are compared over this time.
const PERIOD: u64 = 1000 * MILLISECOND;
/// A jump or a pause affects fewer periods in a row.
const PERIODS_MIN: usize = 3;

/// The times in which a track's clock ran at least a tenth faster than the clock of another track.
pub(super) fn find(tracks: &[Track], at: usize, other: usize) -> Vec<Finding> {
    let (track, peer) = (&tracks[at], &tracks[other]);
    // Each message as its step here and its position there.
    let [mut arrivals, mut sendings] = [&track.received, &track.sent].map(|list| {
        list.iter().filter_map(|it| Some((it.step, it.other().filter(|it| it.0 == other)?.1)))
    });
    let mut last = 0;
    // The peer's round trip encloses the period, so no delay makes it seem shorter.
    let period = || {
        let (first, sent) = arrivals.find(|it| it.0 >= last)?;
        let age = |step: usize| track.steps[step].local.saturating_sub(track.steps[first].local);
        let (step, arrived) = sendings.find(|it| age(it.0) >= PERIOD)?;
        last = step;
        let [sent, arrived] =
            [peer.sent[sent], peer.received[arrived]].map(|it| peer.steps[it.step].local);
        Some((first..step, arrived.saturating_sub(sent) < age(step) / 11 * 10))
    };
    let periods: Vec<_> = std::iter::from_fn(period).collect();
    let rows = periods.chunk_by(|one, next| one.1 && next.1).filter(|it| it.len() >= PERIODS_MIN);
    rows.map(|row| {
        let (first, last) = (row[0].0.start, row[row.len() - 1].0.end);
        let title =
            format!("node {}'s clock ran faster than the clock of node {}", track.node, peer.node);
        Finding::new(
            Topic::Other,
            track.node,
            track.time(first)..track.time(last),
            (at, first),
            title,
        )
    })
    .collect()
}
