//! The replay of all recordings of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use raft_core::{NodeId, ReadableBytes, Timestamp, recording};

use super::error::ReplayError;
use super::files::Files;
use super::incident::{Incident, IncidentKind};
use super::selection::{Selection, Window};
use super::track::Track;
use super::words::{counted, nanos, seconds};
use super::{folding, incidents, join, rows};
use crate::check::Checker;
use crate::recorder::Recorder;
use crate::trace::record::{RECORDING_SCENARIO, Trace};

/// The last second of the year 9999.
const UNIX_SECONDS_MAX: u64 = 253_402_300_799;
/// So many parts of a node are listed in the summary.
const LISTED_PARTS_MAX: usize = 4;

/// The recordings of a cluster, replayed and joined.
#[derive(Debug)]
pub struct Replay {
    pub(super) tracks: Vec<Track>,
    incidents: Vec<Incident>,
    other_releases: BTreeMap<NodeId, String>,
    lost_bytes: u64,
    /// What is wrong with single files.
    flaws: Vec<String>,
}

impl Replay {
    /// Replays the recordings in these files. A directory stands for its files `*.recording`.
    ///
    /// # Errors
    /// When a file cannot be read, or the files have nothing that this release can replay.
    pub fn open(paths: &[impl AsRef<Path>]) -> Result<Self, ReplayError> {
        let files = Files::read(paths)?;
        let names: Vec<_> = paths.iter().map(|path| path.as_ref().display().to_string()).collect();
        let replay = Self::named(files.bytes.clone(), names.join(", "))?;
        Ok(Self { flaws: files.flaws(replay.lost_bytes > 0), ..replay })
    }

    /// Replays the recordings in these bytes, which may be those of several files.
    ///
    /// # Errors
    /// When they have nothing that this release can replay.
    pub fn of(bytes: impl Into<Bytes>) -> Result<Self, ReplayError> {
        Self::named(bytes.into(), "the recording".to_owned())
    }

    fn named(bytes: Bytes, name: String) -> Result<Self, ReplayError> {
        let contents =
            recording::read(bytes).map_err(|source| ReplayError::Read { name, source })?;
        let groups: BTreeSet<_> =
            contents.parts.iter().map(|it| (it.identity.cluster, it.identity.group)).collect();
        if groups.len() > 1 {
            return Err(ReplayError::SeveralClusters(groups.into_iter().map(|it| it.0).collect()));
        }
        let mut checker = Checker::without_history();
        let (mut parts, mut tracks) = (contents.parts.into_iter(), Vec::<Track>::new());
        while let Some(part) = tracks.last().and_then(|it| it.rest.clone()).or_else(|| parts.next())
        {
            let at = tracks.len() as u64;
            tracks.push(Track::of(part, &mut checker, |step| at << 32 | step as u64));
        }
        join::join(&mut tracks);
        let mut incidents = incidents::find(&tracks);
        incidents.extend(checker.violation().map(|violation| {
            let place = |record: u64| ((record >> 32) as usize, (record & 0xFFFF_FFFF) as usize);
            let (earlier, later) = (place(violation.earlier.record), place(violation.later.record));
            let time = tracks[later.0].time(later.1).max(tracks[earlier.0].time(earlier.1));
            let title = format!("the rule \"{}\" is violated", violation.rule.name());
            let incident = Incident::new(
                IncidentKind::Violation,
                time,
                title,
                format!("A rule of Raft is broken: {violation}."),
            );
            Incident { evidence: vec![earlier, later], ..incident }
        }));
        incidents.sort_by_key(|incident| (incident.time, incident.kind));
        Ok(Self {
            tracks,
            incidents,
            other_releases: contents.other_releases,
            lost_bytes: contents.lost_bytes,
            flaws: Vec::new(),
        })
    }

    /// All incidents, in the order of their times.
    #[must_use]
    pub fn incidents(&self) -> &[Incident] {
        &self.incidents
    }

    /// The last one of the most serious kind. A cluster's first election and transfers of the leadership count only if nothing
    /// else has happened, and a cluster without service at the end is more serious than any election. Other outages rank
    /// with elections.
    #[must_use]
    pub fn main_incident(&self) -> Option<&Incident> {
        self.incidents.iter().max_by_key(|it| it.rank())
    }

    /// The first difference from a recording of this release or violation of a rule, if there is one.
    #[must_use]
    pub fn defect(&self) -> Option<&Incident> {
        self.incidents.iter().find(|incident| incident.kind >= IncidentKind::Violation)
    }

    /// The election of a term.
    ///
    /// # Errors
    /// When the recording does not have it.
    pub fn election(&self, term: u64) -> Result<&Incident, ReplayError> {
        let term_of = |it: &Incident| {
            if let IncidentKind::Election(term) = it.kind { Some(term.get()) } else { None }
        };
        let missing = || ReplayError::NoElection {
            term,
            terms: self.incidents.iter().filter_map(term_of).collect(),
        };
        self.incidents.iter().find(|it| term_of(it) == Some(term)).ok_or_else(missing)
    }

    /// The most serious incident within a second of a time since the start, or else one that stands for that time.
    ///
    /// # Errors
    /// When the recording ends before.
    pub fn moment(&self, time: Duration) -> Result<Incident, ReplayError> {
        let (at, second) = (self.within(time)?, Duration::from_secs(1));
        let distance = |it: &Incident| {
            Duration::from_nanos(it.began.saturating_sub(at).max(at.saturating_sub(it.ended)))
        };
        // The start and the end of these are known.
        let is_period =
            |it: &Incident| matches!(it.kind, IncidentKind::Outage | IncidentKind::Disturbance);
        let margin = |it| if is_period(it) { second / 4 } else { second };
        let near = self.incidents.iter().filter(|&it| distance(it) <= margin(it));
        let found =
            near.max_by_key(|it| (it.time.abs_diff(time) < Duration::from_millis(1), it.kind));
        Ok(found.cloned().unwrap_or_else(|| {
            let answer =
                "No election, stall, pause or failure is recorded at that time.".to_owned();
            Incident::new(IncidentKind::Moment, at, "nothing unusual".to_owned(), answer)
        }))
    }

    /// The time from the first step of any node to the last.
    #[must_use]
    pub fn length(&self) -> Duration {
        Duration::from_nanos(self.tracks.iter().map(Track::end).max().unwrap_or(0))
    }

    /// The calls that were repeated with the recorded effects.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.tracks.iter().map(|track| track.steps.len() as u64 - 1).sum()
    }

    /// What the wall clock of one of the nodes showed at the start, if any has noted it.
    #[must_use]
    pub fn wall_clock_at_start(&self) -> Option<SystemTime> {
        let start = |it: &Track| {
            it.part.label.unix_time?.checked_sub(Duration::from_nanos(it.time_of_label()))
        };
        let start = self
            .tracks
            .iter()
            .filter(|it| it.part.reaches_label)
            .chain(&self.tracks)
            .find_map(start)?;
        (start.saturating_add(self.length()).as_secs() < UNIX_SECONDS_MAX)
            .then(|| UNIX_EPOCH + start)
    }

    /// A time since the start as text, with the wall clock if that is known.
    #[must_use]
    pub fn time_text(&self, time: Duration) -> String {
        let wall = self.wall_clock_at_start().map(|start| start + time.min(self.length()));
        let wall = wall.map(|wall| format!(" ({})", humantime::format_rfc3339_millis(wall)));
        seconds(nanos(time)) + &wall.unwrap_or_default()
    }

    /// What the recording has of each node, what it lacks, and the result of the replay, one line each.
    #[must_use]
    pub fn summary(&self) -> String {
        let mut text = String::new();
        for node in self.nodes() {
            let mut parts: Vec<_> = self.tracks.iter().filter(|it| it.node == node).collect();
            parts.sort_by_key(|it| it.began());
            let unlisted = parts.len().saturating_sub(LISTED_PARTS_MAX);
            let times = parts[unlisted..]
                .iter()
                .map(|it| format!("{} to {}", seconds(it.began()), seconds(it.end())));
            let earlier = (unlisted > 0).then(|| counted(unlisted, "earlier part"));
            let times: Vec<_> = earlier.into_iter().chain(times).collect();
            let _ = match self.other_releases.get(&node) {
                _ if !parts.is_empty() => writeln!(
                    text,
                    "node {node}: recorded from {}",
                    times.join(", then after a gap ")
                ),
                Some(release) => writeln!(
                    text,
                    "node {node}: missing; release {release} wrote its recording, and reads it"
                ),
                None => writeln!(text, "node {node}: missing from the recording"),
            };
            text += &self.releases_of(node);
        }
        for flaw in &self.flaws {
            let _ = writeln!(text, "{flaw}");
        }
        if self.lost_bytes > 0 && self.flaws.is_empty() {
            let _ = writeln!(
                text,
                "{} of the file are damaged or cut, and left out",
                ReadableBytes(self.lost_bytes)
            );
        }
        let count = |kind| self.incidents.iter().filter(|it| it.kind == kind).count();
        let (differences, violations) =
            (count(IncidentKind::Difference), count(IncidentKind::Violation));
        let (differences, violations) =
            (counted(differences, "difference"), counted(violations, "violated rule"));
        let _ = writeln!(text, "{} steps replayed: {differences}, {violations}", self.steps());
        text
    }

    /// The steps around an incident of this replay. Its description is the answer.
    #[must_use]
    pub fn trace(&self, incident: &Incident, window: Window) -> Trace {
        let selection = Selection::around(&self.tracks, incident, window);
        let mut recorder = Recorder::new(self.nodes().into_iter().collect());
        let header = &mut recorder.header;
        header.scenario = RECORDING_SCENARIO.to_owned();
        header.title = format!("At {}: {}", self.time_text(incident.time), incident.title);
        header.description =
            format!("{}\n\n{}", incident.answer, self.summary().trim_end().replace('\n', ". "));
        let rows = rows::of(&self.tracks, &selection, &header.nodes);
        folding::record(&self.tracks, &selection, rows, &mut recorder);
        recorder.trace()
    }

    /// A line for each other release that has recorded a node.
    fn releases_of(&self, node: NodeId) -> String {
        let tracks = self.tracks.iter().filter(|it| it.node == node);
        let releases: BTreeSet<_> =
            tracks.clone().filter_map(|it| it.part.other_release.as_deref()).collect();
        let line = |release: &str| {
            let is_changed = |it: &&Track| it.change().is_some_and(|change| change.0 == release);
            let mut changed = tracks.clone().filter(is_changed).peekable();
            let result = match changed.peek().map(|it| seconds(it.end())) {
                None => "this release makes the same steps".to_owned(),
                Some(first) => format!(
                    "this release acts differently in {}, first at {first}, and skips to the next checkpoint",
                    counted(changed.count(), "place")
                ),
            };
            format!("node {node}: recorded by release {release}; {result}\n")
        };
        let unread = self.other_releases.get(&node).filter(|_| tracks.clone().next().is_some());
        let unread = unread.map(|it| {
            format!(
                "node {node}: what release {it} has recorded is left out; that release reads it\n"
            )
        });
        releases.into_iter().map(line).chain(unread).collect()
    }

    /// For each node, the last place up to a time at which this release acts differently from the one that recorded it.
    pub(crate) fn changes_until(&self, time: Timestamp) -> BTreeMap<NodeId, String> {
        let earlier = self.tracks.iter().enumerate().filter(|(_, it)| it.end() <= time.0);
        earlier
            .filter_map(|(at, it)| Some((it.node, incidents::change(&self.tracks, at)?.answer)))
            .collect()
    }

    /// All that are recorded, or that those know as members.
    pub(super) fn nodes(&self) -> BTreeSet<NodeId> {
        let known = self.tracks.iter().flat_map(|track| track.members.iter().chain([&track.node]));
        known.chain(self.other_releases.keys()).copied().collect()
    }

    pub(super) fn within(&self, time: Duration) -> Result<u64, ReplayError> {
        let covers =
            || format!("{} to {}", self.time_text(Duration::ZERO), self.time_text(self.length()));
        (time <= self.length())
            .then(|| nanos(time))
            .ok_or_else(|| ReplayError::OutOfRange { covers: covers() })
    }
}
