//! Reading entries.

use std::sync::Arc;

use raft_core::ports::{LogReader, StoreError};
use raft_core::{Entry, LogIndex};

use super::shared::Shared;
use crate::frame::{self, Frame};

/// Reads durable entries concurrently with the writer. Keeps the directory locked, like the store.
#[derive(Debug)]
pub(super) struct FileLogReader {
    pub(super) shared: Arc<Shared>,
}

impl LogReader for FileLogReader {
    fn read(
        &mut self,
        from: LogIndex,
        last: LogIndex,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, StoreError> {
        self.shared.poison.check()?;
        let runs = {
            let index = self.shared.index();
            if from <= index.base() {
                return Ok(Vec::new());
            }
            index.covering(from, last, bytes_max)
        };
        // The runs keep their segments from being written again.
        let mut entries = Vec::new();
        let mut weight_bytes = 0_u64;
        for (run, end) in runs {
            if run.is_damaged {
                let substitute = self.shared.index().substitutes.get(&run.first).cloned();
                let Some(entry) = substitute.filter(|entry| entry.index() >= from) else { break };
                weight_bytes = weight_bytes.saturating_add(entry.weight_bytes());
                entries.push(entry);
                if weight_bytes >= bytes_max {
                    break;
                }
                continue;
            }
            let bytes = run.segment.read(run.from, run.to)?;
            let mut rest = &bytes[..];
            let mut next = run.first;
            while next < end && next <= last {
                let Some(frame) = Frame::split_off(next, rest) else {
                    return Err(frame::damaged(next, "its segment ends before it is complete"));
                };
                rest = &rest[frame.len_bytes()..];
                next = next.next();
                if frame.index() < from {
                    continue;
                }
                let entry = frame.check()?.entry()?;
                weight_bytes = weight_bytes.saturating_add(entry.weight_bytes());
                entries.push(entry);
                if weight_bytes >= bytes_max {
                    return Ok(entries);
                }
            }
        }
        Ok(entries)
    }
}
