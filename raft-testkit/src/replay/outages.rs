//! The periods in which the cluster served no requests.

use std::ops::Range;

use raft_core::{NodeId, Term};

use super::findings::{Finding, Named, Topic, Urgency, sentences};
use super::incident::{Incident, IncidentKind};
use super::silence::reason_of_step_down;
use super::track::{Mark, Place, Step, Track};
use super::words::{sentence, span};

/// A new cluster may take so many election timeouts to elect its first leader.
const FIRST_ELECTION_TIMEOUTS: u64 = 5;
/// So many gaps with only brief progress between them are one outage.
const SERIES_MIN: usize = 3;

/// All outages: the gaps between the [proofs](super::service) of service.
pub(super) fn outages(tracks: &[Track], findings: &[Finding]) -> Vec<Incident> {
    let mut proofs: Vec<(u64, Option<Place>)> = vec![(0, None)];
    for (at, track) in tracks.iter().enumerate() {
        // A leader that is recorded knows better than its followers.
        let counts = |&&(step, leader): &&(usize, NodeId)| {
            leader == track.node || !is_recorded(tracks, leader, track.time(step))
        };
        let low: Vec<_> = findings.iter().filter(|it| it.is(Topic::LowSpace, track.node)).collect();
        let mut commit = track.steps[0].commit;
        for &(step, leader) in track.proofs.iter().filter(counts) {
            let Step { time, commit: reached, .. } = track.steps[step];
            // A leader that refuses writes still hears from its quorum.
            let may_refuse = leader == track.node && low.iter().any(|it| it.times.contains(&time));
            if std::mem::replace(&mut commit, reached) < reached || !may_refuse {
                proofs.push((time, Some((at, step))));
            }
        }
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
    let gaps: Vec<_> = gaps.filter_map(|it| it.outage(time_min)).collect();
    let series = gaps.chunk_by(|one, next| next.times.start - one.times.end < time_min / 2);
    let series = series.flat_map(|it| it.chunks(if it.len() < SERIES_MIN { 1 } else { it.len() }));
    let incident = |gaps: &[Gap<'_>]| {
        let (first, last) = (&gaps[0], &gaps[gaps.len() - 1]);
        let whole = Gap { times: first.times.start..last.times.end, after: last.after, ..*first };
        whole.incident(gaps.iter().map(|it| it.times.clone()).collect())
    };
    series.map(incident).collect()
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
        if self.before.is_some() && self.is_quorum(|node| self.is_unknown(node)) {
            let end = self.end_of_evidence(time_min)?;
            if self.after.is_none() {
                self.times.end = self.times.end.min(end);
            }
        }
        if self.is_before_first_leader() {
            self.times.start = self.quorum_started()?;
            time_min = time_min.saturating_mul(FIRST_ELECTION_TIMEOUTS);
        } else if let Some(woken) = self.end_of_sleep() {
            self.times.start = woken;
        }
        (self.times.end.saturating_sub(self.times.start) >= time_min && !self.is_hole())
            .then_some(self)
    }

    /// The last end of the tracks that show the gap. A node that was already removed, refused or cut off while the cluster
    /// served does not show that the service has ended.
    fn end_of_evidence(&self, time_min: u64) -> Option<u64> {
        let recently = self.times.start.saturating_sub(time_min)..self.times.start + 1;
        let took_part = |track: &&Track| {
            (recently.start..self.times.end).contains(&track.began())
                || track.proofs.iter().any(|it| recently.contains(&track.time(it.0)))
        };
        let end = self.tracks.iter().filter(took_part).map(Track::end).max();
        end.filter(|end| end.saturating_sub(self.times.start) >= time_min)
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

    fn title(&self, gap_count: usize) -> String {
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
        let what = if gap_count == 1 { "no writes" } else { "writes only intermittently" };
        format!("{who} served {what} for {bound}{}", span(self.times.end - self.times.start))
    }

    fn incident(&self, gaps: Vec<Range<u64>>) -> Incident {
        let title = self.title(gaps.len());
        let (mut answer, mut evidence) = (sentence(&title), Vec::from_iter(self.before));
        if gaps.len() > 1 {
            let longest = span(gaps.iter().map(|it| it.end - it.start).max().unwrap_or(0));
            answer += &format!(" Service stopped {} times, for up to {longest}.", gaps.len());
        }
        if let Some(id) = self.leader_without_space() {
            answer += &format!(
                " Node {id} led while it was below its disk reserve. The server then refuses writes that need space; the refusals themselves are not recorded."
            );
        }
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
        Incident { urgency, evidence, gaps, ended: self.times.end, ..incident }
    }

    fn leader_without_space(&self) -> Option<NodeId> {
        let time = self.middle();
        let mut low = self
            .findings
            .iter()
            .filter(|it| it.topic == Topic::LowSpace && it.times.contains(&time));
        let leads = |track: &Track| track.covers(time) && track.leads_after(track.step_at(time));
        low.find(|it| leads(&self.tracks[it.evidence.0])).map(|it| it.node)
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
