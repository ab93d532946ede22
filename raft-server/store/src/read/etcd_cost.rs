//! The [cost](super::cost) of a command of version 3, and the size of its output.

use std::ops::ControlFlow;

use bytes::Bytes;
use raft_server_protocol::commands::{KeyRange, Revision, Rules, StoreRefusal};

use super::cost::{Cost, Returned, Scan};
use super::reader::{self, KvReader};
use super::work::Work;
use crate::error::{CallError, ReadError};
use crate::etcd_types::etcd::compare::CompareTarget;
use crate::etcd_types::etcd::range_request::SortTarget;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::etcd::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use crate::etcd_types::store::command::Op;
use crate::etcd_types::{key_range, revision_of};

/// What a command reads: ranges, and single keys that it returns. Most commands have none.
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "only the service uses it")]
pub struct CommandReads {
    /// Of each list of a transaction, with its comparisons. They may have another result when it is applied.
    branches: [Vec<Read>; 2],
    /// The most that its ranges may return of what it writes itself.
    own_bytes: u64,
    /// It is refused if it may return more of what the store has.
    bytes_max: Option<u64>,
}

struct Read {
    range: KeyRange,
    revision: Option<Revision>,
    returned: Returned,
}

impl CommandReads {
    /// The reads of one operation.
    pub fn of(op: &Op) -> Self {
        let mut reads = Self::default();
        if let Op::Put(put) = op {
            reads.branches[0].extend(Read::of_put(put));
        } else if let Op::DeleteRange(delete) = op {
            reads.branches[0].extend(Read::of_delete(delete));
        } else if let Op::Txn(txn) = op {
            return Self::of_txn(txn);
        }
        reads
    }

    /// The reads of both branches of a transaction.
    pub fn of_txn(txn: &TxnRequest) -> Self {
        let (mut branches, mut own_bytes) = ([Vec::new(), Vec::new()], 0);
        for (reads, ops) in branches.iter_mut().zip([&txn.success, &txn.failure]) {
            add_comparisons(txn, reads);
            let written = add_list(ops, reads);
            let returning = reads.iter().filter(|read| read.returned.keys > 0).count();
            own_bytes = own_bytes.max(written * returning as u64);
        }
        Self { branches, own_bytes, bytes_max: None }
    }

    /// Lets the estimate refuse the command, if either branch may return more than this.
    #[must_use]
    pub fn refused_above(self, bytes_max: u64) -> Self {
        Self { bytes_max: Some(bytes_max), ..self }
    }

    fn output_bytes(&self, of_store: u64, reader: &KvReader) -> Result<u64, StoreRefusal> {
        if let Some(bytes_max) = self.bytes_max.filter(|it| of_store > *it) {
            return Err(StoreRefusal::TooLarge { bytes_max });
        }
        let bytes_max = Rules::V3.output_bytes_max.min(reader.memory_bounds().output_bytes_max);
        Ok((of_store + self.own_bytes).min(bytes_max))
    }

    /// Whether its work depends on the content of the store.
    pub fn has_ranges(&self) -> bool {
        self.branches.iter().flatten().any(|read| !matches!(read.range, KeyRange::Key(_)))
    }
}

impl KvReader {
    /// The size of the output of a command at present, if it has no ranges, its keys are in memory, and it is not refused.
    pub fn output_bytes_in_memory(&self, reads: &CommandReads) -> Result<Option<u64>, ReadError> {
        let mut bytes_max = 0;
        for branch in &reads.branches {
            let mut bytes = 0;
            for Read { range, revision, returned } in branch {
                let (KeyRange::Key(key), None) = (range, revision) else { return Ok(None) };
                let found = self.newest_in_memory(key, |record, _| {
                    record.map_or(Ok(0), |it| Ok(returned.bytes_of(key, it.version()?.value)))
                })?;
                let Some((_, of_key)) = found else { return Ok(None) };
                bytes += of_key;
            }
            bytes_max = bytes.max(bytes_max);
        }
        Ok(reads.output_bytes(bytes_max, self).ok())
    }

    /// The size of the output of a command at present. It is refused if it is too much work for the log. May wait
    /// for the disk.
    pub fn output_bytes(&self, reads: &CommandReads, work: &Work) -> Result<u64, CallError> {
        let database = self.database();
        let (snapshot, state, _hold) = database.held_snapshot()?;
        let view = reader::view(&database, Some(&snapshot), state.compact_revision);
        let mut bytes_max = 0;
        for branch in &reads.branches {
            let mut cost = Cost::new(&Rules::V3, view, state, work);
            for Read { range, revision, returned } in branch {
                let scan = Scan::returning(range, *revision, *returned);
                if let ControlFlow::Break(refusal) = cost.add(scan)? {
                    return Err(refusal.into());
                }
            }
            bytes_max = cost.output_bytes().max(bytes_max);
        }
        Ok(reads.output_bytes(bytes_max, self)?)
    }
}

impl Read {
    /// `None` if it has one key, and does not return it.
    fn new(key: &Bytes, range_end: &Bytes, returned: Returned) -> Option<Self> {
        let counts = returned.keys > 0 || !range_end.is_empty();
        counts.then(|| Self { range: key_range(key, range_end), revision: None, returned })
    }

    fn of_put(put: &PutRequest) -> Option<Self> {
        Self::new(&put.key, &Bytes::new(), previous(put.prev_kv))
    }

    fn of_delete(delete: &DeleteRangeRequest) -> Option<Self> {
        Self::new(&delete.key, &delete.range_end, previous(delete.prev_kv))
    }
}

const fn previous(prev_kv: bool) -> Returned {
    Returned { keys: if prev_kv { u64::MAX } else { 0 }, has_values: true, are_first: true }
}

fn add_comparisons(txn: &TxnRequest, reads: &mut Vec<Read>) {
    let read = |it: &Compare| {
        let has_values = it.target() == CompareTarget::Value;
        Read::new(&it.key, &it.range_end, Returned { has_values, ..Returned::default() })
    };
    reads.extend(txn.compare.iter().filter_map(read));
}

/// Both lists of a nested transaction count. Returns the bytes that it puts.
fn add_list(ops: &[RequestOp], reads: &mut Vec<Read>) -> u64 {
    let mut written = 0;
    for request in ops.iter().filter_map(|op| op.request.as_ref()) {
        match request {
            Request::RequestPut(put) => {
                written += Rules::weight(&put.key, &put.value);
                reads.extend(Read::of_put(put));
            }
            Request::RequestDeleteRange(delete) => reads.extend(Read::of_delete(delete)),
            Request::RequestRange(range) => {
                let limit = u64::try_from(range.limit).ok().filter(|limit| *limit > 0);
                let keys = if range.count_only { 0 } else { limit.unwrap_or(u64::MAX) };
                let are_first = !range.is_sorted() && !range.has_filters();
                let has_values = !range.keys_only || range.sort_target() == SortTarget::Value;
                let returned = Returned { keys, has_values, are_first };
                let read = Read::new(&range.key, &range.range_end, returned);
                reads.extend(
                    read.map(|read| Read { revision: revision_of(range.revision), ..read }),
                );
            }
            Request::RequestTxn(nested) => {
                add_comparisons(nested, reads);
                written += add_list(&nested.success, reads) + add_list(&nested.failure, reads);
            }
        }
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_types::etcd::RangeRequest;
    use crate::etcd_types::etcd::range_request::SortOrder;
    use crate::read::work::Waiting;
    use crate::test_store::TestStore;

    fn txn(success: Request, failure: Request) -> CommandReads {
        let [success, failure] = [success, failure].map(|it| vec![RequestOp { request: Some(it) }]);
        CommandReads::of(&Op::Txn(TxnRequest { compare: Vec::new(), success, failure }))
    }

    fn range(range_end: &'static str, limit: i64) -> Request {
        let (key, range_end) = ("k0".into(), range_end.into());
        Request::RequestRange(RangeRequest { key, range_end, limit, ..Default::default() })
    }

    #[test]
    fn output_is_that_of_the_larger_branch_and_deleted_keys_count_as_work() {
        let mut store = TestStore::new();
        store.put_all((0..10).map(|number| format!("k{number}")), "value");
        let (reader, each) = (store.reader(), Rules::weight(b"k0", b"value"));
        let within = |reads: &CommandReads, keys| {
            let work = Work { keys, bytes: u64::MAX, waiting: Waiting::default() };
            reader.output_bytes(reads, &work).ok()
        };
        let (one, ranges) = (txn(range("", 0), range("", 0)), txn(range("l", 3), range("k5", 0)));
        assert_eq!(reader.output_bytes_in_memory(&one).unwrap(), Some(each));
        assert_eq!(reader.output_bytes_in_memory(&ranges).unwrap(), None);
        assert_eq!(within(&ranges, 11), Some(5 * each));
        store.delete(KeyRange::all());
        let put = PutRequest { key: "k0".into(), value: "value".into(), ..Default::default() };
        let ops = [Request::RequestPut(put), range("", 0), range("", 0)];
        let success = ops.map(|it| RequestOp { request: Some(it) }).into();
        let own = CommandReads::of(&Op::Txn(TxnRequest { success, ..Default::default() }));
        assert_eq!(within(&own, 11), Some(2 * each), "it reads what it has written");
        assert_eq!([11, 9].map(|keys| within(&ranges, keys)), [Some(0), None]);
    }

    #[test]
    fn sorted_or_filtered_range_may_return_its_largest_keys() {
        let mut store = TestStore::new();
        store.put("k0", "");
        store.put("k1", &"v".repeat(1000));
        let first =
            RangeRequest { key: "k".into(), range_end: "l".into(), limit: 1, ..Default::default() };
        let sorted = RangeRequest { sort_order: SortOrder::Descend.into(), ..first.clone() };
        let filtered = RangeRequest { min_mod_revision: 2, ..first.clone() };
        let bytes = [first, sorted, filtered].map(|it| {
            let reads = txn(Request::RequestRange(it), range("", 0));
            store.reader().output_bytes(&reads, &Work::of_version3(&Waiting::default())).unwrap()
        });
        let least = Rules::weight(b"k0", b"");
        assert_eq!(bytes, [least, least + 1000, least + 1000]);
    }
}
