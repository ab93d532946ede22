//! Places the steps of all tracks on one axis of time, on which every message arrives after it is sent.
//!
//! Each track keeps the intervals of its own clock, and is moved forward whenever a message would arrive too early. So the axis
//! follows the fastest clock, and a clock that stood still catches up with the next message. Wall clocks place only the tracks
//! that no message connects with the others, and tell the order of the processes of one node.

use super::track::{Mark, Track};

/// So many messages decide where a track begins.
const FIRST_MESSAGES: usize = 100;
/// Far from both ends of the numbers: tracks may begin before the first one that is placed.
const ORIGIN: i128 = 1 << 62;

/// What is added to the local times of each track.
type Offsets = Vec<i128>;

/// Sets the time of every step. The first one has zero.
pub(super) fn place(tracks: &mut [Track]) {
    let estimates = first_offsets(tracks);
    let corrected = advance(tracks, estimates);
    advance(tracks, corrected);
    let first = tracks.iter().map(Track::began).min().unwrap_or(0);
    tracks.iter_mut().flat_map(|track| &mut track.steps).for_each(|step| step.time -= first);
}

/// Replaces the pauses that were jumps of a clock. The axis leaves those out.
pub(super) fn find_clock_jumps(tracks: &mut [Track]) {
    for at in 0..tracks.len() {
        let pauses = tracks[at].marks.iter().filter(|it| it.1 == Mark::Paused);
        let jumps: Vec<_> =
            pauses.filter_map(|it| Some((it.0, jump(tracks, &tracks[at], it.0)?))).collect();
        tracks[at].marks.retain(|it| !jumps.iter().any(|jump| *it == (jump.0, Mark::Paused)));
        tracks[at].clock_jumps = jumps;
    }
}

/// The length of the gap before a step, if a round trip across it took a peer less than half as long.
fn jump(tracks: &[Track], track: &Track, step: usize) -> Option<u64> {
    let length = track.steps[step].local.saturating_sub(track.steps[step - 1].local);
    let earlier = &track.received[..track.received.partition_point(|it| it.step < step)];
    let (at, sending) = earlier.iter().rev().take(FIRST_MESSAGES).find_map(|it| it.other())?;
    let later = track.sent[track.sent.partition_point(|it| it.step < step)..].iter();
    let (_, arrival) =
        later.take(FIRST_MESSAGES).filter_map(|it| it.other()).find(|it| it.0 == at)?;
    let peer = &tracks[at];
    let [sent, arrived] =
        [peer.sent[sending], peer.received[arrival]].map(|it| peer.steps[it.step].local);
    (arrived.saturating_sub(sent) < length / 2).then_some(length)
}

/// The local time of a step, without the jumps before it.
fn local(track: &Track, step: usize) -> i128 {
    let jumps = track.clock_jumps.iter().filter(|it| it.0 <= step).map(|it| i128::from(it.1));
    i128::from(track.steps[step].local) - jumps.sum::<i128>()
}

fn first_offsets(tracks: &[Track]) -> Offsets {
    let mut offsets = vec![None; tracks.len()];
    let mut unplaced: Vec<usize> = (0..tracks.len()).collect();
    unplaced.sort_by_key(|&at| std::cmp::Reverse(tracks[at].steps.len()));
    while let Some(&longest) = unplaced.first() {
        let count = unplaced.len();
        unplaced.retain(|&at| {
            offsets[at] = by_messages(tracks, &offsets, &tracks[at]);
            offsets[at].is_none()
        });
        if unplaced.len() == count {
            offsets[unplaced.remove(0)] = Some(by_clocks(tracks, &offsets, &tracks[longest]));
        }
    }
    offsets.into_iter().flatten().collect()
}

/// As early as its first arrivals permit, or else as late as its first sendings do.
fn by_messages(tracks: &[Track], offsets: &[Option<i128>], track: &Track) -> Option<i128> {
    let earliest = track.received.iter().filter_map(|arrival| {
        let (sender, at) = arrival.other()?;
        Some(
            offsets[sender]? + local(&tracks[sender], tracks[sender].sent[at].step)
                - local(track, arrival.step),
        )
    });
    let latest = track.sent.iter().filter_map(|sending| {
        let (receiver, at) = sending.other()?;
        let arrived =
            offsets[receiver]? + local(&tracks[receiver], tracks[receiver].received[at].step);
        Some(arrived - 1 - local(track, sending.step))
    });
    earliest.take(FIRST_MESSAGES).max().or_else(|| latest.take(FIRST_MESSAGES).min())
}

/// With another part of its process, or by the wall clocks, or after all others.
fn by_clocks(tracks: &[Track], offsets: &[Option<i128>], track: &Track) -> i128 {
    let placed =
        || tracks.iter().zip(offsets).filter_map(|(other, offset)| Some((other, (*offset)?)));
    let wall_offset = |it: &Track| {
        Some(
            i128::try_from(it.part.label.unix_time?.as_nanos()).ok()?
                - i128::from(it.part.label.now.0),
        )
    };
    let of_process = placed().find(|(other, _)| other.part.run == track.part.run);
    let by_wall =
        || placed().find_map(|(it, offset)| Some(offset + wall_offset(track)? - wall_offset(it)?));
    let end = || placed().map(|(other, offset)| offset + i128::from(other.part.label.now.0)).max();
    let after_all = || end().unwrap_or(ORIGIN) - i128::from(track.part.began.0);
    of_process.map(|(_, offset)| offset).or_else(by_wall).unwrap_or_else(after_all)
}

/// Times the steps from these offsets on. Returns the offset that each track has after its first joined arrival.
fn advance(tracks: &mut [Track], mut offsets: Offsets) -> Offsets {
    let mut first_joined = vec![None; tracks.len()];
    // The next step and the next arrival of each track.
    let mut next = vec![(0, 0); tracks.len()];
    let initial = offsets.clone();
    for outermost in 0..tracks.len() {
        // Each track waits for the one after it, which has to get past a step.
        let mut waiting = vec![(outermost, tracks[outermost].steps.len() - 1)];
        while let Some(&(at, last)) = waiting.last() {
            let (step, arrival) = next[at];
            if step > last {
                waiting.pop();
                continue;
            }
            let arrives = tracks[at].received.get(arrival).filter(|it| it.step == step).copied();
            let local = local(&tracks[at], step);
            if let Some(before) = (step == 0).then(|| predecessor(tracks, at)).flatten() {
                let last = tracks[before].steps.len() - 1;
                if next[before].0 > last {
                    offsets[at] = offsets[at].max(i128::from(tracks[before].end()) + 1 - local);
                } else if !waiting.iter().any(|&(track, _)| track == before) {
                    waiting.push((before, last));
                    continue;
                }
            }
            if let Some((sender, sending)) = arrives.and_then(|it| it.other()) {
                let sent_in = tracks[sender].sent[sending].step;
                if next[sender].0 > sent_in {
                    offsets[at] =
                        offsets[at].max(i128::from(tracks[sender].time(sent_in)) + 1 - local);
                    first_joined[at].get_or_insert(offsets[at]);
                } else if waiting.iter().any(|&(track, _)| track == sender) {
                    // It would cause itself, so it is an equal message whose sending is not recorded.
                    tracks[sender].sent[sending].other = None;
                    tracks[at].received[arrival].other = None;
                } else {
                    waiting.push((sender, sent_in));
                    continue;
                }
            }
            let time = u64::try_from((local + offsets[at]).max(0)).unwrap_or(u64::MAX);
            let previous = step.checked_sub(1).map_or(0, |before| tracks[at].time(before));
            tracks[at].steps[step].time = time.max(previous);
            next[at] = (step + 1, arrival + usize::from(arrives.is_some()));
        }
    }
    first_joined
        .into_iter()
        .zip(initial)
        .map(|(joined, initial)| joined.unwrap_or(initial))
        .collect()
}

/// The track of the same node that has ended before this one. They are sorted by the wall clock, which is believed unless the
/// commit indexes contradict it.
fn predecessor(tracks: &[Track], at: usize) -> Option<usize> {
    let before = at.checked_sub(1)?;
    let (earlier, later) = (&tracks[before], &tracks[at]);
    let commit = |track: &Track| track.steps.last().map(|step| step.commit);
    let is_earlier = earlier.part.run == later.part.run
        || earlier.part.label.unix_time.is_some() && commit(earlier) <= commit(later);
    (earlier.node == later.node && is_earlier).then_some(before)
}
