//! Finds the incidents of a recording.

use raft_core::recording::Cause;

use super::elections::{elections, explain_campaign};
use super::findings::{self, Evidence, Finding, Topic, Urgency};
use super::incident::{Incident, IncidentKind};
use super::outages::outages;
use super::repeat::Ending;
use super::track::{Campaign, MILLISECOND, Mark, SlowWrite, Track};
use super::words::{nanos, seconds, sentence, span};

/// A write that takes this long is an incident.
const STALL_TIME: u64 = 1000 * MILLISECOND;

/// All incidents of the tracks, in no order.
pub(super) fn find(tracks: &[Track]) -> Vec<Incident> {
    let findings = findings::find(tracks);
    let mut incidents = elections(tracks, &findings);
    let elected: Vec<_> = incidents.iter().map(|it| (it.kind, nanos(it.time))).collect();
    for (at, track) in tracks.iter().enumerate() {
        let is_in_vain = |it: &&Campaign| match (it.former, it.end) {
            // A node that returns from a partition learns of an election that it had no part in.
            (Some((_, former)), Some((step, _, term))) => {
                let at_once =
                    |time: u64| track.time(step) <= time.saturating_add(2 * track.election_timeout);
                term == former
                    || !elected
                        .iter()
                        .any(|&(kind, time)| kind == IncidentKind::Election(term) && at_once(time))
            }
            (None, Some(_)) => false,
            (_, None) => true,
        };
        incidents.extend(
            track.campaigns.iter().filter(is_in_vain).map(|it| in_vain(tracks, &findings, at, it)),
        );
        incidents.extend(
            stalls(track, at).into_iter().chain(pauses(track, at)).chain(ending(track, at)),
        );
    }
    let others: Vec<_> =
        findings.iter().filter_map(|it| disturbance(tracks, it, &incidents)).collect();
    incidents.extend(others);
    let outages = outages(tracks, &findings);
    incidents.iter_mut().for_each(|it| add_context(tracks, it, &findings, &outages));
    incidents.extend(outages);
    incidents.extend((0..tracks.len()).filter_map(|at| change(tracks, at)));
    incidents
}

/// The incident of a finding, unless it is listed as a pause, a stall or a failure.
fn disturbance(tracks: &[Track], finding: &Finding, listed: &[Incident]) -> Option<Incident> {
    let is_same = |it: &Incident| {
        matches!(
            (it.kind, finding.topic),
            (IncidentKind::Pause, Topic::Pause)
                | (IncidentKind::Stall, Topic::Disk)
                | (IncidentKind::Failure, Topic::Absence)
        ) && finding.overlaps(&(it.began..it.ended))
            && it.evidence.iter().any(|place| place.0 == finding.evidence.0)
    };
    (!listed.iter().any(is_same)).then(|| {
        let (title, answer) = (finding.title.clone(), sentence(&finding.clause()));
        let mut incident =
            Incident::new(IncidentKind::Disturbance, finding.times.start, title, answer);
        incident.named.add_finding(finding);
        let ended = finding.times.end.min(tracks.iter().map(Track::end).max().unwrap_or(0));
        Incident { ended, evidence: vec![finding.evidence], urgency: finding.urgency, ..incident }
    })
}

/// Adds to an answer the outage that its incident is part of, and what else was wrong then.
fn add_context(
    tracks: &[Track],
    incident: &mut Incident,
    findings: &[Finding],
    outages: &[Incident],
) {
    let (time, timeout) = (nanos(incident.time), tracks[0].outage_time());
    let mut times = incident.began.saturating_sub(timeout)..time.saturating_add(timeout);
    if let IncidentKind::Election(_) = incident.kind {
        times.start =
            incident.evidence.iter().map(|it| tracks[it.0].time(it.1)).fold(times.start, u64::min);
    }
    let contains = |it: &&Incident| it.gaps.iter().any(|gap| (gap.start..=gap.end).contains(&time));
    if let Some(outage) = outages.iter().find(contains) {
        times.start = times.start.min(outage.began);
        incident.answer += &format!(" {}", sentence(&outage.title));
        if outage.urgency == Urgency::Routine && incident.kind == IncidentKind::Campaign {
            incident.urgency = Urgency::Routine;
        }
    }
    let others = findings::sentences(findings, &times, incident.named.clone());
    if !others.is_empty() {
        incident.answer += &format!(" Also at that time:{others}");
    }
}

fn in_vain(tracks: &[Track], findings: &[Finding], at: usize, campaign: &Campaign) -> Incident {
    let (track, mut evidence) = (&tracks[at], Evidence::default());
    let (id, began) = (track.node, track.time(campaign.step));
    let why = explain_campaign(tracks, findings, at, campaign, &mut evidence);
    let outcome = match campaign.end {
        Some((step, leader, _)) => {
            format!(
                "It was not elected, and followed node {leader} after {}.",
                span(track.time(step) - began)
            )
        }
        None => format!(
            "It still had no leader when its recording ends, {} later.",
            span(track.end() - began)
        ),
    };
    let title = format!("node {id} campaigned and was not elected");
    let incident = Incident::new(IncidentKind::Campaign, began, title, format!("{why} {outcome}"));
    let lasts = |it: &&Track| it.end() > began.saturating_add(3 * track.election_timeout);
    let campaigns = |it: &Track| it.campaigns.last().is_some_and(|last| last.end.is_none());
    let is_leaderless =
        campaign.end.is_none() && lasts(&track) && tracks.iter().filter(lasts).all(campaigns);
    let urgency = if is_leaderless { Urgency::High } else { Urgency::Usual };
    Incident { urgency, named: evidence.named, ..incident.since(began, evidence.steps) }
}

/// One incident for each series of stalls.
fn stalls(track: &Track, at: usize) -> Vec<Incident> {
    let began = |it: &SlowWrite| track.time(it.began);
    let ended = |it: &SlowWrite| it.ended.map_or_else(|| track.end(), |step| track.time(step));
    let mut writes = track.slow_writes.clone();
    writes.retain(|it| ended(it) - began(it) >= STALL_TIME);
    let incident = |series: &[SlowWrite]| {
        let (id, first, last) = (track.node, &series[0], &series[series.len() - 1]);
        let at_least = if last.ended.is_some() { "" } else { "at least " };
        let mut length = format!("{at_least}{}", span(ended(last) - began(first)));
        if series.len() > 1 {
            let longest = series.iter().map(|it| ended(it) - began(it)).max().unwrap_or(0);
            length = format!("up to {}, {} times in {length}", span(longest), series.len());
        }
        let title = format!("the disk of node {id} stalled for {length}");
        let progress = if series.len() == 1 { ", without progress" } else { "" };
        let answer = format!("Node {id}'s disk had been syncing for {length}{progress}.");
        Incident::new(IncidentKind::Stall, ended(last), title, answer)
            .naming(Topic::Disk, id)
            .since(began(first), vec![(at, first.began)])
    };
    let series = writes.chunk_by(|one, next| began(next).saturating_sub(ended(one)) < STALL_TIME);
    series.map(incident).collect()
}

fn pauses(track: &Track, at: usize) -> impl Iterator<Item = Incident> {
    track.marks.iter().filter(|it| it.1 == Mark::Paused).map(move |&(step, _)| {
        let (id, began, ended) = (track.node, track.time(step - 1), track.time(step));
        let length = span(ended - began);
        let title = format!("node {id} did not run for up to {length}");
        let answer = format!(
            "Node {id} did not run for up to {length}: its process or its machine was paused."
        );
        Incident::new(IncidentKind::Pause, ended, title, answer)
            .naming(Topic::Pause, id)
            .since(began, vec![(at, step - 1), (at, step)])
    })
}

/// Where this release acts differently from the one that wrote the recording.
pub(super) fn change(tracks: &[Track], at: usize) -> Option<Incident> {
    let track = &tracks[at];
    let ((release, how), id, end) = (track.change()?, track.node, track.end());
    let next = tracks.get(at + 1).filter(|_| track.rest.is_some());
    let then = next.map_or_else(
        || "No checkpoint follows, so the rest of that part is left out".to_owned(),
        |next| format!("The replay goes on from the next checkpoint, at {}", seconds(next.began())),
    );
    let title = format!("node {id} acts differently than in release {release}");
    let answer = format!(
        "At {}, node {id} acts differently in this release than in release {release}, which wrote its recording: {how}. {then}.",
        seconds(end)
    );
    let evidence = vec![(at, track.steps.len() - 1)];
    let incident =
        Incident::new(IncidentKind::OtherRelease, end, title, answer).since(end, evidence);
    Some(Incident { urgency: Urgency::Routine, ..incident })
}

fn ending(track: &Track, at: usize) -> Option<Incident> {
    let id = track.node;
    let is_last = track.part.reaches_label && track.rest.is_none();
    let failure = format!("because {}: its log has the error", track.failure());
    let (kind, what, details) = match (&track.ending, is_last.then_some(track.part.label.cause)) {
        (Ending::Differs(how) | Ending::Fails(how), _) if track.change().is_none() => {
            (IncidentKind::Difference, "differs from its recording", how.as_str())
        }
        (Ending::Differs(_), Some(Cause::Assertion | Cause::Failure)) => (
            IncidentKind::Failure,
            "failed",
            "in what this release cannot replay: its log has the error",
        ),
        (Ending::Assertion(message), _) => {
            (IncidentKind::Failure, "failed an assertion", message.as_str())
        }
        (Ending::Complete, Some(Cause::Assertion)) => (
            IncidentKind::Failure,
            "failed an assertion",
            "outside of the core: its log has the message",
        ),
        (Ending::Complete, Some(Cause::Failure)) => {
            (IncidentKind::Failure, "stopped", failure.as_str())
        }
        (Ending::Complete | Ending::Differs(_) | Ending::Fails(_), _) => return None,
    };
    let (title, answer) = (format!("node {id} {what}"), format!("Node {id} {what} {details}."));
    Some(
        Incident::new(kind, track.end(), title, answer)
            .naming(Topic::Absence, id)
            .since(track.end(), vec![(at, track.steps.len() - 1)]),
    )
}
