//! A range of etcd's API outside the log: selected from a [`Scan`], and returned in parts.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use raft_server_protocol::commands::{Rules, StoreRefusal};

use super::reader::KvReader;
use super::scan::Scan;
use super::selection::{Selected, Selection, Selections, Tail};
use super::work::Work;
use crate::error::{CallError, ReadError};
use crate::etcd_types::etcd::{KeyValue, RangeRequest, RangeResponse};
use crate::etcd_types::{Interval, header_at, key_range, revision_of};
use crate::storage::{Database, Record};

/// The memory of one part of a response, approximately.
const PART_BYTES: usize = if cfg!(test) { 8 << 10 } else { 2 << 20 };
/// The same while memory is short.
const SHORT_PART_BYTES: usize = PART_BYTES / 32;

/// A range whose keys are being selected and counted.
#[allow(missing_debug_implementations, reason = "only the service uses it")]
pub struct RangeRead {
    request: RangeRequest,
    database: Arc<Database>,
    scan: Scan,
    selection: Selection,
}

/// The keys of a response after its first part.
#[allow(missing_debug_implementations, reason = "only the service uses it")]
pub struct RangeRest {
    request: RangeRequest,
    database: Arc<Database>,
    scan: Scan,
    selected: VecDeque<Selected>,
    kept_bytes: usize,
    tail_keys: usize,
    bytes: usize,
    has_short_parts: bool,
}

type Ended = (RangeResponse, Option<RangeRest>);

impl KvReader {
    /// Reads the newest version of one key from memory. `None` if the request is of another kind, or needs the
    /// disk.
    pub fn etcd_range_in_memory(
        &self,
        request: &RangeRequest,
    ) -> Result<Option<RangeResponse>, ReadError> {
        if !request.range_end.is_empty() || request.revision > 0 {
            return Ok(None);
        }
        let read = self.newest_in_memory(&request.key, |record, values| {
            let version = record.as_ref().map(Record::version).transpose()?;
            let returned = version.filter(|it| !request.count_only && it.passes(request));
            let kv = returned
                .map(|it| it.returned_by(request).message(request.key.clone(), values))
                .transpose()?;
            Ok((kv, i64::from(version.is_some())))
        })?;
        Ok(read.map(|(revision, (kv, count))| RangeResponse {
            header: header_at(revision),
            kvs: kv.into_iter().collect(),
            more: false,
            count,
        }))
    }

    /// Ends the ranges at compacted revisions that have been [paused](RangeRest::pause) ever since an earlier call returned
    /// `since`, so that a sweep can free those revisions. Begin with 0.
    #[must_use]
    pub fn end_stalled_ranges(&self, since: u64) -> u64 {
        let database = self.database();
        database.holds().end_pauses(database.compact_revision(), since)
    }

    /// Fixes the revision of a range. May wait for the disk.
    pub fn begin_range(&self, request: RangeRequest) -> Result<RangeRead, CallError> {
        let (database, keys) = (self.database(), key_range(&request.key, &request.range_end));
        let scan = Scan::begin(&database, &keys, revision_of(request.revision))?;
        let bytes_max = self.memory_bounds().work_bytes_max.min(Rules::V3.output_bytes_max);
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        let selection = Selection::new(&request, PART_BYTES).sorting_at_most(bytes_max);
        Ok(RangeRead { request, database, scan, selection })
    }
}

impl RangeRead {
    /// The memory of the keys that it has selected so far.
    pub const fn kept_bytes(&self) -> usize {
        self.selection.kept_bytes()
    }

    /// Then it keeps all its keys, and not only those of the first part.
    pub fn is_sorted(&self) -> bool {
        self.request.is_sorted()
    }

    /// Reads on until the work is done. At the end of the range it returns the response with its first keys, and
    /// the others if there are any. May wait for the disk.
    pub fn turn(mut self, work: &Work) -> Result<ControlFlow<Ended, Self>, CallError> {
        let has_ended = self.read_on(work)?;
        if let Some(bytes_max) = self.selection.exceeded_bound() {
            return Err(StoreRefusal::TooLarge { bytes_max: bytes_max as u64 }.into());
        }
        Ok(if has_ended { ControlFlow::Break(self.finish()?) } else { ControlFlow::Continue(self) })
    }

    /// Returns whether the range has ended.
    fn read_on(&mut self, work: &Work) -> Result<bool, ReadError> {
        let Self { request, database, scan, selection } = self;
        if request.range_end.is_empty() {
            scan.look_up(database, &request.key, |version, values| {
                selection.add(&request.key, version, values)
            })?;
            return Ok(true);
        }
        scan.turn(database, work, selection)
    }

    fn finish(self) -> Result<Ended, ReadError> {
        let Self { request, database, mut scan, selection } = self;
        let Selections { keys, tail, more, count } = selection.finish();
        let newest = match revision_of(request.revision) {
            Some(_) => database.revision().max(scan.revision),
            None => scan.revision,
        };
        let mut bytes = keys.iter().map(|selected| selected.bytes).sum();
        let mut tail_keys = 0;
        if let Some(Tail { first, keys, bytes: tail_bytes, .. }) = tail {
            let end = key_range(&request.key, &request.range_end).end();
            scan.rest = Some(Interval { start: first, end });
            (tail_keys, bytes) = (keys, bytes + tail_bytes);
        }
        let kept_bytes = keys.iter().map(Selected::memory).sum();
        let mut rest = RangeRest {
            request,
            database,
            scan,
            selected: keys.into(),
            kept_bytes,
            tail_keys,
            bytes,
            has_short_parts: false,
        };
        let kvs = rest.next_selected()?;
        rest.bytes -= prost::encoding::message::encoded_len_repeated(2, &kvs);
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        let response = RangeResponse { header: header_at(newest), kvs, more, count };
        Ok((response, Some(rest).filter(|rest| !rest.has_ended())))
    }
}

impl RangeRest {
    /// The length of all its keys as fields of a response.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of the keys that it keeps. A sorted range keeps all.
    pub const fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    /// Shortens the first part of a range in the order of the keys. The keys that it loses are read again.
    pub fn take_back(&mut self, first: &mut Vec<KeyValue>) {
        let is_next = self.selected.is_empty() && self.tail_keys > 0;
        let Some(rest) = self.scan.rest.as_mut().filter(|_| is_next) else { return };
        let mut bytes = 0;
        let last = first.iter().position(|kv| {
            bytes += size_of::<KeyValue>() + kv.key.len() + kv.value.len();
            bytes >= SHORT_PART_BYTES
        });
        let lost = first.split_off(last.map_or(first.len(), |last| last + 1));
        if let Some(next) = lost.first() {
            rest.start = next.key.clone();
            self.tail_keys += lost.len();
            self.bytes += prost::encoding::message::encoded_len_repeated(2, &lost);
        }
    }

    /// Whether the next parts of such a range are short.
    pub const fn set_short_parts(&mut self, has_short_parts: bool) {
        self.has_short_parts = has_short_parts;
    }

    /// Marks it as waiting for its client, so that [`KvReader::end_stalled_ranges`] may end it.
    pub fn pause(&mut self) {
        self.scan.hold.pause();
    }

    /// Must follow a [`pause`](Self::pause) before the next part is read. Refuses a range that was ended. May wait for the disk.
    pub fn resume(&mut self) -> Result<(), CallError> {
        Ok(self.scan.resume(&self.database)?)
    }

    /// Whether no keys remain.
    pub fn has_ended(&self) -> bool {
        self.selected.is_empty() && self.tail_keys == 0
    }

    /// The next keys; none if the work is done before one is found. May wait for the disk.
    pub fn next_part(&mut self, work: &Work) -> Result<Vec<KeyValue>, ReadError> {
        if !self.selected.is_empty() {
            return self.next_selected();
        }
        let (mut kvs, mut bytes) = (Vec::new(), 0);
        let part_bytes = if self.has_short_parts { SHORT_PART_BYTES } else { PART_BYTES };
        let _ = self.scan.read_on(&self.database, work, None, |key, version, values| {
            if bytes >= part_bytes || self.tail_keys == 0 {
                return Ok(ControlFlow::Break(()));
            }
            if let Some(version) = version.filter(|version| version.passes(&self.request)) {
                let kv = version
                    .returned_by(&self.request)
                    .message(Bytes::copy_from_slice(key), values)?;
                bytes += size_of::<KeyValue>() + kv.key.len() + kv.value.len();
                self.tail_keys -= 1;
                kvs.push(kv);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if self.scan.rest.is_none() && self.tail_keys > 0 {
            let detail = format!("revision {} has changed while it was read", self.scan.revision);
            return Err(ReadError::Corrupt { detail });
        }
        Ok(kvs)
    }

    fn next_selected(&mut self) -> Result<Vec<KeyValue>, ReadError> {
        let (mut kvs, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && let Some(selected) = self.selected.pop_front()
        {
            self.kept_bytes -= selected.memory();
            let Selected { mut kv, lacks_value, bytes: length } = selected;
            if lacks_value {
                let key = &kv.key;
                self.scan.look_up(&self.database, key, |it, values| {
                    values.copy(it.value).map(|value| kv.value = value)
                })?;
            }
            bytes += length;
            kvs.push(kv);
        }
        Ok(kvs)
    }
}
