//! The periods in which the cluster served no requests.

use std::ops::Range;

use raft_core::{NodeId, Term};

use super::findings::{Finding, Topic, sentences};
use super::incident::{Incident, IncidentKind, Urgency};
use super::silence::reason_of_step_down;
use super::track::{Mark, Place, Track};
use super::words::{sentence, span};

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
    gaps.filter(Gap::is_outage).map(|it| it.incident()).collect()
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
    /// False for the time before a cluster's first leader, for a sleep, and for a hole in the recordings.
    fn is_outage(&self) -> bool {
        let is_new = self.before.is_none()
            && self.after.is_some()
            && self
                .tracks
                .iter()
                .filter(|it| it.began() < self.times.end)
                .all(|it| it.first_term == Term(0));
        let has_slept = self.marks().any(|it| it.1 == Mark::Woken) && self.step_down().is_none();
        let is_continued = |node| {
            self.tracks
                .iter()
                .any(|it| it.node == node && !it.part.is_first && it.began() > self.middle())
        };
        let is_hole = self.is_quorum(|node| self.is_unknown(node) && is_continued(node))
            || self.tracks.iter().all(|it| self.is_unknown(it.node));
        !is_new && !has_slept && !is_hole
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
        let causes = sentences(self.findings, &self.times, "");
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
        let is_down =
            |it: &Finding| it.is(Topic::Absence, node) && it.times.contains(&self.middle());
        !is_recorded(self.tracks, node, self.middle()) && !self.findings.iter().any(is_down)
    }

    fn is_quorum(&self, agrees: impl FnMut(NodeId) -> bool) -> bool {
        let at = self.before.or(self.after).map_or(0, |it| it.0);
        self.tracks[at]
            .membership_at(self.middle())
            .is_some_and(|it| it.size() == 0 || it.is_quorum(agrees))
    }
}
