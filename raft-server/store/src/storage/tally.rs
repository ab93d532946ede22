//! The counted index of keys: how many keys a range has at a revision, without reading them.
//!
//! All keys are divided into *spans* of about a hundred. A *tally* has the number of keys in each span at one
//! revision. A count takes the spans within its range from the nearest tally, corrects them by the index of
//! changes, and leaves the keys at both ends to the caller. So it costs two binary searches, about a thousand
//! changes and two spans, whatever the size of the range.
//!
//! The index is in memory, and follows from the store: a background thread builds it after a start, and counts
//! read their keys until then. Tallies share what has not changed. When they exceed their memory, old ones are
//! thinned out, and counts at old revisions read more changes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

/// Spans of a group. A group with twice as many is divided.
const GROUP_SPANS: usize = 128;
/// The memory of all tallies of a store, if they share nothing but keys.
const BYTES_MAX: usize = 32 << 20;
const TALLIES_MIN: usize = 8;
const TALLIES_MAX: usize = 4096;

/// What is known of one span.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Span {
    pub(crate) keys: u32,
    /// How much work it is to read, at most: deleted keys and large values count too.
    pub(crate) weight: u32,
}

/// Consecutive spans. Clones share them until one changes.
#[derive(Clone, Debug)]
struct Group {
    /// The lowest key of each span.
    starts: Arc<Vec<Bytes>>,
    spans: Arc<Vec<Span>>,
    /// The keys of all groups before it, as of [`Tally::sealed`].
    keys_before: u64,
}

/// A span by its group and its place in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Place(usize, usize);

/// The spans of all keys. The first one begins with the empty key.
#[derive(Clone, Debug)]
pub(crate) struct Tally {
    pub(crate) revision: Revision,
    groups: Vec<Group>,
}

impl Tally {
    /// `spans` ascend, and begin with the empty key.
    pub(crate) fn new(revision: Revision, spans: &[(Bytes, Span)]) -> Self {
        Self { revision, groups: groups_of(spans) }
    }

    /// The span that contains a key.
    pub(crate) fn place_of(&self, key: &[u8]) -> Place {
        let group = self.groups.partition_point(|group| &group.starts[0][..] <= key) - 1;
        Place(group, self.groups[group].starts.partition_point(|start| &start[..] <= key) - 1)
    }

    pub(crate) fn next(&self, Place(group, span): Place) -> Option<Place> {
        if span + 1 < self.groups[group].spans.len() {
            return Some(Place(group, span + 1));
        }
        (group + 1 < self.groups.len()).then_some(Place(group + 1, 0))
    }

    pub(crate) fn start(&self, Place(group, span): Place) -> &Bytes {
        &self.groups[group].starts[span]
    }

    pub(crate) fn span(&self, Place(group, span): Place) -> Span {
        self.groups[group].spans[span]
    }

    pub(crate) fn span_mut(&mut self, Place(group, span): Place) -> &mut Span {
        &mut Arc::make_mut(&mut self.groups[group].spans)[span]
    }

    /// The keys before a span, or all keys. The tally is sealed.
    pub(crate) fn keys_before(&self, place: Option<Place>) -> u64 {
        let Place(group, span) = place.unwrap_or(Place(self.groups.len() - 1, usize::MAX));
        let group = &self.groups[group];
        group.keys_before + group.spans.iter().take(span).map(|it| u64::from(it.keys)).sum::<u64>()
    }

    /// Replaces a span by several with the same keys.
    pub(crate) fn divide(&mut self, Place(place, span): Place, parts: Vec<(Bytes, Span)>) {
        let group = &self.groups[place];
        let mut spans: Vec<_> =
            group.starts.iter().cloned().zip(group.spans.iter().copied()).collect();
        spans.splice(span..=span, parts);
        self.groups.splice(place..=place, groups_of(&spans));
    }

    pub(crate) fn spans(&self) -> usize {
        self.groups.iter().map(|group| group.spans.len()).sum()
    }

    /// A copy for readers.
    pub(crate) fn sealed(&self) -> Self {
        let (mut sealed, mut keys) = (self.clone(), 0);
        for group in &mut sealed.groups {
            group.keys_before = keys;
            keys += group.spans.iter().map(|span| u64::from(span.keys)).sum::<u64>();
        }
        sealed
    }
}

fn groups_of(spans: &[(Bytes, Span)]) -> Vec<Group> {
    let length = if spans.len() < 2 * GROUP_SPANS { 2 * GROUP_SPANS } else { GROUP_SPANS };
    let group = |spans: &[(Bytes, Span)]| {
        let (starts, spans) = spans.iter().cloned().unzip();
        Group { starts: Arc::new(starts), spans: Arc::new(spans), keys_before: 0 }
    };
    spans.chunks(length).map(group).collect()
}

/// The sealed tallies of a database, ascending by revision.
#[derive(Default, Debug)]
pub(crate) struct Tallies {
    sealed: RwLock<Vec<Arc<Tally>>>,
    keys_changed_at: AtomicU64,
    is_ignored: AtomicBool,
}

impl Tallies {
    /// No written revision after this one has created or deleted a key.
    pub(crate) fn keys_changed_at(&self) -> Revision {
        Revision(self.keys_changed_at.load(Ordering::Acquire))
    }

    /// Precedes the write of that revision.
    pub(crate) fn set_keys_changed_at(&self, revision: Revision) {
        self.keys_changed_at.store(revision.get(), Ordering::Release);
    }

    /// The first tally at or after a revision, or else the last one.
    pub(crate) fn nearest(&self, revision: Revision) -> Option<Arc<Tally>> {
        let tallies = self.sealed.read().unwrap_or_else(PoisonError::into_inner);
        let place = tallies.partition_point(|tally| tally.revision < revision);
        let nearest = tallies.get(place).or_else(|| tallies.last());
        nearest.filter(|_| !self.is_ignored.load(Ordering::Relaxed)).cloned()
    }

    pub(crate) fn ignore(&self) {
        self.is_ignored.store(true, Ordering::Relaxed);
    }

    /// Adds the newest tally, and removes those before `oldest`.
    pub(crate) fn push(&self, tally: Tally, oldest: Revision) {
        let bytes = tally.spans() * (size_of::<Span>() + size_of::<Bytes>());
        let tallies_max = (BYTES_MAX / bytes).clamp(TALLIES_MIN, TALLIES_MAX);
        let mut tallies = self.sealed.write().unwrap_or_else(PoisonError::into_inner);
        tallies.retain(|kept| (oldest..tally.revision).contains(&kept.revision));
        while tallies.len() >= tallies_max {
            // The distance between tallies grows with their age.
            let loss = |place: &usize| {
                let [before, after] = [place - 1, place + 1].map(|it| tallies[it].revision.get());
                (u128::from(after - before) << 32) / u128::from(tally.revision.get() - before)
            };
            let least = (1..tallies.len() - 1).min_by_key(loss).unwrap_or(0);
            tallies.remove(least);
        }
        tallies.push(Arc::new(tally));
    }
}
