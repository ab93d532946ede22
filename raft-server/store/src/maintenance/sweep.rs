//! Frees the versions that a compaction of the store has released, one range of keys after another.
//!
//! RocksDB rewrites table files for that. So a range is left alone until its [samples](crate::format::sample) show
//! that enough of it is released, and the work is proportional to what is freed. A *full* sweep, which others request,
//! leaves no range alone.
//!
//! A sweep goes up to the compact revision, or to the oldest one that a reader holds. Another one follows when that rises.
//!
//! RocksDB reports neither that a compaction failed, as without free space, nor that it kept versions. So a range is
//! read before, which finds whether anything is to be freed, and after. What is left is tried again later.

use std::collections::VecDeque;
use std::time::Duration;

use raft_server_protocol::commands::{Revision, Rules};
use rocksdb::Range;

use super::part::{Part, parts};
use super::samples;
use crate::error::ReadError;
use crate::read::reader;
use crate::storage::database::{Database, Family};
use crate::storage::sweep_order::Rank;
use crate::storage::versions::Written;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::state_machine::sweep";

/// Bytes of table files that one step rewrites, approximately.
const STEP_BYTES: usize = 128 << 20;
/// A range is rewritten once one of so many of its bytes is released.
const REWRITTEN_FOR_ONE_BYTE: u64 = 5;
/// What a deleted key counts for besides its bytes. Ranges pass it until it is freed, and a command that would pass
/// too many is refused.
const DELETED_KEY_BYTES: u64 = 1 << 10;
/// A smaller store has too few samples, and is rewritten for any released version.
const SMALL_BYTES: usize = 4 << 20;
/// In a large store the nodes take turns, so that two of three always have their whole disk for requests.
const TURNS: u64 = 3;
const TURN: Duration = Duration::from_secs(10);
/// No step begins at the end of a turn.
const TURN_REST: Duration = Duration::from_secs(2);
/// The pause after a step without an effect, at first and at most.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The pause while a reader holds a compacted revision.
const HELD_PAUSE: Duration = Duration::from_millis(20);
/// After so many of these a sweep goes up to that revision. Most readers end earlier, and one sweep then does for two.
const HELD_PAUSES: u32 = 25;

/// So much of what the compact revision itself has superseded is left to the next sweep. To free it takes a
/// later horizon, with which release 0.1.0 does not open the database.
const KEPT_BYTES_MAX: u64 = 2 << 20;

/// The sweep in progress.
#[derive(Debug)]
pub(crate) struct Sweep {
    rank: Rank,
    step_bytes: usize,
    /// The request that it serves, if it is a full one.
    request: Option<Request>,
    /// The compact revision that it began with, or the oldest one that was held then.
    revision: Revision,
    /// It frees what was superseded before this revision: that one, or the next one.
    horizon: Revision,
    /// The last compact revision for which it has waited for a reader.
    held_at: Revision,
    /// Its pauses for readers since the last sweep began.
    held_pauses: u32,
    /// What was superseded at the horizon itself, in the parts so far.
    kept_bytes: u64,
    is_small: bool,
    is_large: bool,
    parts: VecDeque<Part>,
    /// Steps without an effect since the last one that had one.
    failures: u32,
}

/// A request for a full sweep.
#[derive(Clone, Copy, Debug)]
struct Request {
    number: u64,
    /// It is served by a sweep up to here. If that were the newest compact revision, readers could prevent it for ever.
    compact_revision: Revision,
    has_begun: bool,
}

impl Sweep {
    pub(crate) const fn new(rank: Rank) -> Self {
        Self::in_steps_of(STEP_BYTES, rank)
    }

    pub(crate) const fn in_steps_of(step_bytes: usize, rank: Rank) -> Self {
        Self {
            rank,
            step_bytes,
            request: None,
            revision: Revision::ZERO,
            horizon: Revision::ZERO,
            held_at: Revision::ZERO,
            held_pauses: 0,
            kept_bytes: 0,
            is_small: false,
            is_large: false,
            parts: VecDeque::new(),
            failures: 0,
        }
    }

    /// Frees a part of the database. Returns when the next step is due; `None` if nothing is left. `time` is the
    /// time since a moment that is the same on all nodes.
    pub(crate) fn step(&mut self, database: &Database, time: Duration) -> Option<Duration> {
        let reason = match self.try_step(database, time) {
            Ok(Step::Done(next)) => return next,
            Ok(Step::NothingFreed) => "RocksDB kept them; is there free disk space?".to_owned(),
            Err(error) => error.to_string(),
        };
        let pause = PAUSE_MIN.saturating_mul(1 << self.failures.min(16)).min(PAUSE_MAX);
        self.failures += 1;
        tracing::warn!(
            target: TARGET, ?pause,
            "superseded versions could not be removed, trying again later: {reason}"
        );
        Some(pause)
    }

    fn try_step(&mut self, database: &Database, time: Duration) -> Result<Step, ReadError> {
        let request = database.sweep_state().open_request();
        let compact_revision = database.state(None)?.compact_revision;
        if let Some(number) = request.filter(|_| self.request.is_none()) {
            self.request = Some(Request { number, compact_revision, has_begun: false });
            self.parts.clear();
        }
        if self.parts.is_empty() {
            if compact_revision <= database.sweep_ended() && self.request.is_none() {
                samples::estimate(database, compact_revision)?;
                return Ok(Step::Done(None));
            }
            let Some(revision) = self.next_revision(database, compact_revision) else {
                // What a reader keeps on the disk is no longer in use.
                if self.held_at != compact_revision {
                    samples::estimate(database, compact_revision)?;
                    self.held_at = compact_revision;
                }
                return Ok(Step::Done(Some(HELD_PAUSE)));
            };
            self.begin(database, revision)?;
        }
        let Some(part) = self.parts.front().cloned() else { return Ok(Step::Done(None)) };
        let is_sampled = database.sweep_state().is_sampled();
        if !is_sampled || self.is_due(database, &part)? {
            if self.is_large
                && self.request.is_none()
                && let Some(wait) = time_until_turn(self.rank.get(), time)
            {
                return Ok(Step::Done(Some(wait)));
            }
            if !is_sampled {
                samples::take(database, &part)?;
            }
            match self.free_if_due(database, &part) {
                Ok(true) => self.failures = 0,
                failed => {
                    self.parts.rotate_left(1);
                    return failed.map(|_| Step::NothingFreed);
                }
            }
        }
        self.end_part(database)?;
        Ok(Step::Done(Some(Duration::ZERO)))
    }

    /// The revision up to which a sweep begins now; `None` if it waits for a reader.
    fn next_revision(
        &mut self,
        database: &Database,
        compact_revision: Revision,
    ) -> Option<Revision> {
        let oldest = database.holds().release_before(compact_revision);
        let is_useful =
            oldest > database.sweep_ended() || self.request.is_some_and(|it| !it.has_begun);
        self.held_pauses = self.held_pauses.saturating_add(1);
        (oldest == compact_revision || is_useful && self.held_pauses > HELD_PAUSES)
            .then_some(oldest)
    }

    fn begin(&mut self, database: &Database, revision: Revision) -> Result<(), ReadError> {
        database.release_versions(revision)?;
        samples::estimate(database, database.compact_revision())?;
        // A sweep that was interrupted may have raised it. Its versions may be gone, and their samples not.
        let horizon = database.horizon()?.max(revision);
        (self.revision, self.horizon, self.kept_bytes) = (revision, horizon, 0);
        self.held_pauses = 0;
        self.request.iter_mut().for_each(|request| request.has_begun = true);
        let files = database.version_files()?;
        self.is_small = files.iter().map(|(.., bytes)| bytes).sum::<usize>() < SMALL_BYTES;
        self.parts = parts(files, self.step_bytes).into();
        self.is_large = self.parts.len() > 1;
        Ok(())
    }

    /// Whether a part is to be rewritten.
    fn is_due(&self, database: &Database, part: &Part) -> Result<bool, ReadError> {
        if self.is_small || self.request.is_some() {
            return Ok(true);
        }
        let released = samples::released(database, part, self.revision)?;
        let weight =
            released.deleted_keys.saturating_mul(DELETED_KEY_BYTES).saturating_add(released.bytes);
        Ok(weight > 0 && weight >= stored_bytes(database, part) / REWRITTEN_FOR_ONE_BYTE)
    }

    /// Returns false if versions are left that were to be freed.
    fn free_if_due(&mut self, database: &Database, part: &Part) -> Result<bool, ReadError> {
        if self.is_due(database, part)? {
            if !free(database, part, self.horizon, &mut self.kept_bytes)? {
                return Ok(false);
            }
            samples::forget(database, part, self.horizon)?;
        }
        Ok(true)
    }

    /// Passes on to the next part, or ends the sweep. After an error the same part is the next one.
    fn end_part(&mut self, database: &Database) -> Result<(), ReadError> {
        if self.horizon == self.revision && self.kept_bytes > KEPT_BYTES_MAX {
            // A large deletion was the last change. With a full disk there may never be another revision.
            self.parts = parts(database.version_files()?, self.step_bytes).into();
            database.raise_horizon(self.revision.next())?;
            self.horizon = self.revision.next();
            return Ok(());
        }
        if self.parts.len() == 1 {
            samples::complete(database)?;
            samples::estimate(database, database.compact_revision())?;
            database.end_sweep(self.revision)?;
            if let Some(request) = self.request.take_if(|it| it.compact_revision <= self.revision) {
                database.sweep_state().end_request(request.number);
            }
            tracing::debug!(target: TARGET, compact_revision = %self.revision, "removed superseded versions");
        }
        self.parts.pop_front();
        Ok(())
    }
}

enum Step {
    /// The next step is due after this time.
    Done(Option<Duration>),
    NothingFreed,
}

/// How long a node waits for its turn; `None` if it has it.
fn time_until_turn(rank: u64, time: Duration) -> Option<Duration> {
    let round = TURN * u32::try_from(TURNS).unwrap_or(1);
    let begins = TURN * u32::try_from(rank % TURNS).unwrap_or(0);
    let now = Duration::from_millis(u64::try_from(time.as_millis() % round.as_millis()).ok()?);
    if (begins..begins + TURN - TURN_REST).contains(&now) {
        return None;
    }
    Some(if now < begins { begins - now } else { begins + round - now })
}

/// The bytes of a part in table files, by their indexes.
fn stored_bytes(database: &Database, part: &Part) -> u64 {
    // RocksDB needs an end that is not below the start.
    let end = part.end.clone().unwrap_or_else(|| [&[0xff; 16][..], &part.start].concat());
    let (versions, range) = (database.family(Family::Versions), Range::new(&part.start, &end));
    database.db().get_approximate_sizes_cf(versions, &[range]).into_iter().sum()
}

/// Frees what was superseded before a revision. Returns whether nothing of it is left. There are two attempts: a
/// compaction in progress keeps all versions, and the first one omits its files.
fn free(
    database: &Database,
    part: &Part,
    revision: Revision,
    kept_bytes: &mut u64,
) -> Result<bool, ReadError> {
    let mut left = part.clone();
    // RocksDB includes the upper bound, which is in the next file.
    for end in [part.end.as_deref().map(key_before), part.end.clone()] {
        let Some(first) = first_superseded(database, &left, revision, kept_bytes)? else {
            return Ok(true);
        };
        left.start = first;
        database.compact_versions(&part.start, end.as_deref());
    }
    Ok(first_superseded(database, &left, revision, kept_bytes)?.is_none())
}

/// A key that is above almost all others below `key`.
fn key_before(key: &[u8]) -> Vec<u8> {
    let mut before = key.to_vec();
    if let Some(last) = before.pop()
        && last > 0
    {
        before.push(last - 1);
        before.extend([0xff; 8]);
    }
    before
}

/// The first key that has a version which RocksDB may drop. Adds the versions before it that were
/// superseded at the revision itself to `kept_bytes`.
fn first_superseded(
    database: &Database,
    part: &Part,
    revision: Revision,
    kept_bytes: &mut u64,
) -> Result<Option<Vec<u8>>, ReadError> {
    let view = reader::view(database, None, revision);
    let mut versions = view.versions_once(part.end.as_deref());
    versions.seek(&part.start);
    while let Some(written) = versions.get()? {
        if may_be_dropped(&written, revision) {
            return Ok(Some(written.key.to_vec()));
        }
        if let Some(version) = written.version.filter(|_| written.superseded == Some(revision)) {
            *kept_bytes += Rules::weight(written.key, version.value);
        }
        versions.next()?;
    }
    Ok(None)
}

/// RocksDB keeps what was superseded at the revision itself.
fn may_be_dropped(written: &Written<'_>, revision: Revision) -> bool {
    match (written.superseded, &written.version) {
        (Some(superseded), _) => superseded < revision,
        (None, None) => written.at < revision,
        (None, Some(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_store::TestDatabase;

    const TIME: Duration = Duration::from_secs(10);

    fn files(database: &Database) -> Vec<String> {
        let mut files: Vec<_> =
            database.db().live_files().unwrap().into_iter().map(|file| file.name).collect();
        files.sort();
        files
    }

    fn steps(sweep: &mut Sweep, database: &Database) -> Option<Duration> {
        loop {
            match sweep.step(database, TIME) {
                Some(Duration::ZERO) => {}
                pause => return pause,
            }
        }
    }

    /// RocksDB reports no failure. Here it keeps a version because a snapshot has it; without free space it
    /// keeps all of them.
    #[test]
    fn sweep_without_an_effect_is_repeated() {
        let (store, mut sweep) = (TestDatabase::new(), Sweep::new(Rank::new(1)));
        let database = store.database();
        store.write("a", 1);
        let snapshot = database.db().snapshot();
        for revision in 2..=4 {
            store.write("a", revision);
        }
        store.write_compaction(4);
        assert_eq!(steps(&mut sweep, database), Some(PAUSE_MIN));
        assert_eq!(steps(&mut sweep, database), Some(2 * PAUSE_MIN));
        assert_eq!(database.sweep_ended(), Revision::ZERO);
        drop(snapshot);
        assert_eq!(steps(&mut sweep, database), None);
        assert_eq!(database.sweep_ended(), Revision(4));
        assert_eq!(first_superseded(database, &Part::ALL, Revision(4), &mut 0).unwrap(), None);
    }

    /// Readers make steps fail at any point, and processes end before the next attempt.
    #[test]
    fn random_sweeps_end_only_when_nothing_superseded_is_left() {
        let all = Part::ALL;
        for seed in 0..4 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (mut store, mut sweep) = (TestDatabase::new(), Sweep::new(Rank::new(1)));
            let mut revision = 0;
            for _ in 0..6 {
                let mut readers = Vec::new();
                for _ in 0..rng.u32(1..12) {
                    revision += 1;
                    store.write(&format!("k{}", rng.u32(..3)), revision);
                    readers.extend((rng.u32(..6) == 0).then(|| store.database().db().snapshot()));
                }
                store.write_compaction(revision);
                for _ in 0..rng.u32(..3) {
                    sweep.step(store.database(), TIME);
                }
                drop(readers);
                if rng.bool() {
                    (store, sweep) = (store.reopened(), Sweep::new(Rank::new(1)));
                }
                assert_eq!(steps(&mut sweep, store.database()), None, "seed {seed}");
                let left =
                    first_superseded(store.database(), &all, Revision(revision), &mut 0).unwrap();
                assert_eq!(left, None, "seed {seed}, revision {revision}");
            }
        }
    }

    /// The next process continues a sweep that did not end, and does not repeat one that did.
    #[test]
    fn end_of_a_sweep_is_recorded() {
        let mut store = TestDatabase::new();
        for revision in 1..=3 {
            store.write("a", revision);
        }
        store.write_compaction(3);
        store = store.reopened();
        assert_eq!(store.database().sweep_ended(), Revision::ZERO);
        assert_eq!(steps(&mut Sweep::new(Rank::new(1)), store.database()), None);
        store = store.reopened();
        assert_eq!(store.database().sweep_ended(), Revision(3));
    }

    /// To write all versions again takes minutes, and as much space again.
    #[test]
    fn files_without_superseded_versions_are_not_rewritten() {
        let (store, mut sweep) = (TestDatabase::new(), Sweep::new(Rank::new(1)));
        let database = store.database();
        for revision in 1..=9 {
            store.write(&format!("k{revision}"), revision);
        }
        database.flush().unwrap();
        let before = files(database);
        store.write_compaction(9);
        assert_eq!(steps(&mut sweep, database), None);
        let rewritten = before.iter().filter(|name| !files(database).contains(name)).count();
        assert_eq!((database.sweep_ended(), rewritten), (Revision(9), 0));
    }

    /// Two of three nodes have their whole disk for requests.
    #[test]
    fn nodes_take_turns() {
        let mut turns = [0; 4];
        for second in 0..300 {
            let time = Duration::from_secs(second);
            let wait = |node| time_until_turn(node, time);
            assert!((1..=3).filter(|node| wait(*node).is_none()).count() <= 1, "{second}");
            for node in 1..=3 {
                match wait(node) {
                    None => turns[usize::try_from(node).unwrap()] += 1,
                    Some(wait) => assert_eq!(time_until_turn(node, time + wait), None),
                }
            }
        }
        assert_eq!(turns, [0, 80, 80, 80]);
    }

    /// Otherwise all nodes rewrite their files at the same time.
    #[test]
    fn sweep_of_a_large_store_waits_for_the_turn_of_its_node() {
        let store = TestDatabase::new();
        let parts =
            parts(vec![(6, vec![1], STEP_BYTES), (6, vec![2], STEP_BYTES)], STEP_BYTES).into();
        let mut sweep = Sweep { is_small: true, is_large: true, parts, ..Sweep::new(Rank::new(1)) };
        assert_eq!(sweep.step(store.database(), Duration::ZERO), Some(TIME));
        assert_eq!(sweep.parts.len(), 2);
        sweep.rank.set(2);
        assert_eq!(sweep.step(store.database(), TIME), Some(TIME));
        assert_eq!(sweep.step(store.database(), 2 * TIME), Some(Duration::ZERO));
        assert_eq!(sweep.parts.len(), 1);
    }
}
