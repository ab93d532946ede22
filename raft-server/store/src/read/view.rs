//! A consistent state of the store, and how it is read: now or as of a past revision.

use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{
    KeyRange, KeyValue, Projection, RangeBounds, RangeRequest, RangeResult, Revision, Rules,
};
use rocksdb::{ErrorKind, ReadOptions};

use super::budget::{Budget, weight};
use super::gaps::DELETED_KEYS_MAX;
use super::selector::Selector;
use crate::error::{OperationError, ReadError};
use crate::format::engine::Snapshot;
use crate::format::layout::{Head, NEWEST, Version};
use crate::format::value::Value;
use crate::storage::{
    Caching, Cursor, Database, Family, Newest, Record, Values, Versions, Written, version_at,
};

/// A state of the store: what is on disk (as of a snapshot), and what is staged above it. Reads of a
/// past revision do not consider what is staged: the caller writes it before.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) database: &'a Database,
    pub(crate) snapshot: Option<&'a Snapshot<'a>>,
    pub(crate) staged: &'a Newest,
    /// Versions that were superseded at this revision or before may be missing on disk.
    pub(crate) compact_revision: Revision,
}

/// Receives the keys of a range in ascending order.
pub(crate) trait RangeVisitor {
    /// Called for every key that the scan examines, whether or not [`Self::visit`] follows; twice if a
    /// past version of it is looked up. The number of calls depends on the replicated state alone. An
    /// error ends the scan.
    fn examine(&mut self) -> Result<(), OperationError>;

    /// Called for every key of the range with its version at the revision of the scan.
    fn visit(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        values: Values<'_>,
    ) -> Result<ControlFlow<()>, OperationError>;
}

impl<'a> View<'a> {
    pub(crate) fn values(&self) -> Values<'a> {
        self.database.values(Caching::Fills)
    }

    /// The newest version of one key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Record<'a>>, ReadError> {
        match self.staged.get(key) {
            Some(change) => Ok(change.version().map(Record::Decoded)),
            None => self.get_on_disk(key, None),
        }
    }

    /// The same without its value, which may be long and on the disk.
    pub(crate) fn head(&self, key: &[u8]) -> Result<Option<Head>, ReadError> {
        if let Some(change) = self.staged.get(key) {
            return Ok(change.stored().map(|version| version.head()));
        }
        if self.snapshot.is_none()
            && let Some(head) = self.database.recent().head(key)
        {
            return Ok(Some(head));
        }
        self.newest_in_database(key)?.map(|record| Ok(record.version()?.head())).transpose()
    }

    /// The version of one key on disk as of `revision`, or the newest.
    pub(crate) fn get_on_disk(
        &self,
        key: &[u8],
        revision: Option<Revision>,
    ) -> Result<Option<Record<'a>>, ReadError> {
        if let Some(revision) = revision {
            let (db, family) = (self.database.db(), &self.database.family(Family::Versions));
            return version_at(db, family, read_options(self.snapshot), key, revision);
        }
        if self.snapshot.is_none()
            && let Some(record) = self.database.recent().get(key)
        {
            return Ok(Some(Record::Copied(record)));
        }
        self.newest_in_database(key)
    }

    fn newest_in_database(&self, key: &[u8]) -> Result<Option<Record<'a>>, ReadError> {
        let (db, family) = (self.database.db(), &self.database.family(Family::Versions));
        let record = if self.snapshot.is_none() {
            db.get_pinned_cf_opt(family, key, self.database.newest())
        } else {
            let mut options = read_options(self.snapshot);
            options.set_timestamp(NEWEST);
            db.get_pinned_cf_opt(family, key, &options)
        };
        Ok(record.map_err(|source| ReadError::io("reading a key", source))?.map(Record::Disk))
    }

    /// The version as of `revision` of the key whose newest one is given. If that takes a lookup, its bytes
    /// are added to `read_bytes`.
    pub(crate) fn as_of(
        &self,
        newest: &Written<'a>,
        revision: Revision,
        read_bytes: &mut u64,
    ) -> Result<Option<Record<'a>>, ReadError> {
        if newest.at <= revision {
            return Ok(newest.version.map(Record::Decoded));
        }
        let past = self.get_on_disk(newest.key, Some(revision))?;
        if let Some(past) = &past {
            *read_bytes += past.version()?.value.record_bytes() as u64;
        }
        Ok(past)
    }

    /// Reads a range as of the request's revision, or the newest state. The caller checks
    /// that the revision exists and is not compacted. `budget` is the budget of the command that
    /// contains the range; reads outside the log have none.
    pub(crate) fn range(
        &self,
        request: &RangeRequest,
        budget: Option<&mut Budget>,
    ) -> Result<RangeResult, OperationError> {
        let mut collector = Collector::new(request, budget);
        self.scan(&request.range, request.revision, &mut collector)?;
        Ok(collector.finish())
    }

    /// Passes the keys of a range as of `revision`, or of the newest state, to the visitor until it
    /// returns `Break`.
    pub(crate) fn scan(
        &self,
        range: &KeyRange,
        revision: Option<Revision>,
        visitor: &mut dyn RangeVisitor,
    ) -> Result<(), OperationError> {
        if let KeyRange::Key(key) = range {
            visitor.examine()?;
            let record = match revision {
                None => self.get(key)?,
                Some(_) => self.get_on_disk(key, revision)?,
            };
            if let Some(record) = record {
                let _ = visitor.visit(key, &record.version()?, self.values())?;
            }
            return Ok(());
        }
        let end = range.end();
        if end.as_ref().is_some_and(|end| end <= range.start()) {
            return Ok(());
        }
        match revision {
            None => self.scan_newest(range.start(), end.as_deref(), visitor),
            Some(revision) => self.scan_past(range.start(), end.as_deref(), revision, visitor),
        }
    }

    /// As [`View::scan`], with a function that receives the budget after the key is charged to it.
    pub(crate) fn for_each(
        &self,
        range: &KeyRange,
        revision: Option<Revision>,
        budget: &mut Budget,
        visit: impl FnMut(&[u8], &Version<'_>, &mut Budget) -> Result<ControlFlow<()>, OperationError>,
    ) -> Result<(), OperationError> {
        self.scan(range, revision, &mut Charged(budget, visit))
    }

    fn scan_newest(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        visitor: &mut dyn RangeVisitor,
    ) -> Result<(), OperationError> {
        let (mut from, mut options) = (start.to_vec(), self.bounded(end));
        // A deleted key is a tombstone and a version at least.
        options.set_max_skippable_internal_keys(2 * DELETED_KEYS_MAX);
        match self.scan_part(&mut from, end, options, visitor) {
            Err(OperationError::Failed(ReadError::Io { source, .. }))
                if source.kind() == ErrorKind::Incomplete => {}
            ended => return ended.map(drop),
        }
        for gap in self.database.gaps(&from, end, self.database.state(self.snapshot)?.revision)? {
            // Staged keys may be in the gap.
            let flow = self.scan_part(
                &mut from,
                gap.end.as_deref(),
                self.bounded(Some(&gap.start)),
                visitor,
            )?;
            let Some(next) = gap.end.filter(|_| flow.is_continue()) else { return Ok(()) };
            from = next.to_vec();
        }
        self.scan_part(&mut from, end, self.bounded(end), visitor).map(drop)
    }

    /// Visits the staged keys before `end`, and those on disk that `options` permit. `from` moves past each visited key.
    fn scan_part(
        &self,
        from: &mut Vec<u8>,
        end: Option<&[u8]>,
        mut options: ReadOptions,
        visitor: &mut dyn RangeVisitor,
    ) -> Result<ControlFlow<()>, OperationError> {
        options.set_timestamp(NEWEST);
        let family = &self.database.family(Family::Versions);
        let disk = self.database.db().raw_iterator_cf_opt(family, options);
        let mut cursor = Cursor::new(disk, self.staged, end);
        cursor.seek(from)?;
        while let Some((key, version)) = cursor.get()? {
            visitor.examine()?;
            if visitor.visit(key, &version, self.values())?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
            from.clear();
            from.extend_from_slice(key);
            from.push(0);
            cursor.next()?;
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Looks at the newest version of each key, deleted ones included. If it is later than `revision`,
    /// the one of that time is looked up.
    fn scan_past(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        revision: Revision,
        visitor: &mut dyn RangeVisitor,
    ) -> Result<(), OperationError> {
        let mut versions = self.versions(end);
        versions.seek(start);
        while let Some(newest) = versions.get()? {
            // Nodes remove keys that were deleted at the compact revision or before from their disks
            // at different times.
            if newest.version.is_some() || newest.at > self.compact_revision {
                visitor.examine()?;
                let flow = if newest.at <= revision {
                    newest
                        .version
                        .map(|version| visitor.visit(newest.key, &version, self.values()))
                        .transpose()?
                } else {
                    visitor.examine()?;
                    let past = self.get_on_disk(newest.key, Some(revision))?;
                    past.map(|past| visitor.visit(newest.key, &past.version()?, self.values()))
                        .transpose()?
                };
                if flow.is_some_and(|flow| flow.is_break()) {
                    break;
                }
            }
            versions.next_key();
        }
        Ok(())
    }

    /// All versions on disk of the keys before `end`.
    pub(crate) fn versions(&self, end: Option<&[u8]>) -> Versions<'a> {
        let family = &self.database.family(Family::Versions);
        Versions::new(self.database.db(), family, self.bounded(end))
    }

    /// As [`View::versions`], for a long read that must not replace what the cache contains.
    pub(crate) fn versions_once(&self, end: Option<&[u8]>) -> Versions<'a> {
        let mut options = self.bounded(end);
        options.fill_cache(false);
        Versions::new(self.database.db(), &self.database.family(Family::Versions), options)
    }

    fn bounded(&self, end: Option<&[u8]>) -> ReadOptions {
        let mut options = read_options(self.snapshot);
        if let Some(end) = end {
            options.set_iterate_upper_bound(end);
        }
        options
    }
}

struct Charged<'a, F>(&'a mut Budget, F);

impl<F> RangeVisitor for Charged<'_, F>
where
    F: FnMut(&[u8], &Version<'_>, &mut Budget) -> Result<ControlFlow<()>, OperationError>,
{
    fn examine(&mut self) -> Result<(), OperationError> {
        Ok(self.0.charge_key()?)
    }

    fn visit(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        _: Values<'_>,
    ) -> Result<ControlFlow<()>, OperationError> {
        self.1(key, version, self.0)
    }
}

/// The result of a range of one key whose record the caller has read.
pub(crate) fn one_key(
    request: &RangeRequest,
    key: &[u8],
    record: Option<Record<'_>>,
    values: Values<'_>,
) -> Result<RangeResult, OperationError> {
    let mut collector = Collector::new(request, None);
    if let Some(record) = record {
        let _ = collector.visit(key, &record.version()?, values)?;
    }
    Ok(collector.finish())
}

fn read_options(snapshot: Option<&Snapshot<'_>>) -> ReadOptions {
    let mut options = ReadOptions::default();
    if let Some(snapshot) = snapshot {
        options.set_snapshot(snapshot);
    }
    options
}

/// Collects the result of a range within its bounds.
#[derive(Debug)]
pub(crate) struct Collector<'a> {
    result: RangeResult,
    projection: Projection,
    limit: u64,
    bounds: RangeBounds,
    bytes: u64,
    count: u64,
    budget: Option<&'a mut Budget>,
}

impl<'a> Collector<'a> {
    pub(crate) fn new(request: &RangeRequest, budget: Option<&'a mut Budget>) -> Self {
        let rules = budget.as_ref().map_or(&Rules::CURRENT, |budget| budget.rules());
        let bounds = rules.range;
        Self {
            result: RangeResult::default(),
            projection: request.projection,
            limit: request.limit.unwrap_or(bounds.keys_default).min(bounds.keys_max),
            bounds,
            bytes: 0,
            count: 0,
            budget,
        }
    }

    /// The keys so far.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn finish(self) -> RangeResult {
        let count = (!self.result.more).then_some(self.count);
        RangeResult { count, ..self.result }
    }
}

impl Selector for Collector<'static> {
    fn offer(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        values: Values<'_>,
    ) -> Result<ControlFlow<()>, ReadError> {
        self.visit(key, version, values).map_err(|error| match error {
            OperationError::Failed(error) => error,
            OperationError::Refused(_) => {
                unreachable!("only a budget refuses a key, and a read has none")
            }
        })
    }

    fn only_counts(&self) -> bool {
        self.projection == Projection::CountOnly
    }

    fn count_skipped(&mut self, keys: u64) {
        self.count += keys;
    }
}

impl RangeVisitor for Collector<'_> {
    fn examine(&mut self) -> Result<(), OperationError> {
        match &mut self.budget {
            Some(budget) => Ok(budget.charge_key()?),
            None => Ok(()),
        }
    }

    fn visit(
        &mut self,
        key: &[u8],
        version: &Version<'_>,
        values: Values<'_>,
    ) -> Result<ControlFlow<()>, OperationError> {
        let value = match self.projection {
            Projection::KeysAndValues => version.value,
            Projection::KeysOnly => Value::EMPTY,
            Projection::CountOnly => {
                self.count += 1;
                return Ok(ControlFlow::Continue(()));
            }
        };
        let bytes = self.bytes + weight(key, value.len());
        if self.count >= self.limit || (self.count > 0 && bytes > self.bounds.bytes_max) {
            self.result.more = true;
            return Ok(ControlFlow::Break(()));
        }
        if let Some(budget) = &mut self.budget {
            budget.charge_output(key, value.len())?;
        }
        self.count += 1;
        self.bytes = bytes;
        self.result.kvs.push(key_value(
            &Version { value, ..*version },
            Bytes::copy_from_slice(key),
            values,
        )?);
        Ok(ControlFlow::Continue(()))
    }
}

/// A version as it is returned to callers.
pub(crate) fn key_value(
    version: &Version<'_>,
    key: Bytes,
    values: Values<'_>,
) -> Result<KeyValue, ReadError> {
    Ok(KeyValue {
        key,
        value: values.copy(version.value)?,
        create_revision: version.created,
        mod_revision: version.modified,
        version: version.version,
    })
}
