//! The elections of a recording, and why their campaigns began.

use std::collections::BTreeMap;

use raft_core::recording::Cause;
use raft_core::{NodeId, RoleCause, Term};

use super::findings::{Evidence, Finding, Urgency};
use super::incident::{Incident, IncidentKind};
use super::silence::{Silence, explain_step_down, step_down};
use super::track::{Campaign, MILLISECOND, Mark, Place, Track};
use super::words::span;

/// A stop this soon after a transfer of the leadership is its reason.
const STOP_TIME: u64 = 10_000 * MILLISECOND;

/// All elections of the tracks.
pub(super) fn elections(tracks: &[Track], findings: &[Finding]) -> Vec<Incident> {
    let mut first_known: BTreeMap<Term, (u64, Place, NodeId)> = BTreeMap::new();
    for (at, track) in tracks.iter().enumerate() {
        for &(step, mark) in &track.marks {
            let (term, leader) = match mark {
                Mark::Elected(term) => (term, track.node),
                Mark::Follows { leader, term, is_change: true } => (term, leader),
                Mark::Follows { .. }
                | Mark::SteppedDown(_)
                | Mark::Transfers { .. }
                | Mark::Unreachable(_)
                | Mark::Woken
                | Mark::Silent(_)
                | Mark::TransferFailed(_)
                | Mark::ApplyFailed
                | Mark::Paused => continue,
            };
            let known = (track.time(step), (at, step), leader);
            first_known.entry(term).and_modify(|first| *first = known.min(*first)).or_insert(known);
        }
    }
    // A node may learn of a leader long after others, whose recordings begin with that leader.
    first_known.retain(|&term, known| {
        let knew_before = |it: &Track| it.first_led_term == Some(term) && it.began() < known.0;
        !tracks.iter().any(knew_before)
    });
    first_known.into_iter().map(|(term, known)| election(tracks, findings, term, known)).collect()
}

fn election(
    tracks: &[Track],
    findings: &[Finding],
    term: Term,
    (time, place, leader): (u64, Place, NodeId),
) -> Incident {
    let all = tracks
        .iter()
        .enumerate()
        .flat_map(|(at, track)| track.campaigns.iter().map(move |it| (at, it)));
    let began = |&(at, campaign): &(usize, &Campaign)| tracks[at].time(campaign.step);
    let campaigns: Vec<_> =
        all.filter(|it| it.1.end.is_some_and(|end| end.2 == term) && began(it) <= time).collect();
    // That of the winner, unless it knew no leader before.
    let telling = campaigns
        .iter()
        .min_by_key(|it| (it.1.former.is_none(), tracks[it.0].node != leader, began(it)));
    let mut evidence = Evidence { steps: vec![place], ..Evidence::default() };
    let (why, first) = match telling {
        None => {
            let remedy = format!(
                "add the files of node {leader}, or collect them with `record save --term {term}`"
            );
            (format!("The start of its campaign is not in the recording: {remedy}."), time)
        }
        Some(telling @ &(at, campaign)) => match outlasting_contact(tracks, at, campaign, time) {
            Some((voter, silence)) => {
                let (id, long) = (tracks[at].node, span(time - began(telling)));
                let why = silence.explain(findings, &mut evidence);
                let why = format!(
                    "Node {id} had campaigned for {long} without a quorum. Then, at node {voter}, {why}."
                );
                (why, silence.since().saturating_add(tracks[at].election_timeout).min(time))
            }
            None => {
                let earliest = began(telling).saturating_sub(2 * tracks[at].election_timeout);
                let first = campaigns.iter().map(began).filter(|&began| began >= earliest).min();
                (
                    explain_campaign(tracks, findings, at, campaign, &mut evidence),
                    first.unwrap_or(time),
                )
            }
        },
    };
    let title = format!("node {leader} became the leader of term {term}");
    let outage = telling.and_then(|it| outage(tracks, it.1, time)).unwrap_or_default();
    let answer = format!("Node {leader} became the leader of term {term}{outage}. {why}");
    let is_forced = evidence.steps.iter().any(|&(at, step)| tracks[at].gives_way(step).is_some());
    let is_intended =
        !is_forced && telling.is_some_and(|it| it.1.cause == RoleCause::TransferRequested);
    let incident = Incident::new(IncidentKind::Election(term), time, title, answer);
    let urgency = if term == Term(1) {
        Urgency::Routine
    } else if is_intended {
        Urgency::Intended
    } else {
        Urgency::Usual
    };
    Incident { urgency, named: evidence.named, ..incident.since(first, evidence.steps) }
}

/// The end of a sentence, if the former leader has stepped down long before an election.
fn outage(tracks: &[Track], campaign: &Campaign, elected: u64) -> Option<String> {
    let (former, _) = campaign.former?;
    let track = tracks.iter().find(|it| it.node == former && it.covers(elected))?;
    let length = elected.saturating_sub(track.time(step_down(track, elected)?.0));
    (length > 4 * track.election_timeout)
        .then(|| format!(", {} after node {former} had stepped down", span(length)))
}

/// A node that still heard from the former leader long after a campaign began, and its silence before the election. What has
/// begun that campaign has not caused the election then.
fn outlasting_contact<'a>(
    tracks: &'a [Track],
    at: usize,
    campaign: &Campaign,
    elected: u64,
) -> Option<(NodeId, Silence<'a>)> {
    let candidate = &tracks[at];
    let (former, _) = campaign.former.filter(|it| it.0 != candidate.node)?;
    let long_after = candidate.time(campaign.step).saturating_add(3 * candidate.election_timeout);
    let others = tracks
        .iter()
        .enumerate()
        .filter(|(_, it)| ![former, candidate.node].contains(&it.node) && it.covers(elected));
    let silences = others.map(|(at, it)| {
        (
            it.node,
            Silence::before(tracks, (at, it.steps_before(elected).saturating_sub(1)), former, true),
        )
    });
    silences
        .filter(|(_, it)| it.has_last_arrival() && it.since() > long_after)
        .min_by_key(|(_, it)| it.since())
}

/// Why a node has begun a campaign, as a sentence.
pub(super) fn explain_campaign(
    tracks: &[Track],
    findings: &[Finding],
    at: usize,
    campaign: &Campaign,
    evidence: &mut Evidence,
) -> String {
    let (track, place) = (&tracks[at], (at, campaign.step));
    let (id, time) = (track.node, track.time(campaign.step));
    evidence.steps.push(place);
    let why = match (campaign.cause, campaign.former) {
        (RoleCause::TransferRequested, Some((leader, _))) => {
            transfer(tracks, (leader, id), time, evidence)
        }
        (RoleCause::Requested, _) => "its host requested that".to_owned(),
        (_, Some((leader, _))) if leader != id => {
            Silence::before(tracks, place, leader, true).explain(findings, evidence)
        }
        (_, Some(_)) => step_down(track, time).map_or_else(
            || "it had stepped down".to_owned(),
            |(step, cause)| explain_step_down(tracks, findings, (at, step), cause, evidence),
        ),
        (_, None) if track.part.is_first => {
            format!(
                "it had heard of no leader in the {} since its start",
                span(time - track.began())
            )
        }
        (_, None) => "it had no leader since its recording begins".to_owned(),
    };
    format!("Node {id} campaigned because {why}.")
}

fn transfer(
    tracks: &[Track],
    (leader, to): (NodeId, NodeId),
    time: u64,
    evidence: &mut Evidence,
) -> String {
    let begun = tracks.iter().enumerate().filter(|(_, it)| it.node == leader && it.began() <= time);
    let reason = begun.max_by_key(|(_, it)| it.began()).and_then(|(at, track)| {
        let recent = track.marks_until(time).take_while(|it| time - track.time(it.0) < STOP_TIME);
        let (step, mark) = recent.into_iter().find(|it| matches!(it.1, Mark::Transfers { .. }))?;
        evidence.steps.push((at, step));
        if let Some(why) = track.gives_way(step) {
            return Some(format!(" by itself, because {why}"));
        }
        let is_preferred =
            track.membership_at(time).is_some_and(|it| it.priority(to) > it.priority(leader));
        if is_preferred && mark == (Mark::Transfers { is_requested: false }) {
            return Some(format!(" by itself, because the priority of node {to} is higher"));
        }
        let stops =
            track.stop() == Some(Cause::Shutdown) && track.end() < time.saturating_add(STOP_TIME);
        let reason = match (mark == Mark::Transfers { is_requested: true }, stops) {
            (true, true) => " before it was shut down",
            (true, false) => " on request",
            (false, _) => " by itself, because of their priorities or a change of the members",
        };
        Some(reason.to_owned())
    });
    format!("node {leader} transferred its leadership to it{}", reason.unwrap_or_default())
}
