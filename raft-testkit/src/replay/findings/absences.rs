//! The times in which a node had no process, and why.

use raft_core::ports::ConnectionFailure;
use raft_core::recording::{Cause, Note};
use raft_core::{NodeId, Term};

use super::finding::{Finding, Topic, Urgency};
use crate::replay::track::{MILLISECOND, Mark, NOTE_DELAY, Passage, PassageKind, Track};
use crate::replay::words::span;

/// The last messages of a process arrive within this time after its end.
const FLIGHT_TIME: u64 = 250 * MILLISECOND;
/// The nodes of a cluster that is shut down as a whole stop within this time.
const SHUTDOWN_TIME: u64 = 10_000 * MILLISECOND;

/// One finding for each absence, from the best evidence.
pub(super) fn find(tracks: &[Track]) -> Vec<Finding> {
    let all = 0..tracks.len();
    let mut found: Vec<_> = all.clone().filter_map(|at| stop(tracks, at)).collect();
    let closes = |failure| all.clone().flat_map(move |at| closes(tracks, at, failure));
    let restarts = all.clone().filter_map(|at| restart(tracks, at));
    for finding in closes(ConnectionFailure::Stopped)
        .chain(closes(ConnectionFailure::PortClosed))
        .chain(restarts)
    {
        if !found.iter().any(|it| it.node == finding.node && it.overlaps(&finding.times)) {
            found.push(finding);
        }
    }
    // The end of a whole cluster that is shut down is not what the recording is read for.
    let late = tracks.iter().map(Track::end).max().unwrap_or(0).saturating_sub(SHUTDOWN_TIME);
    let is_final = |it: &Finding| {
        it.times.start >= late && it.times.end == u64::MAX && it.urgency == Urgency::Intended
    };
    let since = found.iter().filter(|it| is_final(it)).map(|it| it.times.start).min().unwrap_or(0);
    if tracks.iter().all(|it| it.end() < since || it.stop() == Some(Cause::Shutdown)) {
        found.iter_mut().filter(|it| is_final(it)).for_each(|it| it.urgency = Urgency::Routine);
    }
    found.extend(all.filter_map(|at| lost_data(tracks, at)));
    found
}

/// The followers that did not respond to a leader while nothing is known of them.
pub(super) fn unexplained(tracks: &[Track], known: &[Finding]) -> Vec<Finding> {
    let mut found = Vec::new();
    for (at, track) in tracks.iter().enumerate() {
        for &(step, mark) in &track.marks {
            let (Mark::Silent(node), time) = (mark, track.time(step)) else { continue };
            let until = track.next_arrival(node, time).unwrap_or_else(|| track.end());
            let times = time.saturating_sub(track.election_timeout)..until;
            let explains = |it: &Finding| {
                (it.is(Topic::Absence, node) || it.is_between(Topic::Refusal, node, track.node))
                    && it.overlaps(&times)
            };
            if known.iter().any(explains)
                || tracks.iter().any(|it| it.node == node && it.covers(time))
            {
                continue;
            }
            let report = track.connection_report(node, &times).unwrap_or_default();
            let details = format!(
                " for {}{report}; its recording is missing for that time, so the cause is unknown",
                span(until.saturating_sub(times.start))
            );
            let title = format!("node {node} did not respond to node {}", track.node);
            // A member that was just added, or starts later than the others, is expected to be silent.
            let has_run = track.last_arrival(node, time).is_some() || !track.part.is_first;
            let finding =
                Finding::new(Topic::Unknown, node, times, (at, step), title).with(details);
            found.push(if has_run { finding } else { finding.intended() });
        }
    }
    found
}

/// The process has recorded its own stop.
fn stop(tracks: &[Track], at: usize) -> Option<Finding> {
    let track = &tracks[at];
    let (id, cause) = (track.node, track.stop()?);
    let (times, place) =
        (track.end()..next_sign(tracks, id, track.end()), (at, track.steps.len() - 1));
    let finding = |title| Finding::new(Topic::Absence, id, times, place, title);
    Some(if cause == Cause::Shutdown {
        finding(format!("node {id} was shut down")).intended()
    } else {
        let why = if cause == Cause::Assertion { "an assertion failed" } else { track.failure() };
        finding(format!("node {id} stopped")).with(format!(", because {why}"))
    })
}

/// The transport of a peer has seen the process end.
fn closes(tracks: &[Track], at: usize, wanted: ConnectionFailure) -> impl Iterator<Item = Finding> {
    tracks[at].connection_failures(wanted).filter_map(move |(time, id, _)| {
        let since = time.saturating_sub(NOTE_DELAY);
        // A firewall can report a closed port too.
        let runs_on = |it: &Track| {
            it.node == id && it.covers(since) && it.covers(time.saturating_add(FLIGHT_TIME))
        };
        let until = next_sign(tracks, id, since);
        if tracks.iter().any(runs_on) || time <= tracks[at].began() && until != u64::MAX {
            return None;
        }
        let finding = |title| {
            Finding::new(Topic::Absence, id, since..until, (at, tracks[at].step_at(time)), title)
        };
        Some(if wanted == ConnectionFailure::Stopped {
            let details = ": it closed its connections, and only its own recording says why";
            finding(format!("node {id} stopped")).with(details.to_owned())
        } else {
            let details =
                ": its port was closed without notice, so its process was killed or crashed";
            finding(format!("node {id} ended abruptly")).with(details.to_owned())
        })
    })
}

/// A process starts, and it is not the first one of its node.
fn restart(tracks: &[Track], at: usize) -> Option<Finding> {
    let track = Some(&tracks[at]).filter(|it| it.part.is_first)?;
    let (id, began, sign) = (track.node, track.began(), last_sign(tracks, track));
    let details = match sign {
        Some(since) => format!(
            " after up to {}, without a recording of its stop: whether it crashed or was shut down is unknown",
            span(began - since)
        ),
        None if track.first_term > Term(0) => "; why it had stopped is unknown".to_owned(),
        None => return None,
    };
    let title = format!("node {id} started again");
    let finding = Finding::new(Topic::Absence, id, sign.unwrap_or(began)..began, (at, 0), title)
        .with(details)
        .with_unknown_start();
    Some(if sign.is_some() { finding } else { finding.intended() })
}

fn lost_data(tracks: &[Track], at: usize) -> Option<Finding> {
    let track = Some(&tracks[at]).filter(|it| it.first_term == Term(0))?;
    let since = last_sign(tracks, track).unwrap_or_else(|| track.began());
    let memberships =
        tracks.iter().filter(|it| it.covers(since)).filter_map(|it| it.membership_at(since));
    let mut admitted = memberships.filter_map(|it| it.incarnation(track.node));
    let is_other = admitted.any(|it| it != track.part.identity.incarnation);
    (is_other || track.notes().any(|it| *it.1 == Note::LostData)).then(|| {
        let rejoined = track.steps.iter().find(|it| it.commit > track.steps[0].commit);
        let times = since..rejoined.map_or_else(|| track.end(), |it| it.time);
        Finding::new(
            Topic::Absence,
            track.node,
            times,
            (at, 0),
            format!("node {} lost its data", track.node),
        )
        .with_unknown_start()
    })
}

/// The last time before a track at which an earlier process of its node is known to have run.
fn last_sign(tracks: &[Track], track: &Track) -> Option<u64> {
    let (id, began) = (track.node, track.began());
    let signs = tracks.iter().filter(|it| it.began() < began).filter_map(|it| {
        let mut earlier = it.received[it.passed(&it.received, 0..began)].iter();
        let arrival = || Some(it.time(earlier.rfind(|it| is_unrecorded(it, id))?.step));
        (it.node == id).then(|| it.end().min(began)).or_else(arrival)
    });
    signs.max()
}

/// The first time after the end of a process at which its node is known to run again.
fn next_sign(tracks: &[Track], id: NodeId, ended: u64) -> u64 {
    let signs = tracks.iter().filter_map(|it| {
        if it.node == id {
            return Some(it.began()).filter(|&began| began > ended);
        }
        let later = it.passed(&it.received, ended.saturating_add(FLIGHT_TIME)..u64::MAX);
        Some(it.time(it.received[later].iter().find(|it| is_unrecorded(it, id))?.step))
    });
    signs.min().unwrap_or(u64::MAX)
}

/// Whether a message is from a part of a node's life that has no track. The host itself sends some of the other kinds.
fn is_unrecorded(arrival: &Passage, sender: NodeId) -> bool {
    arrival.peer == sender && arrival.other.is_none() && arrival.kind != PassageKind::Other
}
