//! The file that a log syncs. It is the same for both libraries, so only their use of it differs.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// What the id and the frame of an empty command take.
const RECORD_BYTES: usize = 32;
const PAGE_BYTES: usize = 4 << 10;
const FILE_BYTES: usize = 4 << 20;

/// A ring of records that are never read. It is written in advance, so that a sync changes no metadata.
pub struct Disk {
    file: File,
    offset: usize,
}

impl Disk {
    pub fn create(directory: &Path) -> io::Result<Self> {
        let file = tempfile::tempfile_in(directory)?;
        // After one large write, Linux would cache the file in large pages, and walk a whole one with each sync.
        for offset in (0..FILE_BYTES).step_by(PAGE_BYTES) {
            file.write_all_at(&[0; PAGE_BYTES], offset as u64)?;
        }
        file.sync_all()?;
        Ok(Self { file, offset: 0 })
    }

    /// Makes so many records durable, and at least one.
    pub fn sync(&mut self, records: usize) -> io::Result<()> {
        let bytes = vec![1; records.max(1) * RECORD_BYTES];
        if self.offset + bytes.len() > FILE_BYTES {
            self.offset = 0;
        }
        self.file.write_all_at(&bytes, self.offset as u64)?;
        self.offset += bytes.len();
        self.file.sync_data()
    }
}
