//! Builds the counted index and keeps it up to date.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use raft_server_protocol::commands::Revision;

use crate::error::ReadError;
use crate::etcd_types::store::change::Kind;
use crate::read::reader;
use crate::storage::{Database, Hold, Span, Tally};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::state_machine::counts::counter";

/// Changes between two tallies.
pub(crate) const CHANGES_PER_TALLY: usize = if cfg!(test) { 16 } else { 1024 };
/// The weight of a new span. One with twice as much is divided.
const SPAN_WEIGHT: u32 = if cfg!(test) { 2 } else { 128 };
/// Bytes of a value that weigh as much as a key.
const WEIGHT_BYTES: usize = 16 << 10;
/// The spans that one step of a build reads.
const STEP_SPANS: usize = 256;
/// The pause after a failure of the disk.
const PAUSE: Duration = Duration::from_secs(60);

/// The thread's progress. It holds the revision that it continues from.
#[derive(Default, Debug)]
pub(crate) enum Counter {
    #[default]
    Idle,
    /// The last span is not read yet.
    Building {
        revision: Revision,
        spans: Vec<(Bytes, Span)>,
        hold: Hold,
    },
    Following {
        tally: Tally,
        built_spans: usize,
        _hold: Hold,
    },
}

impl Counter {
    /// Does a part of the work. Returns when the next step is due; `None` if nothing is left.
    pub(crate) fn step(&mut self, database: &Database) -> Option<Duration> {
        match std::mem::take(self).next(database) {
            Ok((next, has_more)) => {
                *self = next;
                has_more.then_some(Duration::ZERO)
            }
            Err(error) => {
                tracing::warn!(target: TARGET, %error, "counts read all their keys until the index is built again");
                Some(PAUSE)
            }
        }
    }

    fn next(self, database: &Database) -> Result<(Self, bool), ReadError> {
        match self {
            Self::Idle if !database.is_upgraded() => Ok((self, false)),
            Self::Idle => {
                let indexed_after = database.tables().indexed_after.unwrap_or_default();
                let oldest = database.state(None)?.compact_revision.max(indexed_after);
                Ok((Self::build_at(database, oldest), true))
            }
            Self::Building { revision, mut spans, hold } => {
                let mut added = 0;
                let is_enough = |_| {
                    added += 1;
                    added > STEP_SPANS
                };
                if !read_spans(database, revision, &mut spans, None, is_enough)? {
                    return Ok((Self::Building { revision, spans, hold }, true));
                }
                let tally = Tally::new(revision, &spans);
                database.tallies().push(tally.sealed(), database.swept());
                Ok((Self::Following { tally, built_spans: spans.len(), _hold: hold }, true))
            }
            Self::Following { ref tally, .. } if tally.revision >= database.revision() => {
                Ok((self, false))
            }
            Self::Following { mut tally, built_spans, _hold } => {
                let is_complete = follow(database, &mut tally)?;
                let sealed = tally.sealed();
                // Spans are never joined, so those of deleted keys pile up.
                let needed = usize::try_from(sealed.keys_before(None) / u64::from(SPAN_WEIGHT));
                let is_sparse =
                    tally.spans() > 4 * needed.unwrap_or(0).max(built_spans) + STEP_SPANS;
                database.tallies().push(sealed, database.swept());
                Ok(match database.holds().hold(tally.revision).filter(|_| !is_sparse) {
                    Some(hold) => {
                        (Self::Following { tally, built_spans, _hold: hold }, !is_complete)
                    }
                    None => (Self::build_at(database, tally.revision), true),
                })
            }
        }
    }

    fn build_at(database: &Database, revision: Revision) -> Self {
        let spans = vec![(Bytes::new(), Span::default())];
        let hold = database.holds().hold(revision);
        hold.map_or(Self::Idle, |hold| Self::Building { revision, spans, hold })
    }
}

/// Applies the next changes to a tally. Returns whether these were all.
fn follow(database: &Database, tally: &mut Tally) -> Result<bool, ReadError> {
    let (mut changes, mut heavy) = (0, BTreeSet::new());
    let newest = database.revision();
    if database.tallies().keys_changed_at() <= tally.revision {
        tally.revision = newest;
        return Ok(true);
    }
    tally.revision = database.visit_changes(tally.revision, newest, |_, change| {
        match change.kind() {
            Kind::Created => {
                let place = tally.place_of(&change.key);
                let span = tally.span_mut(place);
                (span.keys, span.weight) = (span.keys + 1, span.weight.saturating_add(1));
                if span.weight >= 2 * SPAN_WEIGHT {
                    heavy.insert(tally.start(place).clone());
                }
            }
            Kind::Updated => {}
            Kind::Deleted => {
                let span = tally.span_mut(tally.place_of(&change.key));
                span.keys = span.keys.saturating_sub(1);
            }
        }
        changes += 1;
        Ok(if changes < CHANGES_PER_TALLY {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        })
    })?;
    for start in heavy {
        divide(database, tally, start)?;
    }
    Ok(tally.revision == newest)
}

/// Divides the span that begins with a key. Its last part is not read: that has the keys which the others lack.
fn divide(database: &Database, tally: &mut Tally, start: Bytes) -> Result<(), ReadError> {
    let place = tally.place_of(&start);
    let (mut rest, mut parts) = (tally.span(place), vec![(start, Span::default())]);
    let end = tally.next(place).map(|next| tally.start(next).clone());
    let is_enough = |part: Span| {
        rest.keys = rest.keys.saturating_sub(part.keys);
        rest.weight = rest.weight.saturating_sub(part.weight).max(rest.keys);
        rest.weight < 2 * SPAN_WEIGHT
    };
    if !read_spans(database, tally.revision, &mut parts, end.as_deref(), is_enough)? {
        parts.last_mut().expect("there is a span").1 = rest;
    }
    tally.divide(place, parts);
    Ok(())
}

/// Reads the keys from the last span on, which is empty so far, and adds spans. Returns whether it reached `end`.
/// `is_enough` gets each span that another one follows. If it ends the read, that one is empty.
fn read_spans(
    database: &Database,
    revision: Revision,
    spans: &mut Vec<(Bytes, Span)>,
    end: Option<&[u8]>,
    mut is_enough: impl FnMut(Span) -> bool,
) -> Result<bool, ReadError> {
    let view = reader::view(database, None, revision);
    let mut versions = view.versions_once(end);
    versions.seek(&spans[spans.len() - 1].0);
    while let Some(newest) = versions.get()? {
        let (_, last) = spans[spans.len() - 1];
        if last.weight >= SPAN_WEIGHT {
            spans.push((Bytes::copy_from_slice(newest.key), Span::default()));
            if is_enough(last) {
                return Ok(false);
            }
        }
        let exists = view.as_of(&newest, revision, &mut 0)?.is_some();
        let extra = newest.version.map_or(0, |version| version.value.record_bytes() / WEIGHT_BYTES);
        let (_, span) = spans.last_mut().expect("there is a span");
        span.keys += u32::from(exists);
        span.weight += 1 + u32::try_from(extra).map_or(SPAN_WEIGHT, |it| it.min(SPAN_WEIGHT));
        versions.next_key();
    }
    Ok(true)
}
