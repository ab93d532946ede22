//! Parts of the index of changes in memory, sorted by key, for watches that catch up.
//!
//! After a failover many watches continue at about the same revision, and most of them have few events. The first one
//! reads a block, and each further one searches it for its keys.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_server_protocol::commands::Revision;

use crate::error::ReadError;
use crate::etcd_types::Interval;
use crate::etcd_types::store::Change;

/// A block ends with the revision in which it reaches one of these.
const BLOCK_CHANGES: usize = if cfg!(test) { 16 } else { 20_000 };
const BLOCK_BYTES: usize = 8 << 20;
/// The changes of some keys are sorted if they are at most one in so many.
const SORTED_SHARE: usize = 8;
/// The memory of all blocks but the one that was read last.
const KEPT_BYTES_MAX: usize = if cfg!(test) { 64 << 10 } else { 64 << 20 };

/// The blocks of one database.
#[derive(Debug)]
pub(crate) struct ChangeBlocks {
    kept: Mutex<Kept>,
    bytes_max: AtomicUsize,
}

impl Default for ChangeBlocks {
    fn default() -> Self {
        Self { kept: Mutex::default(), bytes_max: KEPT_BYTES_MAX.into() }
    }
}

#[derive(Default, Debug)]
struct Kept {
    /// By their first revisions, with the value of `uses` at their last use. They may overlap.
    blocks: BTreeMap<Revision, (Arc<ChangeBlock>, u64)>,
    /// The first revisions by those values.
    by_use: BTreeMap<u64, Revision>,
    bytes: usize,
    uses: u64,
    /// The value of `uses` at the last [`ChangeBlocks::drop_if_unused`].
    uses_before: u64,
}

/// All changes of consecutive revisions.
#[derive(Debug)]
pub(crate) struct ChangeBlock {
    pub(crate) last: Revision,
    changes: Vec<(Revision, Change)>,
    /// The places of the changes, in the order of their keys.
    by_key: Vec<usize>,
    bytes: usize,
}

/// Receives changes in their order, until it breaks.
type Visitor<'a> = &'a mut dyn FnMut(Revision, Change) -> ControlFlow<()>;

impl ChangeBlocks {
    /// A block with the revision `from`. For a new one, `read` visits the changes from there up to a revision at
    /// most, and returns the last one that it has visited.
    pub(crate) fn block(
        &self,
        (from, up_to): (Revision, Revision),
        read: impl FnOnce(Revision, Visitor<'_>) -> Result<Revision, ReadError>,
    ) -> Result<Arc<ChangeBlock>, ReadError> {
        let up_to = {
            let mut kept = self.kept();
            if let Some(block) = kept.find(from) {
                return Ok(block);
            }
            let next = kept.blocks.range(from..).next();
            next.map_or(up_to, |(first, _)| first.previous().min(up_to))
        };
        let block = Arc::new(ChangeBlock::read(|visit| read(up_to, visit))?);
        let evicted = self.kept().insert(from, &block, self.bytes_max.load(Ordering::Relaxed));
        drop(evicted);
        Ok(block)
    }

    /// Lowers the memory of the blocks, from the next one on.
    pub(super) fn limit(&self, bytes_max: usize) {
        self.bytes_max.fetch_min(bytes_max, Ordering::Relaxed);
    }

    /// Whether a block with this revision is in memory.
    pub(crate) fn has(&self, revision: Revision) -> bool {
        self.kept().find(revision).is_some()
    }

    /// Frees the memory if no block was used since the last call.
    pub(crate) fn drop_if_unused(&self) {
        let mut kept = self.kept();
        if std::mem::replace(&mut kept.uses_before, 0) != kept.uses {
            kept.uses_before = kept.uses;
            return;
        }
        let unused = std::mem::take(&mut *kept);
        drop(kept);
        drop(unused);
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Kept {
    fn find(&mut self, revision: Revision) -> Option<Arc<ChangeBlock>> {
        let found = self.blocks.range_mut(..=revision).next_back();
        let (first, (block, used)) = found.filter(|(_, (block, _))| block.last >= revision)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(used, self.uses));
        self.by_use.insert(self.uses, *first);
        Some(Arc::clone(block))
    }

    /// Returns the blocks that it has replaced.
    fn insert(
        &mut self,
        first: Revision,
        block: &Arc<ChangeBlock>,
        bytes_max: usize,
    ) -> Vec<Arc<ChangeBlock>> {
        let mut evicted = Vec::from_iter(self.remove(first));
        while self.bytes > bytes_max
            && let Some((_, &oldest)) = self.by_use.first_key_value()
        {
            evicted.extend(self.remove(oldest));
        }
        self.uses += 1;
        self.bytes += block.bytes;
        self.by_use.insert(self.uses, first);
        self.blocks.insert(first, (Arc::clone(block), self.uses));
        evicted
    }

    fn remove(&mut self, first: Revision) -> Option<Arc<ChangeBlock>> {
        let (block, used) = self.blocks.remove(&first)?;
        self.by_use.remove(&used);
        self.bytes -= block.bytes;
        Some(block)
    }
}

impl ChangeBlock {
    fn read(
        visit_all: impl FnOnce(Visitor<'_>) -> Result<Revision, ReadError>,
    ) -> Result<Self, ReadError> {
        let (mut changes, mut bytes) = (Vec::new(), 2 * size_of::<Self>());
        let last = visit_all(&mut |at, change| {
            bytes +=
                size_of::<(usize, Revision, Change)>() + change.key.len() + change.version.len();
            changes.push((at, change));
            let is_full = changes.len() >= BLOCK_CHANGES || bytes >= BLOCK_BYTES;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        changes.shrink_to_fit();
        let mut by_key: Vec<_> = (0..changes.len()).collect();
        by_key.sort_unstable_by_key(|place| &changes[*place].1.key);
        Ok(Self { last, changes, by_key, bytes })
    }

    /// The changes from a revision on, in the order in which they were made: those of some keys, and maybe others.
    pub(crate) fn changes_of(
        &self,
        keys: &Interval,
        from: Revision,
    ) -> impl Iterator<Item = &(Revision, Change)> {
        let first = self.changes.partition_point(|(at, _)| *at < from);
        let of_keys = &self.by_key[keys.within(&self.by_key, |it| &self.changes[*it].1.key)];
        // A caller may need only the first few of many.
        let (mut places, all) = if of_keys.len() > self.changes.len() / SORTED_SHARE {
            (Vec::new(), &self.changes[first..])
        } else {
            (of_keys.iter().copied().filter(|place| *place >= first).collect(), &[][..])
        };
        places.sort_unstable();
        places.into_iter().map(|place| &self.changes[place]).chain(all)
    }
}
