//! What was wrong inside a process.

use std::ops::Range;

use raft_core::recording::Note;

use super::finding::{Finding, Topic};
use crate::replay::track::{MILLISECOND, Mark, Track};
use crate::replay::words::span;

/// Waits that are closer than this are one finding.
const GAP_MAX: u64 = 1000 * MILLISECOND;
/// Short waits are a finding if so many follow each other.
const WAITS_MIN: usize = 4;
/// The reason that a host notes while it is low on space.
const LOW_SPACE: &str = "its disk has less free space than the reserve";

pub(super) fn find(track: &Track, at: usize) -> Vec<Finding> {
    let (id, mut found) = (track.node, Vec::new());
    let mut add = |topic, times: Range<u64>, title: &str, details: String| {
        let place = (at, track.step_at(times.start));
        found
            .push(Finding::new(topic, id, times, place, format!("node {id}{title}")).with(details));
    };
    for &(step, mark) in &track.marks {
        let (before, time) = (track.time(step.saturating_sub(1)), track.time(step));
        if mark == Mark::Paused {
            let details = format!(
                " for up to {}: its process or its machine was paused",
                span(time - before)
            );
            add(Topic::Pause, before..time, " did not run", details);
        } else if let Mark::TransferFailed(failure) = mark {
            add(
                Topic::Other,
                time..time,
                " could not transfer its leadership",
                format!(": {failure}"),
            );
        } else if mark == Mark::ApplyFailed {
            add(Topic::Other, time..time, "'s state machine failed at an entry", String::new());
        }
    }
    for &(step, length) in &track.clock_jumps {
        let time = track.time(step);
        add(
            Topic::Other,
            time..time,
            "'s clock jumped",
            format!(" by {} against the clocks of its peers", span(length)),
        );
    }
    let last = track.steps.len() - 1;
    let writes = track.slow_writes.iter().map(|it| it.began..it.ended.unwrap_or(last));
    for (times, details) in series(track, writes) {
        add(Topic::Disk, times, "'s disk had been syncing", details);
    }
    for (times, details) in series(track, track.slow_applies.iter().cloned()) {
        add(Topic::Other, times, "'s state machine kept committed entries waiting", details);
    }
    for (position, (time, note)) in track.notes().enumerate() {
        if let Note::Unfit(reason) = note {
            let ends = |it: &(u64, &Note)| matches!(it.1, Note::Fit | Note::Unfit(_));
            let until =
                track.notes().skip(position + 1).find(ends).map_or_else(|| track.end(), |it| it.0);
            if until > track.began() {
                let topic = if reason == LOW_SPACE { Topic::LowSpace } else { Topic::Other };
                add(topic, time..until, &format!(" reported that {reason}"), String::new());
            }
        } else if *note == Note::Alarm && time > track.began() {
            add(Topic::Other, time..time, " saw an alarm", ": its log names it".to_owned());
        }
    }
    found
}

/// The times of each series of waits between steps, and their lengths in words.
fn series(track: &Track, waits: impl Iterator<Item = Range<usize>>) -> Vec<(Range<u64>, String)> {
    let waits: Vec<_> = waits.map(|it| track.time(it.start)..track.time(it.end)).collect();
    let all = waits.chunk_by(|one, next| next.start.saturating_sub(one.end) < GAP_MAX);
    all.filter_map(|waits| {
        let (times, count) = (waits[0].start..waits.last()?.end, waits.len());
        let longest = waits.iter().map(|it| it.end - it.start).max()?;
        let details = match count {
            1 => format!(" for {}", span(longest)),
            _ => format!(
                " for up to {}, {count} times in {}",
                span(longest),
                span(times.end - times.start)
            ),
        };
        (count >= WAITS_MIN || longest >= track.outage_time() / 4 * 3).then_some((times, details))
    })
    .collect()
}

#[cfg(all(test, feature = "nodes"))]
mod tests {
    #[test]
    fn reason_for_low_space_is_that_of_the_node() {
        assert_eq!(raft_server_node::Health::LowOnSpace.to_string(), super::LOW_SPACE);
    }
}
