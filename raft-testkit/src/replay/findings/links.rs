//! What was wrong between two nodes that both ran.

use std::collections::BTreeSet;
use std::ops::Range;

use raft_core::NodeId;
use raft_core::ports::ConnectionFailure;

use super::finding::{Finding, Topic};
use crate::replay::track::{Fate, MILLISECOND, PROMPT_TIME, Place, Track, fate};
use crate::replay::words::span;

const SECOND: u64 = 1000 * MILLISECOND;
/// A link that delivers nothing for so long has failed.
const FAILURE_TIME: u64 = 400 * MILLISECOND;
/// A message that takes so long counts against its link.
const LATE_TIME: u64 = 100 * MILLISECOND;
/// A transport may take so long to dial again.
const REDIAL_TIME: u64 = 5 * SECOND;

/// A message whose fate depended on its link.
#[derive(Clone, Copy)]
struct Sample {
    time: u64,
    place: Place,
    /// `None` if it was lost.
    took: Option<u64>,
}

/// Adds the refusals that nodes have noted. Each lasts from the last message of the peer to its next one.
pub(super) fn add_refusals(tracks: &[Track], findings: &mut Vec<Finding>) {
    for (at, track) in tracks.iter().enumerate() {
        for (time, peer, reason) in track.connection_failures(ConnectionFailure::Refused) {
            let (id, until) =
                (track.node, track.next_arrival(peer, time).unwrap_or_else(|| track.end()));
            // Two followers exchange no messages, but their refusals are noted with each dial.
            let repeats = track
                .connection_failures(ConnectionFailure::Refused)
                .filter(|it| it.1 == peer && it.0 < until);
            let last = repeats.last().map_or(time, |it| it.0).saturating_add(REDIAL_TIME);
            let asked = track.sent[track.passed(&track.sent, time..until)]
                .iter()
                .rfind(|it| it.peer == peer && it.other.is_none());
            let until = until.min(asked.map_or(last, |it| track.time(it.step).max(last)));
            let since =
                track.last_arrival(peer, time).unwrap_or(0).max(time.saturating_sub(SECOND));
            let is_known = |it: &Finding| {
                it.is_between(Topic::Refusal, id, peer) && it.overlaps(&(time..time))
            };
            if until.saturating_sub(since.max(track.began())) < FAILURE_TIME
                || findings.iter().any(is_known)
            {
                continue;
            }
            let (step, title) = (
                track.step_at(time),
                format!("the connection of node {id} to node {peer} was refused"),
            );
            let finding = Finding::new(Topic::Refusal(peer), id, since..until, (at, step), title)
                .with(format!(" ({reason})"));
            findings.push(if are_members(tracks, [id, peer], time) {
                finding
            } else {
                finding.intended()
            });
        }
    }
}

/// The links that have failed or were poor.
pub(super) fn find(tracks: &[Track], known: &[Finding]) -> Vec<Finding> {
    let (nodes, mut found) = (tracks.iter().map(|it| it.node).collect::<BTreeSet<_>>(), Vec::new());
    for (&one, &other) in
        nodes.iter().flat_map(|one| nodes.range(one..).skip(1).map(move |other| (one, other)))
    {
        let (forth, back) =
            (samples(tracks, known, one, other), samples(tracks, known, other, one));
        let mut failed = failures((one, other), &forth, &back);
        for finding in failures((other, one), &back, &forth) {
            match failed.iter_mut().find(|it| it.overlaps(&finding.times)) {
                // A connection that fails in one direction soon fails in both.
                Some(it) if finding.times.start < it.times.start => *it = finding,
                Some(_) => {}
                None => failed.push(finding),
            }
        }
        let mut rest = [forth, back].concat();
        rest.retain(|sample| !failed.iter().any(|it| it.overlaps(&(sample.time..sample.time))));
        rest.sort_by_key(|it| it.time);
        let poor = poor_times((one, other), &rest);
        let is_by_chance = |it: &Finding| {
            it.times.end - it.times.start < 2 * SECOND
                && poor.iter().any(|poor| poor.overlaps(&it.times))
        };
        failed.retain(|it| !is_by_chance(it));
        found.extend(failed.into_iter().chain(poor));
    }
    found
}

/// The messages in one direction, without those that were missed for a known reason.
fn samples(tracks: &[Track], known: &[Finding], from: NodeId, to: NodeId) -> Vec<Sample> {
    let excuses = known.iter().filter(|it| {
        matches!(it.topic, Topic::Absence | Topic::Pause) && [from, to].contains(&it.node)
            || it.is_between(Topic::Refusal, from, to)
    });
    let starts = tracks.iter().filter(|it| it.part.is_first && [from, to].contains(&it.node));
    let excuses: Vec<_> =
        excuses.map(|it| it.times.clone()).chain(starts.map(|it| it.began()..it.began())).collect();
    let (mut samples, mut last_prompt) = (Vec::new(), 0);
    for (at, track) in tracks.iter().enumerate().filter(|(_, it)| it.node == from) {
        for sent in track.sent.iter().filter(|it| it.peer == to) {
            let took = match fate(tracks, track, sent) {
                Fate::Arrived(took) => Some(took),
                Fate::Lost => None,
                Fate::Unknown => continue,
            };
            let time = track.time(sent.step);
            let applies = |it: &Range<u64>| {
                let redial = if last_prompt <= it.end { REDIAL_TIME } else { 0 };
                (it.start.saturating_sub(PROMPT_TIME)..it.end.saturating_add(redial))
                    .contains(&time)
            };
            if took.is_some_and(|took| took < LATE_TIME) {
                last_prompt = time;
            } else if excuses.iter().any(applies) || !are_members(tracks, [from, to], time) {
                continue;
            }
            samples.push(Sample { time, place: (at, sent.step), took });
        }
    }
    samples.sort_by_key(|it| it.time);
    samples
}

/// Whether no recorded node has a membership without one of these nodes.
fn are_members(tracks: &[Track], nodes: [NodeId; 2], time: u64) -> bool {
    let mut memberships =
        tracks.iter().filter(|it| it.covers(time)).filter_map(|it| it.membership_at(time));
    memberships.all(|it| it.size() == 0 || nodes.iter().all(|&node| it.contains(node)))
}

/// The times in which nothing arrived in one direction.
fn failures((from, to): (NodeId, NodeId), forth: &[Sample], back: &[Sample]) -> Vec<Finding> {
    let is_missed = |it: &Sample| it.took.is_none_or(|took| took >= PROMPT_TIME);
    let rows = forth.chunk_by(|one, next| {
        is_missed(one) && is_missed(next) && next.time - one.time < REDIAL_TIME
    });
    let failure = |row: &[Sample]| {
        let (since, until) = (row[0].time, row.last()?.time);
        let arrivals = row.iter().filter_map(|it| Some(it.time.saturating_add(it.took?)));
        let length = until - since;
        if row.len() < 3
            || length < FAILURE_TIME
            || arrivals.min().is_some_and(|it| it < since + length / 2)
        {
            return None;
        }
        let later = &back[back.partition_point(|it| it.time < since + LATE_TIME)
            ..back.partition_point(|it| it.time < until - LATE_TIME)];
        let title = match later.first().map(is_missed) {
            Some(true) => format!("the link between node {from} and node {to} failed"),
            Some(false) if 2 * later.iter().filter(|it| is_missed(it)).count() < later.len() => {
                format!("the link from node {from} to node {to} failed in that direction only")
            }
            Some(false) | None => format!("the link from node {from} to node {to} failed"),
        };
        let times = since..until.saturating_add(PROMPT_TIME);
        let at_least = if until == forth.last()?.time { "at least " } else { "" };
        let longest = row.iter().try_fold(0, |longest, it| Some(it.took?.max(longest)));
        let delay = longest.map(|it| format!(": those messages arrived up to {} late", span(it)));
        let details = format!(", for {at_least}{}{}", span(length), delay.unwrap_or_default());
        Some(Finding::new(Topic::FailedLink(to), from, times, row[0].place, title).with(details))
    };
    rows.filter_map(failure).collect()
}

/// The times in which second after second many messages were lost or late. A transport that repeats lost packets turns loss
/// into delay, and the clocks do not tell which direction is slow.
fn poor_times((one, other): (NodeId, NodeId), samples: &[Sample]) -> Vec<Finding> {
    let lost = |all: &[Sample]| all.iter().filter(|it| it.took.is_none()).count();
    let late = |all: &[Sample]| all.iter().filter(|it| it.took >= Some(LATE_TIME)).count();
    let seconds = samples.chunk_by(|one, next| one.time / SECOND == next.time / SECOND);
    let poor: Vec<_> =
        seconds.filter(|it| 10 * lost(it) + 5 * late(it) >= it.len().max(10)).collect();
    let rows = poor.chunk_by(|one, next| next[0].time - one[0].time < 3 * SECOND);
    let finding = |row: &[&[Sample]]| {
        let all = row.concat();
        let times =
            all[0].time.saturating_sub(SECOND)..all[all.len() - 1].time.saturating_add(SECOND);
        let longest = all.iter().filter_map(|it| it.took).max().filter(|&it| it >= LATE_TIME);
        let delays =
            longest.map(|it| format!(", and {} arrived up to {} late", late(&all), span(it)));
        let details = format!(
            ": of {} messages {} were lost{}",
            all.len(),
            lost(&all),
            delays.unwrap_or_default()
        );
        let title =
            format!("the link between node {one} and node {other} was slow or lost packets");
        Finding::new(Topic::PoorLink(other), one, times, all[0].place, title).with(details)
    };
    rows.filter(|row| row.len() >= 3).map(finding).collect()
}
