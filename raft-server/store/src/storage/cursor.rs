//! Iterates over the newest versions of keys in their order; staged ones hide those on disk.

use std::collections::btree_map;
use std::iter::Peekable;
use std::ops::Bound;

use bytes::Bytes;
use rocksdb::DBRawIteratorWithThreadMode;

use super::staged::{Change, Newest};
use crate::error::ReadError;
use crate::format::engine::Db;
use crate::format::layout::Version;

/// A position among the newest versions.
pub(crate) struct Cursor<'a> {
    disk: DBRawIteratorWithThreadMode<'a, Db>,
    newest: &'a Newest,
    staged: Peekable<btree_map::Range<'a, Bytes, Change>>,
    /// Staged records at or above this key are outside the range. RocksDB bounds those on disk.
    end: Option<&'a [u8]>,
    position: Position,
}

/// Which layers contain the record under the cursor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Disk,
    Staged,
    /// Staged, and a record on disk has the same key.
    Both,
    End,
}

impl<'a> Cursor<'a> {
    /// A cursor over an iterator that ends before `end`. It has no position before a seek.
    pub(crate) fn new(
        disk: DBRawIteratorWithThreadMode<'a, Db>,
        newest: &'a Newest,
        end: Option<&'a [u8]>,
    ) -> Self {
        let staged = newest.range::<[u8], _>((Bound::Unbounded, Bound::Unbounded)).peekable();
        Self { disk, newest, staged, end, position: Position::End }
    }

    /// Moves to the first record at or above `key`.
    pub(crate) fn seek(&mut self, key: &[u8]) -> Result<(), ReadError> {
        self.disk.seek(key);
        if !self.newest.is_empty() {
            self.staged =
                self.newest.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).peekable();
        }
        self.settle()
    }

    /// Moves to the next record.
    pub(crate) fn next(&mut self) -> Result<(), ReadError> {
        self.step();
        self.settle()
    }

    /// The key and its version under the cursor; `None` past the last.
    pub(crate) fn get(&mut self) -> Result<Option<(&[u8], Version<'_>)>, ReadError> {
        Ok(match self.position {
            Position::Disk => match self.disk.item() {
                Some((key, record)) => Some((key, Version::decode(record)?)),
                None => None,
            },
            Position::Staged | Position::Both => {
                let staged = self.staged.peek();
                staged.and_then(|(key, change)| Some((&key[..], change.version()?)))
            }
            Position::End => None,
        })
    }

    /// Steps over the current record, in both layers if both contain it.
    fn step(&mut self) {
        if matches!(self.position, Position::Disk | Position::Both) {
            self.disk.next();
        }
        if matches!(self.position, Position::Staged | Position::Both) {
            self.staged.next();
        }
    }

    /// Finds the layer with the next record; skips records that a staged deletion hides.
    fn settle(&mut self) -> Result<(), ReadError> {
        loop {
            let (position, is_deleted) = self.lowest();
            self.position = position;
            if !is_deleted {
                break;
            }
            self.step();
        }
        if self.disk.valid() {
            return Ok(());
        }
        self.disk.status().map_err(|source| ReadError::io("iterating over the keys", source))
    }

    /// The layer with the lowest key, and whether that record is a staged deletion.
    fn lowest(&mut self) -> (Position, bool) {
        let staged = match self.staged.peek() {
            Some((key, change)) if self.end.is_none_or(|end| &key[..] < end) => {
                Some((&key[..], change.set.is_none()))
            }
            Some(_) | None => None,
        };
        match (self.disk.key(), staged) {
            (None, None) => (Position::End, false),
            (Some(_), None) => (Position::Disk, false),
            (None, Some((_, deleted))) => (Position::Staged, deleted),
            (Some(disk), Some((staged, deleted))) => match disk.cmp(staged) {
                std::cmp::Ordering::Less => (Position::Disk, false),
                std::cmp::Ordering::Equal => (Position::Both, deleted),
                std::cmp::Ordering::Greater => (Position::Staged, deleted),
            },
        }
    }
}
