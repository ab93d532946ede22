//! The steps and messages around an incident that get rows in its trace.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::incident::Incident;
use super::track::{Fate, MILLISECOND, Place, Track, fate};
use super::words::nanos;

/// The most steps that are shown, with and without folding: those nearest to the start and the end of the incident.
const FOLDED_STEPS_MAX: usize = 500;
const UNFOLDED_STEPS_MAX: usize = 20_000;
/// A message that takes this long is shown.
const LATE_TIME: u64 = 200 * MILLISECOND;
/// Of the messages that are lost or late in a row on a link, so many are shown.
const SHOWN_IN_A_ROW: usize = 2;

/// How much a trace shows around an incident. The default is one second on each side, folded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Window {
    /// The time before the first step that shows its cause.
    pub before: Duration,
    /// The time after it.
    pub after: Duration,
    /// Whether steady replication takes one row between two others.
    pub is_folded: bool,
}

impl Default for Window {
    fn default() -> Self {
        Self { before: Duration::from_secs(1), after: Duration::from_secs(1), is_folded: true }
    }
}

#[derive(Debug)]
pub(super) struct Selection {
    pub(super) times: Range<u64>,
    /// Steps that are shown with all their effects.
    pub(super) steps: BTreeSet<Place>,
    /// Sent messages that are shown at both ends.
    pub(super) messages: BTreeSet<Place>,
}

impl Selection {
    pub(super) fn around(tracks: &[Track], incident: &Incident, window: Window) -> Self {
        let time = |&(track, step): &Place| tracks[track].time(step);
        let evidence = incident
            .evidence
            .iter()
            .filter(|it| tracks.get(it.0).is_some_and(|track| it.1 < track.steps.len()));
        let (began, ended) =
            (evidence.clone().map(time).fold(incident.began, u64::min), nanos(incident.time));
        let end = ended
            .saturating_add(nanos(window.after))
            .min(tracks.iter().map(Track::end).max().unwrap_or(0));
        let times = began.saturating_sub(nanos(window.before))..end.saturating_add(1);
        let mut steps = Vec::new();
        for (at, track) in tracks.iter().enumerate() {
            let within = track.steps_before(times.start)..track.steps_before(times.end);
            let writes = track
                .slow_writes
                .iter()
                .flat_map(|write| [Some(write.began), write.ended])
                .flatten();
            let unusual =
                within.clone().filter(|&step| !window.is_folded || !track.steps[step].is_steady);
            let others = writes
                .filter(|step| within.contains(step))
                .chain(first_missed(tracks, track, &times));
            steps.extend(unusual.chain(others).map(|step| (at, step)));
        }
        steps.sort_by_key(|place| time(place).abs_diff(began).min(time(place).abs_diff(ended)));
        steps.truncate(if window.is_folded { FOLDED_STEPS_MAX } else { UNFOLDED_STEPS_MAX });
        let steps: BTreeSet<Place> = steps
            .into_iter()
            .chain(evidence.copied().filter(|it| times.contains(&time(it))))
            .collect();
        let mut messages = BTreeSet::new();
        for &(at, step) in &steps {
            let track = &tracks[at];
            let of_step = |list: &[super::track::Passage]| {
                list.partition_point(|it| it.step < step)
                    ..list.partition_point(|it| it.step <= step)
            };
            messages.extend(of_step(&track.sent).map(|sent| (at, sent)));
            messages.extend(
                track.received[of_step(&track.received)].iter().filter_map(|it| it.other()),
            );
        }
        Self { times, steps, messages }
    }
}

/// The steps that send the first messages of each row of lost or late ones.
fn first_missed(tracks: &[Track], track: &Track, times: &Range<u64>) -> Vec<usize> {
    let mut in_a_row = BTreeMap::new();
    let shown = track.sent[track.passed(&track.sent, times.clone())].iter().filter(|sent| {
        let count: &mut usize = in_a_row.entry(sent.peer).or_default();
        let is_missed =
            matches!(fate(tracks, track, sent), Fate::Lost | Fate::Arrived(LATE_TIME..));
        *count = if is_missed { *count + 1 } else { 0 };
        (1..=SHOWN_IN_A_ROW).contains(count)
    });
    shown.map(|sent| sent.step).collect()
}
