//! Finds each received message among the sent ones.

use super::timeline;
use super::track::{MILLISECOND, Passage, PassageKind, Place, Track};

/// By how much the common axis may show a receiver too early.
const UNCERTAINTY: u64 = 20 * MILLISECOND;

/// Joins the messages, and places all steps on the common axis.
///
/// Most messages are unique, and give the tracks their places. With those, one of several equal messages is taken to be the last
/// one that was sent before it arrived.
pub(super) fn join(tracks: &mut [Track]) {
    let (sent, received) = (sorted(tracks, |it| &it.sent), sorted(tracks, |it| &it.received));
    let mut ambiguous = Vec::new();
    for arrivals in received.chunk_by(|one, other| one.0 == other.0) {
        let fingerprint = arrivals[0].0;
        let rest = &sent[sent.partition_point(|it| it.0 < fingerprint)..];
        let sendings = &rest[..rest.iter().take_while(|it| it.0 == fingerprint).count()];
        match (sendings, arrivals) {
            ([], _) => {}
            (&[(_, from)], &[(_, to)])
                if tracks[from.0].sent[from.1].kind != PassageKind::Other =>
            {
                connect(tracks, from, to);
            }
            _ => ambiguous.push((sendings, arrivals)),
        }
    }
    timeline::find_clock_jumps(tracks);
    timeline::place(tracks);
    for (sendings, arrivals) in ambiguous {
        let (sendings, arrivals) =
            (timed(tracks, sendings, |it| &it.sent), timed(tracks, arrivals, |it| &it.received));
        let (mut later, mut earlier) = (sendings.into_iter().peekable(), Vec::new());
        for (time, to) in arrivals {
            earlier.extend(std::iter::from_fn(|| later.next_if(|it| it.0 <= time)));
            let soon = |it: &(u64, Place)| it.0 <= time.saturating_add(UNCERTAINTY);
            // One that was sent long before is lost, if another one fits better.
            let is_old = earlier.last().is_none_or(|it| time - it.0 > UNCERTAINTY);
            let next = if is_old { later.next_if(soon) } else { None };
            if let Some((_, from)) = next.or_else(|| earlier.pop()) {
                connect(tracks, from, to);
            }
        }
    }
    timeline::place(tracks);
}

/// The messages of a list of every track, by their fingerprints.
fn sorted(tracks: &[Track], list: fn(&Track) -> &[Passage]) -> Vec<(u64, Place)> {
    let of_track = |(track, of): (usize, &Track)| {
        list(of)
            .iter()
            .enumerate()
            .map(|(at, it)| (it.fingerprint, (track, at)))
            .collect::<Vec<_>>()
    };
    let mut all: Vec<_> = tracks.iter().enumerate().flat_map(of_track).collect();
    all.sort_unstable();
    all
}

/// The same by their times.
fn timed(
    tracks: &[Track],
    places: &[(u64, Place)],
    list: fn(&Track) -> &[Passage],
) -> Vec<(u64, Place)> {
    let time = |(track, at): Place| tracks[track].time(list(&tracks[track])[at].step);
    let mut all: Vec<_> = places.iter().map(|&(_, place)| (time(place), place)).collect();
    all.sort_unstable();
    all
}

fn connect(tracks: &mut [Track], from: Place, to: Place) {
    let short = |(track, at): Place| u32::try_from(track).ok().zip(u32::try_from(at).ok());
    tracks[from.0].sent[from.1].other = short(to);
    tracks[to.0].received[to.1].other = short(from);
}
