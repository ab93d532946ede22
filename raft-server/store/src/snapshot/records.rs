//! The records of one frame.

use super::format::{FRAME_BYTES, FRAME_BYTES_MAX, Section};
use super::writer::Writer;
use crate::error::ReadError;

/// The records of one frame while they are collected.
pub(super) struct Records {
    pub(super) section: Section,
    pub(super) count: u64,
    /// Encoded.
    pub(super) bytes: Vec<u8>,
}

impl Records {
    pub(super) const fn new(section: Section) -> Self {
        Self { section, count: 0, bytes: Vec::new() }
    }

    /// Whether the next record belongs to the next frame.
    pub(super) const fn is_full(&self) -> bool {
        self.bytes.len() >= FRAME_BYTES
    }

    pub(super) fn append(&mut self, key: &[u8], value: &[u8]) -> Result<(), ReadError> {
        let encoded = Writer::record(key, value, &mut self.bytes);
        if encoded.is_none() || self.bytes.len() > FRAME_BYTES_MAX {
            let detail = format!(
                "a record with a key of {} bytes and a value of {} bytes is too long for a snapshot",
                key.len(),
                value.len()
            );
            return Err(ReadError::Corrupt { detail });
        }
        self.count += 1;
        Ok(())
    }
}
