//! Why nothing has arrived at one node from another for a time.

use std::ops::Range;

use raft_core::{NodeId, RoleCause};

use super::findings::{Evidence, Finding, Topic};
use super::track::{
    Fate, MILLISECOND, Mark, PROMPT_TIME, Passage, PassageKind, Place, Track, fate,
};
use super::words::{counted, span};

/// The messages that have waited for a paused node are handled in this time.
const CATCH_UP_TIME: u64 = 5 * MILLISECOND;
/// So many followers are named as the reason why a leader has stepped down.
const NAMED_FOLLOWERS_MAX: usize = 2;

/// The time in which a listener has waited for a speaker in vain.
pub(super) struct Silence<'a> {
    tracks: &'a [Track],
    listener: usize,
    speaker: NodeId,
    is_of_leader: bool,
    /// The last arrival; `None` if it was before the recording.
    last_step: Option<usize>,
    since: u64,
    until: u64,
}

impl<'a> Silence<'a> {
    /// The silence that a node has noticed in a step.
    pub(super) fn before(
        tracks: &'a [Track],
        (listener, step): Place,
        speaker: NodeId,
        is_of_leader: bool,
    ) -> Self {
        let track = &tracks[listener];
        let earlier = &track.received[..track.received.partition_point(|it| it.step < step)];
        let counts = |it: &&Passage| {
            it.peer == speaker && (!is_of_leader || it.kind == PassageKind::OfLeader)
        };
        let last_step = earlier.iter().rfind(counts).map(|it| it.step);
        let (since, until) = (track.time(last_step.unwrap_or(0)), track.time(step));
        Self { tracks, listener, speaker, is_of_leader, last_step, since, until }
    }

    pub(super) const fn since(&self) -> u64 {
        self.since
    }

    pub(super) const fn has_last_arrival(&self) -> bool {
        self.last_step.is_some()
    }

    /// How long it has lasted, and why. Adds the steps that show it.
    pub(super) fn explain(&self, findings: &[Finding], evidence: &mut Evidence) -> String {
        evidence.steps.extend(self.last_step.map(|step| (self.listener, step)));
        let at_least = if self.last_step.is_some() { "" } else { "at least " };
        let length = span(self.until - self.since);
        let is_early = self.is_of_leader
            && self.until - self.since < self.tracks[self.listener].election_timeout
            && self.disconnection().is_some();
        let early = if is_early {
            " and the connection was lost, which shortens the election timeout"
        } else {
            ""
        };
        format!(
            "nothing arrived from node {} for {at_least}{length}{early}; {}",
            self.speaker,
            self.cause(findings, evidence)
        )
    }

    /// The first of the findings that are `wanted` and overlap the silence.
    fn found(
        &self,
        findings: &[Finding],
        evidence: &mut Evidence,
        wanted: impl Fn(&Finding) -> bool,
    ) -> Option<String> {
        let finding =
            findings.iter().find(|it| wanted(it) && it.overlaps(&(self.since..self.until)))?;
        evidence.steps.push(finding.evidence);
        evidence.named.add_finding(finding);
        Some(finding.clause())
    }

    fn cause(&self, findings: &[Finding], evidence: &mut Evidence) -> String {
        let (id, listener) = (self.speaker, self.tracks[self.listener].node);
        let is_away = |it: &Finding| {
            it.times.end > self.since
                && (it.is(Topic::Absence, id) || it.is_between(Topic::Refusal, id, listener))
        };
        // A stop that is over does not explain why the silence goes on.
        let lasts =
            |it: &Finding| is_away(it) && it.times.end >= self.until && !it.is_start_unknown;
        if let Some(why) = self
            .found(findings, evidence, lasts)
            .or_else(|| self.found(findings, evidence, is_away))
        {
            return why;
        }
        let of_speaker = self.tracks.iter().enumerate().filter(|(_, it)| it.node == self.speaker);
        let begun =
            of_speaker.filter(|(_, it)| it.began() <= self.since).max_by_key(|(_, it)| it.began());
        let Some((at, speaker)) = begun else { return self.not_recorded(evidence) };
        if speaker.end() < self.until {
            return self.not_recorded(evidence);
        }
        let stepped_down = step_down(speaker, self.until).filter(|_| self.is_of_leader);
        let has_own_reason = |&(_, cause): &(usize, RoleCause)| {
            !matches!(cause, RoleCause::QuorumLost | RoleCause::HigherTerm)
        };
        let why_stepped_down = |(step, cause), evidence: &mut _| {
            explain_step_down(self.tracks, findings, (at, step), cause, evidence)
        };
        if let Some(found) = stepped_down.filter(has_own_reason) {
            return why_stepped_down(found, evidence);
        }
        let leads_until = stepped_down.map_or(self.until, |(step, _)| speaker.time(step));
        (self.pause(at, leads_until, evidence))
            .or_else(|| self.pause(self.listener, 0, evidence))
            .or_else(|| {
                self.found(findings, evidence, |it| it.is_between(Topic::PoorLink, id, listener))
            })
            .or_else(|| self.link(at, leads_until, evidence))
            // A follower only responds.
            .or_else(|| {
                let back = Self { listener: at, speaker: self.tracks[self.listener].node, ..*self };
                if self.is_of_leader {
                    None
                } else {
                    back.link(self.listener, self.until, evidence)
                }
            })
            .or_else(|| stepped_down.map(|found| why_stepped_down(found, evidence)))
            .unwrap_or_else(|| match speaker.slow_write_at(self.until) {
                Some((step, time)) => {
                    evidence.steps.push((at, step));
                    evidence.named.add(Topic::Disk, id);
                    format!("node {id}'s disk had been syncing for {}", span(time))
                }
                None => format!("node {id} sent it nothing"),
            })
    }

    /// A node has not run for half of the silence. A host reports that, unless its clock stood still too. But a leader has a
    /// step with each heartbeat, so its gaps before `leads_until` count as well.
    fn pause(&self, at: usize, leads_until: u64, evidence: &mut Evidence) -> Option<String> {
        let track = &self.tracks[at];
        let reported = track.marks.iter().filter(|it| it.1 == Mark::Paused).map(|it| it.0);
        let leading =
            if self.is_of_leader { self.since..leads_until.max(self.since) } else { 0..0 };
        let steps = track.steps_before(leading.start).max(1)..=track.steps_before(leading.end);
        let steps = steps.filter(|&step| !leading.is_empty() && step < track.steps.len());
        let overlap = |step: usize| {
            track.time(step).min(self.until).saturating_sub(track.time(step - 1).max(self.since))
        };
        let step = reported.chain(steps).max_by_key(|&step| overlap(step))?;
        (overlap(step) * 2 > self.until - self.since).then(|| {
            evidence.steps.extend([(at, step - 1), (at, step)]);
            evidence.named.add(Topic::Pause, track.node);
            // A clock that stood still catches up with each message that has waited.
            let soon = track.steps[step].local.saturating_add(CATCH_UP_TIME);
            let caught_up = track.steps.partition_point(|it| it.local <= soon) - 1;
            let length = span(track.time(caught_up) - track.time(step - 1));
            format!(
                "node {} did not run for {length}: its process or its machine was paused",
                track.node
            )
        })
    }

    /// The speaker has sent messages before `sent_before` that have not arrived in time.
    fn link(&self, at: usize, sent_before: u64, evidence: &mut Evidence) -> Option<String> {
        let (speaker, listener) = (&self.tracks[at], &self.tracks[self.listener]);
        // The last ones may be on their way.
        let times = self.since.saturating_sub(PROMPT_TIME)
            ..sent_before.min(self.until - (self.until - self.since) / 4);
        let missed = self.sent(speaker, listener.node, times).filter(|&(sent, fate)| match fate {
            Fate::Arrived(took) => speaker.time(sent.step) + took >= self.until,
            Fate::Lost | Fate::Unknown => speaker.time(sent.step) + MILLISECOND >= self.since,
        });
        let missed: Vec<_> = missed.collect();
        let &(first, first_fate) = missed.first()?;
        evidence.steps.push((at, first.step));
        let how = match first_fate {
            Fate::Arrived(took) => format!("arrived up to {} late", span(took)),
            Fate::Lost => "never arrived".to_owned(),
            Fate::Unknown => "did not arrive in time".to_owned(),
        };
        let (id, other) = (speaker.node, listener.node);
        let later = self.since + (self.until - self.since) / 4
            ..self.until + listener.election_timeout / 4 + 1;
        let back: Vec<_> = self.sent(listener, id, later).map(|(_, fate)| fate).collect();
        let verdict = if matches!(first_fate, Fate::Arrived(..PROMPT_TIME)) {
            // So short a delay is no failure of the link.
            String::new()
        } else if back.iter().any(|fate| matches!(fate, Fate::Arrived(..PROMPT_TIME))) {
            format!(
                ", while those of node {other} reached it: the link from node {id} to node {other} failed in that direction only"
            )
        } else if back.is_empty() {
            format!(": the link from node {id} to node {other} failed")
        } else {
            format!(
                ", and those of node {other} did not reach it either: the link between them failed"
            )
        };
        if !verdict.is_empty() {
            evidence.named.add(Topic::FailedLink(other), id);
        }
        let (count, others) =
            (counted(missed.len(), "message"), self.also_missed(speaker, sent_before, evidence));
        Some(format!("node {id} sent {count} that {how}{verdict}{others}"))
    }

    /// The end of a sentence that names the other nodes which no message of the speaker has reached in the middle of the silence.
    fn also_missed(&self, speaker: &'a Track, sent_before: u64, evidence: &mut Evidence) -> String {
        let quarter = (self.until - self.since) / 4;
        let times =
            self.since + quarter..sent_before.min(self.until - quarter).max(self.since + quarter);
        let is_missed = |&&node: &&NodeId| {
            let mut sent = self.sent(speaker, node, times.clone()).peekable();
            sent.peek().is_some()
                && sent.all(|(sent, fate)| match fate {
                    Fate::Arrived(took) => speaker.time(sent.step) + took >= self.until,
                    Fate::Lost => true,
                    Fate::Unknown => false,
                })
        };
        let others =
            speaker.members.iter().filter(|&&node| node != self.tracks[self.listener].node);
        let mut names = Vec::new();
        for &node in others.filter(is_missed) {
            evidence.named.add(Topic::FailedLink(node), speaker.node);
            names.push(format!("node {node}"));
        }
        if names.is_empty() {
            String::new()
        } else {
            format!(". Nor did node {} reach {}", speaker.node, names.join(" or "))
        }
    }

    fn sent(
        &self,
        from: &'a Track,
        to: NodeId,
        times: Range<u64>,
    ) -> impl Iterator<Item = (&'a Passage, Fate)> {
        let sent = from.sent[from.passed(&from.sent, times)].iter().filter(move |it| it.peer == to);
        sent.map(move |it| (it, fate(self.tracks, from, it)))
    }

    /// The first step of the silence in which the listener lost its connection to the speaker.
    fn disconnection(&self) -> Option<usize> {
        let listener = &self.tracks[self.listener];
        let marks =
            listener.marks_until(self.until).take_while(|it| listener.time(it.0) >= self.since);
        marks.filter(|it| it.1 == Mark::Unreachable(self.speaker)).map(|it| it.0).last()
    }

    /// What the listener alone shows.
    fn not_recorded(&self, evidence: &mut Evidence) -> String {
        let (id, listener) = (self.speaker, &self.tracks[self.listener]);
        let lost = self.disconnection();
        evidence.steps.extend(lost.map(|step| (self.listener, step)));
        evidence.named.add(Topic::Unknown, id);
        let closed = lost.map(|step| {
            format!(
                "the connection to node {id} was closed after {}",
                span(listener.time(step) - self.since)
            )
        });
        match closed {
            Some(closed) => format!(
                "{closed}, as when its process is killed or its link fails; the recording of node {id} is missing for that time, so the cause is unknown"
            ),
            None => format!(
                "the recording of node {id} is missing for that time, and its connection stayed open: its machine may have failed, been paused or been cut off"
            ),
        }
    }
}

/// The step in which a node has given up its last leadership before a time, unless it leads then.
pub(super) fn step_down(track: &Track, time: u64) -> Option<(usize, RoleCause)> {
    let mut marks =
        track.marks_until(time).take_while(|(_, mark)| !matches!(mark, Mark::Elected(_)));
    marks.find_map(
        |(step, mark)| if let Mark::SteppedDown(cause) = mark { Some((step, cause)) } else { None },
    )
}

/// Why a leader has stepped down in a step, and why its followers were silent.
pub(super) fn explain_step_down(
    tracks: &[Track],
    findings: &[Finding],
    place: Place,
    cause: RoleCause,
    evidence: &mut Evidence,
) -> String {
    let track = &tracks[place.0];
    let (id, mut why) = (track.node, reason_of_step_down(track, place.1, cause));
    evidence.steps.push(place);
    if cause == RoleCause::StorageStalled {
        evidence
            .steps
            .extend(track.slow_write_at(track.time(place.1)).map(|(step, _)| (place.0, step)));
        evidence.named.add(Topic::Disk, id);
    } else if cause == RoleCause::QuorumLost {
        let time = track.time(place.1);
        let recently = time.saturating_sub(3 * track.election_timeout)..=time;
        let is_recent =
            |it: &&Finding| it.is(Topic::Voters, id) && recently.contains(&it.times.start);
        if let Some(change) = findings.iter().rfind(is_recent) {
            why += &format!(", {} after {}", span(time - change.times.start), change.clause());
            evidence.steps.push(change.evidence);
            evidence.named.add_finding(change);
        }
        let membership = track.membership_at(time);
        let others = track
            .members
            .iter()
            .filter(|&&member| member != id && membership.is_none_or(|it| it.is_voter(member)));
        let silences = others.map(|&member| Silence::before(tracks, place, member, false));
        let mut silences: Vec<_> =
            silences.filter(|it| it.until - it.since > track.election_timeout / 2).collect();
        // The last ones have cost it the quorum.
        silences.sort_by_key(|it| std::cmp::Reverse(it.since));
        let named = silences.iter().take(NAMED_FOLLOWERS_MAX);
        why.extend(named.map(|it| format!(". At node {id}, {}", it.explain(findings, evidence))));
    }
    why
}

/// Why a leader has stepped down in a step, as far as it knew.
pub(super) fn reason_of_step_down(track: &Track, step: usize, cause: RoleCause) -> String {
    let id = track.node;
    if cause == RoleCause::StorageStalled {
        let write = track.slow_write_at(track.time(step));
        let time = write.map_or_else(|| "too long".to_owned(), |(_, time)| span(time));
        format!("node {id}'s disk had been syncing for {time}, so it stepped down")
    } else if cause == RoleCause::QuorumLost {
        format!("node {id} stepped down without contact to a quorum")
    } else if let Some(why) = track.gives_way(step) {
        format!("node {id} stepped down, because {why}")
    } else if cause == RoleCause::Removed {
        format!("node {id} stepped down, because it is no longer a voter")
    } else if cause == RoleCause::Requested {
        format!("node {id} stepped down on request")
    } else {
        format!("node {id} stepped down, because it learned of a later term")
    }
}
