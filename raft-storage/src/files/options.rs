//! The settings of a log in files.

/// Disk usage of a [`FileLogStore`](super::FileLogStore). No value weakens durability.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileLogOptions {
    /// The size of a segment. Space is freed in units of this.
    pub segment_bytes: u64,
    /// Segments that are kept for reuse once the log has needed them. A log within their size is written at
    /// full speed; further segments are removed when they hold no entry any more.
    pub segments_min: usize,
}

impl Default for FileLogOptions {
    fn default() -> Self {
        Self { segment_bytes: 16 << 20, segments_min: 8 }
    }
}
