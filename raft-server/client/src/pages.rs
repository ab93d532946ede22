//! The pages of a range without a limit. A node returns one page for each request.

use raft_server_protocol::commands::{
    KeyRange, RangeRequest, RangeResult, Revision, StoreRefusal, TxnOp, TxnOpResult,
};

use crate::error::Error;

/// How often a read begins again because its revision cannot be read.
pub(crate) const RESTARTS_MAX: u32 = 5;

/// The request for the page that follows `read`, whose pages have this revision. `None` if the range is complete, or
/// has a limit.
pub(crate) fn next_page(
    request: &RangeRequest,
    revision: Revision,
    read: &RangeResult,
) -> Option<RangeRequest> {
    let last = read.kvs.last().filter(|_| read.more && request.limit.is_none())?;
    Some(RangeRequest {
        range: request.range.after(&last.key),
        revision: request.revision.or(Some(revision)),
        ..request.clone()
    })
}

/// Adds the next page to those that are read.
pub(crate) fn append(read: &mut RangeResult, mut page: RangeResult) -> Result<(), Error> {
    if page.more && page.kvs.is_empty() {
        return Err(Error::Protocol("a page without keys is not the last one".to_owned()));
    }
    read.kvs.append(&mut page.kvs);
    read.more = page.more;
    read.count = (!page.more).then_some(read.kvs.len() as u64);
    Ok(())
}

/// Whether a read of the newest state may begin again after this error: its revision was compacted between two pages,
/// or a page was requested from a node that lags.
pub(crate) const fn may_restart(request: &RangeRequest, error: &Error) -> bool {
    request.revision.is_none()
        && matches!(
            error,
            Error::Refused(StoreRefusal::Compacted { .. } | StoreRefusal::FutureRevision { .. })
        )
}

/// The operations that a transaction has applied, with their results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Applied<'a> {
    pub(crate) operations: &'a [TxnOp],
    pub(crate) results: &'a [TxnOpResult],
    /// The revision of the store afterwards.
    pub(crate) revision: Revision,
}

impl Applied<'_> {
    /// Whether the transaction has changed the store.
    pub(crate) fn has_written(self) -> bool {
        self.written().next().is_some()
    }

    /// The revision at which these keys are as the operation at `place` has seen them. There is none if the transaction
    /// has changed them both before and after that operation.
    pub(crate) fn revision_seen(self, place: usize, keys: &KeyRange) -> Option<Revision> {
        let changes = self.written().filter(|(_, written)| overlap(written, keys));
        let (earlier, later): (Vec<_>, Vec<_>) = changes.partition(|(at, _)| *at < place);
        if later.is_empty() {
            Some(self.revision)
        } else {
            earlier.is_empty().then(|| Revision(self.revision.get().saturating_sub(1)))
        }
    }

    /// The place and the keys of each operation that has changed the store.
    fn written(self) -> impl Iterator<Item = (usize, KeyRange)> {
        let pairs = self.operations.iter().zip(self.results).enumerate();
        pairs.filter_map(|(place, pair)| match pair {
            (TxnOp::Put(put), _) => Some((place, KeyRange::Key(put.key.clone()))),
            (TxnOp::DeleteRange(delete), TxnOpResult::DeleteRange(deleted)) => {
                (deleted.count > 0).then(|| (place, delete.range.clone()))
            }
            (TxnOp::DeleteRange(_) | TxnOp::Range(_), _) => None,
        })
    }
}

fn overlap(one: &KeyRange, other: &KeyRange) -> bool {
    let begins_before_end =
        |one: &KeyRange, other: &KeyRange| other.end().is_none_or(|end| *one.start() < end);
    begins_before_end(one, other) && begins_before_end(other, one)
}
