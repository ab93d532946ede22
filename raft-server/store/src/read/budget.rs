//! Counts what one command may still visit, stage and return.

use raft_server_protocol::commands::{Rules, StoreRefusal};

use crate::format::memory_bounds::{CHANGED_KEY_BYTES, COPIES, MemoryBounds, RETURNED_KEY_BYTES};

/// [`Rules::weight`], for a value that is not read.
pub(crate) const fn weight(key: &[u8], value_bytes: usize) -> u64 {
    Rules::weight(key, &[]) + value_bytes as u64
}

/// The budget of one command. Whether it suffices depends on the command, the replicated state, the
/// [`Rules`] and the bounds in its entry alone: not on what other commands have staged, what is flushed, or which
/// superseded versions are still on disk.
#[derive(Debug)]
pub(crate) struct Budget {
    rules: &'static Rules,
    keys_left: u64,
    staged_bytes_left: u64,
    output_bytes_left: u64,
    bounds: MemoryBounds,
    /// What counts for each of these bounds so far.
    output_bytes: u64,
    work_bytes: u64,
    /// Beyond it the output is only counted. It is a setting of this node, and refuses nothing.
    kept_bytes_max: u64,
}

impl Budget {
    /// The full budget of a command.
    pub(crate) const fn new(rules: &'static Rules, bounds: MemoryBounds) -> Self {
        Self {
            rules,
            keys_left: rules.visited_keys_max,
            staged_bytes_left: rules.staged_bytes_max,
            output_bytes_left: rules.output_bytes_max,
            bounds,
            output_bytes: 0,
            work_bytes: 0,
            kept_bytes_max: u64::MAX,
        }
    }

    /// The same, for an output that is built only up to this size.
    pub(crate) const fn keeping(self, kept_bytes_max: u64) -> Self {
        Self { kept_bytes_max, ..self }
    }

    /// Whether the output so far is built.
    pub(crate) const fn keeps_output(&self) -> bool {
        self.output_bytes <= self.kept_bytes_max
    }

    /// How much more of the output is built.
    pub(crate) const fn kept_bytes_left(&self) -> u64 {
        self.kept_bytes_max.saturating_sub(self.output_bytes)
    }

    /// The rules that the command is applied by.
    pub(crate) const fn rules(&self) -> &'static Rules {
        self.rules
    }

    /// Counts one visited key.
    pub(crate) fn charge_key(&mut self) -> Result<(), StoreRefusal> {
        let refusal = StoreRefusal::TooManyKeys { keys_max: self.rules.visited_keys_max };
        self.keys_left = self.keys_left.checked_sub(1).ok_or(refusal)?;
        Ok(())
    }

    /// Counts a version of a key that is to be staged.
    pub(crate) fn charge_staged(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreRefusal> {
        let refusal = StoreRefusal::TooLarge { bytes_max: self.rules.staged_bytes_max };
        let bytes = Rules::weight(key, value);
        self.staged_bytes_left = self.staged_bytes_left.checked_sub(bytes).ok_or(refusal)?;
        self.work_bytes += CHANGED_KEY_BYTES;
        self.charge_copies(key)
    }

    /// Counts bytes that are staged, and that the size of the command does not bound.
    pub(crate) fn charge_copies(&mut self, bytes: &[u8]) -> Result<(), StoreRefusal> {
        self.work_bytes += COPIES * bytes.len() as u64;
        self.check_work(0)
    }

    /// Checks that the command may hold so many bytes beside its changes.
    pub(crate) const fn check_work(&self, bytes: u64) -> Result<(), StoreRefusal> {
        check(self.work_bytes + bytes, self.bounds.work_bytes_max)
    }

    /// Checks that the output may grow by so many bytes of memory.
    pub(crate) const fn check_output(&self, bytes: u64) -> Result<(), StoreRefusal> {
        check(self.output_bytes + bytes, self.bounds.output_bytes_max)
    }

    /// Counts a key that is to be part of the output.
    pub(crate) fn charge_output(
        &mut self,
        key: &[u8],
        value_bytes: usize,
    ) -> Result<(), StoreRefusal> {
        self.charge_outputs(1, (key.len() + value_bytes) as u64)
    }

    /// The same for several keys, whose keys and values have these bytes together.
    pub(crate) fn charge_outputs(&mut self, keys: u64, bytes: u64) -> Result<(), StoreRefusal> {
        let refusal = StoreRefusal::TooLarge { bytes_max: self.rules.output_bytes_max };
        let weight = keys * Rules::weight(&[], &[]) + bytes;
        self.output_bytes_left = self.output_bytes_left.checked_sub(weight).ok_or(refusal)?;
        self.output_bytes += keys * RETURNED_KEY_BYTES + bytes;
        self.check_output(0)
    }
}

const fn check(bytes: u64, bytes_max: u64) -> Result<(), StoreRefusal> {
    if bytes > bytes_max { Err(StoreRefusal::TooLarge { bytes_max }) } else { Ok(()) }
}
