//! The periods in which the cluster served no requests.

use std::ops::Range;

use raft_core::{NodeId, Term};

use super::findings::{Finding, Named, Topic, sentences};
use super::incident::{Incident, IncidentKind, Urgency};
use super::silence::reason_of_step_down;
use super::track::{Mark, Place, Track};
use super::words::{sentence, span};

/// A new cluster may take so many election timeouts to elect its first leader.
const FIRST_ELECTION_TIMEOUTS: u64 = 5;

/// All outages: the gaps between the [proofs](super::service) of service.
pub(super) fn outages(tracks: &[Track], findings: &[Finding]) -> Vec<Incident> {
    let mut proofs: Vec<(u64, Option<Place>)> = vec![(0, None)];
    for (at, track) in tracks.iter().enumerate() {
        // A leader that is recorded knows better than its followers.
        let counts = |&&(step, leader): &&(usize, NodeId)| {
            leader == track.node || !is_recorded(tracks, leader, track.time(step))
        };
        proofs.extend(
            track.proofs.iter().filter(counts).map(|it| (track.time(it.0), Some((at, it.0)))),
        );
    }
    proofs.sort_unstable();
    // Not the time of a label: a group that sleeps makes no steps.
    proofs.extend(tracks.iter().map(|it| (it.time(it.steps.len() - 1), None)).max());
    let time_min = tracks.iter().map(Track::outage_time).max().unwrap_or(0);
    let gaps = proofs.windows(2).filter(|it| it[1].0 - it[0].0 >= time_min);
    let gaps = gaps.map(|it| Gap {
        tracks,
        findings,
        times: it[0].0..it[1].0,
        before: it[0].1,
        after: it[1].1,
    });
    gaps.filter_map(|it| it.outage(time_min)).map(|it| it.incident()).collect()
}

fn is_recorded(tracks: &[Track], node: NodeId, time: u64) -> bool {
    tracks.iter().any(|it| it.node == node && it.covers(time))
}

struct Gap<'a> {
    tracks: &'a [Track],
    findings: &'a [Finding],
    times: Range<u64>,
    /// The proofs around it; `None` at the start and the end of the recording.
    before: Option<Place>,
    after: Option<Place>,
}

impl Gap<'_> {
    /// The part of the gap in which service was due, if it is long enough and recorded.
    fn outage(mut self, mut time_min: u64) -> Option<Self> {
        if self.is_before_first_leader() {
            self.times.start = self.quorum_started()?;
            time_min = time_min.saturating_mul(FIRST_ELECTION_TIMEOUTS);
        } else if let Some(woken) = self.end_of_sleep() {
            self.times.start = woken;
        }
        (self.times.end.saturating_sub(self.times.start) >= time_min && !self.is_hole())
            .then_some(self)
    }

    fn is_before_first_leader(&self) -> bool {
        let mut begun = self.tracks.iter().filter(|it| it.began() < self.times.end);
        self.before.is_none() && self.after.is_some() && begun.all(|it| it.first_term == Term(0))
    }

    /// The first time at which a quorum of the founders is known to have started.
    fn quorum_started(&self) -> Option<u64> {
        let founders =
            self.tracks.iter().find_map(|it| it.membership_at(0).filter(|it| it.size() > 0))?;
        let started = |node| {
            let sign = |it: &Track| {
                if it.node == node { Some(it.began()) } else { it.next_arrival(node, 0) }
            };
            self.tracks.iter().filter_map(sign).min()
        };
        let starts = founders.members().into_iter().filter_map(started);
        starts
            .filter(|&time| founders.is_quorum(|node| started(node).is_some_and(|it| it <= time)))
            .min()
    }

    /// The time from which some member stayed awake, if the group slept with a leader.
    fn end_of_sleep(&self) -> Option<u64> {
        let time = |(at, step): Place| self.tracks[at].time(step);
        let mut wakes: Vec<_> =
            self.marks().filter(|it| it.1 == Mark::Woken).map(|it| it.0).collect();
        wakes.dedup_by_key(|it| it.0);
        let woken = wakes.into_iter().map(time).min()?;
        self.step_down().is_none_or(|it| time(it.0) >= woken).then_some(woken)
    }

    /// Whether the recordings tell too little about the gap.
    fn is_hole(&self) -> bool {
        let is_continued = |node| {
            self.tracks
                .iter()
                .any(|it| it.node == node && !it.part.is_first && it.began() > self.middle())
        };
        let is_covered = self.tracks.iter().any(|it| it.covers(self.middle()));
        self.is_quorum(|node| self.is_unknown(node) && (!is_covered || is_continued(node)))
            || self.tracks.iter().all(|it| self.is_unknown(it.node))
    }

    fn incident(&self) -> Incident {
        let is_cut_short = |(at, _): Place| {
            self.tracks[at].stop().is_none()
                && !self
                    .tracks
                    .iter()
                    .any(|it| it.covers(self.times.start.saturating_add(it.outage_time())))
        };
        let bound = match self.before.zip(self.after) {
            _ if self.before.is_some_and(is_cut_short) => "up to ",
            Some(_) => "",
            None => "at least ",
        };
        // The members that are not recorded may have had a leader of their own.
        let who = if self.is_quorum(|node| self.is_unknown(node)) {
            "the recorded nodes"
        } else {
            "the cluster"
        };
        let title = format!(
            "{who} served no writes for {bound}{}",
            span(self.times.end - self.times.start)
        );
        let (mut answer, mut evidence) = (sentence(&title), Vec::from_iter(self.before));
        let is_last = |it: &&Track| it.end().saturating_add(it.outage_time()) >= self.times.end;
        if self.after.is_none()
            && self
                .tracks
                .iter()
                .filter(is_last)
                .all(|it| it.campaigns.last().is_some_and(|it| it.end.is_none()))
        {
            answer += " It still had no leader when its recording ends.";
        }
        let causes = sentences(self.findings, &self.times, Named::default());
        answer += &causes;
        match self.step_down() {
            Some((place, why)) => {
                answer += &format!(" {}", sentence(&why));
                evidence.push(place);
            }
            None if causes.is_empty() => answer += " The cause is unknown.",
            None => {}
        }
        let soon = self.times.start.saturating_add(self.tracks[0].outage_time());
        let is_shut_down = |it: &Finding| it.urgency == Urgency::Routine && it.times.start < soon;
        let urgency = match self.after {
            None if self.findings.iter().any(is_shut_down) => Urgency::Routine,
            None => Urgency::High,
            Some(_)
                if self.before.is_none()
                    && !self.is_before_first_leader()
                    && self.tracks.iter().any(|it| it.part.is_first && it.began() == 0) =>
            {
                Urgency::Intended
            }
            Some(_) => Urgency::Usual,
        };
        let incident = Incident::new(IncidentKind::Outage, self.times.start, title, answer);
        Incident { urgency, evidence, ended: self.times.end, ..incident }
    }

    /// The first leader that stepped down, and why.
    fn step_down(&self) -> Option<(Place, String)> {
        let all = self.marks().filter_map(|(place, mark)| {
            if let Mark::SteppedDown(cause) = mark { Some((place, cause)) } else { None }
        });
        let ((at, step), cause) = all.min_by_key(|&((at, step), _)| self.tracks[at].time(step))?;
        Some(((at, step), reason_of_step_down(&self.tracks[at], step, cause)))
    }

    fn marks(&self) -> impl Iterator<Item = (Place, Mark)> {
        self.tracks.iter().enumerate().flat_map(move |(at, track)| {
            let marks = track
                .marks_until(self.times.end)
                .take_while(move |it| track.time(it.0) >= self.times.start);
            marks.map(move |(step, mark)| ((at, step), mark))
        })
    }

    const fn middle(&self) -> u64 {
        self.times.start.midpoint(self.times.end)
    }

    /// Whether a node is neither recorded nor known to be down in the middle of the gap.
    fn is_unknown(&self, node: NodeId) -> bool {
        let is_down = |it: &Finding| {
            it.is(Topic::Absence, node) && !it.is_start_unknown && it.times.contains(&self.middle())
        };
        !is_recorded(self.tracks, node, self.middle()) && !self.findings.iter().any(is_down)
    }

    fn is_quorum(&self, agrees: impl FnMut(NodeId) -> bool) -> bool {
        let at = self.before.or(self.after).map_or(0, |it| it.0);
        self.tracks[at]
            .membership_at(self.middle())
            .is_some_and(|it| it.size() == 0 || it.is_quorum(agrees))
    }
}
