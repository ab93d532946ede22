//! A range of etcd's API outside the log: read in turns at one revision, and returned in parts.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use raft_server_protocol::commands::{KeyRange, Revision, Rules, StoreRefusal};

use super::counted::Counted;
use super::reader::{self, KvReader};
use super::selection::{Selected, Selection, Selections, Tail};
use super::work::Work;
use crate::error::{CallError, ReadError};
use crate::etcd_types::etcd::{KeyValue, RangeRequest, RangeResponse, ResponseHeader};
use crate::etcd_types::{Interval, key_range, revision_of};
use crate::format::layout::Version;
use crate::storage::database::Database;
use crate::storage::holds::Hold;
use crate::storage::lookup::Record;

/// The memory of one part of a response, approximately.
const PART_BYTES: usize = if cfg!(test) { 8 << 10 } else { 2 << 20 };
/// So many keys are counted one by one before the counted index is used.
const COUNTED_KEYS_MIN: u64 = 64;

/// The keys of a range at one revision, from a position on.
struct Scan {
    database: Arc<Database>,
    revision: Revision,
    _hold: Hold,
    /// What is left of the range; `None` at its end.
    rest: Option<Interval>,
}

/// A range whose keys are being selected and counted.
#[doc(hidden)]
#[allow(missing_debug_implementations, reason = "only the service uses it")]
pub struct RangeRead {
    request: RangeRequest,
    scan: Scan,
    selection: Selection,
    /// Keys that the counted index has counted, and that are ahead of the scan.
    counted: Option<Counted>,
    has_used_index: bool,
}

/// The keys of a response after its first part.
#[doc(hidden)]
#[allow(missing_debug_implementations, reason = "only the service uses it")]
pub struct RangeRest {
    request: RangeRequest,
    scan: Scan,
    selected: VecDeque<Selected>,
    kept_bytes: usize,
    tail_keys: usize,
    bytes: usize,
}

type Ended = (RangeResponse, Option<RangeRest>);

impl KvReader {
    /// Reads the newest version of one key from memory. `None` if the request is of another kind, or needs the
    /// disk.
    #[doc(hidden)]
    pub fn etcd_range_in_memory(
        &self,
        request: &RangeRequest,
    ) -> Result<Option<RangeResponse>, ReadError> {
        if !request.range_end.is_empty() || request.revision > 0 {
            return Ok(None);
        }
        let read = self.newest_in_memory(&request.key, |record| {
            let version = record.as_ref().map(Record::version).transpose()?;
            let returned = version.filter(|it| !request.count_only && request.passes(it));
            let kv = returned.map(|it| request.returned(&it).message(request.key.clone()));
            Ok((kv, i64::from(version.is_some())))
        })?;
        Ok(read.map(|(revision, (kv, count))| RangeResponse {
            header: ResponseHeader::at(revision),
            kvs: kv.into_iter().collect(),
            more: false,
            count,
        }))
    }

    /// Fixes the revision of a range. May wait for the disk.
    #[doc(hidden)]
    pub fn begin_range(&self, request: RangeRequest) -> Result<RangeRead, CallError> {
        let scan = loop {
            let database = self.database();
            let state = database.state(None)?;
            let revision = revision_of(request.revision).unwrap_or(state.revision);
            state.check_revision(revision)?;
            if let Some(hold) = database.holds().hold(revision) {
                let keys = Interval::of(&key_range(&request.key, &request.range_end));
                let rest = Some(keys).filter(|keys| !keys.is_empty());
                break Scan { database, revision, _hold: hold, rest };
            }
        };
        let selection = Selection::new(&request, PART_BYTES);
        Ok(RangeRead { request, scan, selection, counted: None, has_used_index: false })
    }
}

impl RangeRead {
    /// The memory of the keys that it has selected so far.
    pub const fn kept_bytes(&self) -> usize {
        self.selection.kept_bytes()
    }

    /// Reads on until the work is done. At the end of the range it returns the response with its first keys, and
    /// the others if there are any. May wait for the disk.
    pub fn turn(mut self, work: &Work) -> Result<ControlFlow<Ended, Self>, CallError> {
        let has_ended = self.read_on(work)?;
        let bytes_max = Rules::V3.output_bytes_max;
        if self.selection.kept_bytes() as u64 > bytes_max {
            // Only a sorted range keeps all its keys.
            return Err(StoreRefusal::TooLarge { bytes_max }.into());
        }
        Ok(if has_ended { ControlFlow::Break(self.finish()?) } else { ControlFlow::Continue(self) })
    }

    /// Returns whether the range has ended.
    fn read_on(&mut self, work: &Work) -> Result<bool, ReadError> {
        if let KeyRange::Key(key) = key_range(&self.request.key, &self.request.range_end) {
            self.scan.look_up(&key, |version| self.selection.offer(&key, version))?;
            return Ok(true);
        }
        loop {
            let (mut counted_keys, stop) = (0, self.counted.as_ref().map(|it| it.from.clone()));
            let flow = self.scan.read_on(work, stop.as_deref(), |key, version| {
                counted_keys += u64::from(self.selection.only_counts());
                if counted_keys > COUNTED_KEYS_MIN && !self.has_used_index {
                    return ControlFlow::Break(());
                }
                if let Some(version) = version {
                    self.selection.offer(key, version);
                }
                ControlFlow::Continue(())
            })?;
            let Some(rest) = &mut self.scan.rest else { return Ok(true) };
            if flow.is_continue() {
                return Ok(false);
            }
            if let Some(counted) = self.counted.take() {
                self.selection.count_skipped(counted.keys);
                let Some(to) = counted.to else { return Ok(true) };
                rest.start = to;
            } else {
                self.has_used_index = true;
                self.counted = self.scan.database.count_within(rest, self.scan.revision)?;
            }
        }
    }

    fn finish(self) -> Result<Ended, ReadError> {
        let Self { request, mut scan, selection, .. } = self;
        let Selections { keys, tail, more, count } = selection.finish();
        let newest = match revision_of(request.revision) {
            Some(_) => scan.database.revision().max(scan.revision),
            None => scan.revision,
        };
        let mut bytes = keys.iter().map(|selected| selected.bytes).sum();
        let mut tail_keys = 0;
        if let Some(Tail { first, keys, bytes: tail_bytes }) = tail {
            let end = key_range(&request.key, &request.range_end).end();
            scan.rest = Some(Interval { start: first, end });
            (tail_keys, bytes) = (keys, bytes + tail_bytes);
        }
        let kept_bytes = keys.iter().map(Selected::memory).sum();
        let mut rest =
            RangeRest { request, scan, selected: keys.into(), kept_bytes, tail_keys, bytes };
        let kvs = rest.next_selected()?;
        rest.bytes -= prost::encoding::message::encoded_len_repeated(2, &kvs);
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        let response = RangeResponse { header: ResponseHeader::at(newest), kvs, more, count };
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

    pub fn has_ended(&self) -> bool {
        self.selected.is_empty() && self.tail_keys == 0
    }

    /// The next keys; none if the work is done before one is found. May wait for the disk.
    pub fn next_part(&mut self, work: &Work) -> Result<Vec<KeyValue>, ReadError> {
        if !self.selected.is_empty() {
            return self.next_selected();
        }
        let (mut kvs, mut bytes) = (Vec::new(), 0);
        let _ = self.scan.read_on(work, None, |key, version| {
            if bytes >= PART_BYTES || self.tail_keys == 0 {
                return ControlFlow::Break(());
            }
            if let Some(version) = version.filter(|version| self.request.passes(version)) {
                let kv = self.request.returned(version).message(Bytes::copy_from_slice(key));
                bytes += size_of::<KeyValue>() + kv.key.len() + kv.value.len();
                self.tail_keys -= 1;
                kvs.push(kv);
            }
            ControlFlow::Continue(())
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
                self.scan.look_up(&kv.key, |it| kv.value = Bytes::copy_from_slice(it.value))?;
            }
            bytes += length;
            kvs.push(kv);
        }
        Ok(kvs)
    }
}

impl Scan {
    fn look_up(&self, key: &[u8], visit: impl FnOnce(&Version<'_>)) -> Result<(), ReadError> {
        let view = reader::view(&self.database, None, self.revision);
        if let Some(record) = view.get_on_disk(key, Some(self.revision))? {
            visit(&record.version()?);
        }
        Ok(())
    }

    /// Passes keys to `visit`, without a version if they do not exist at the revision. Returns `Break` at the
    /// first key from `stop` on, or at the one for which `visit` returns it: the scan continues with that key.
    fn read_on(
        &mut self,
        work: &Work,
        stop: Option<&[u8]>,
        mut visit: impl FnMut(&[u8], Option<&Version<'_>>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, ReadError> {
        let Some(rest) = self.rest.as_mut().filter(|rest| !rest.is_empty()) else {
            self.rest = None;
            return Ok(ControlFlow::Continue(()));
        };
        let view = reader::view(&self.database, None, self.revision);
        let mut versions = view.versions(rest.end.as_deref());
        versions.seek(&rest.start);
        let (mut keys, mut past_bytes) = (0, 0);
        while let Some(newest) = versions.get()? {
            let ended = if stop.is_some_and(|stop| newest.key >= stop) {
                Some(ControlFlow::Break(()))
            } else if keys > 0 && !work.permits(keys, versions.bytes() + past_bytes) {
                Some(ControlFlow::Continue(()))
            } else {
                let record = view.as_of(&newest, self.revision, &mut past_bytes)?;
                let version = record.as_ref().map(|record| record.version()).transpose()?;
                Some(visit(newest.key, version.as_ref())).filter(ControlFlow::is_break)
            };
            if let Some(flow) = ended {
                rest.start = Bytes::copy_from_slice(newest.key);
                return Ok(flow);
            }
            keys += 1;
            versions.next_key();
        }
        self.rest = None;
        Ok(ControlFlow::Continue(()))
    }
}
