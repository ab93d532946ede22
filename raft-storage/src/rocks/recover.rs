//! Reading the log once, when it is opened: the entries after its summary.

use raft_core::ports::StoreError;
use raft_core::{LogId, LogIndex, Recovered, TermRuns};

use super::{Shared, keys};
use crate::change::BaseRecord;
use crate::recovery::{self, contradiction, gap};

impl Shared {
    /// Reads the records after the summary, verifies their checksums, and checks that entries are
    /// contiguous. Those before are verified when they are read.
    ///
    /// One record is in memory at a time. Nothing is written, so a crash during recovery has no
    /// effect. Returns the bytes of the entries that were read, too.
    pub(super) fn recover(&self) -> Result<(Recovered, u64), StoreError> {
        let BaseRecord { base, membership } = self.small_record(keys::BASE)?.unwrap_or_default();
        let mut recovered = Recovered {
            hard_state: self.small_record(keys::HARD_STATE)?.unwrap_or_default(),
            base,
            terms: TermRuns::starting_after(base),
            memberships: membership.into_iter().collect(),
            broken: self.small_record(keys::BROKEN)?,
        };
        self.check_base(base)?;
        if let Some((terms, memberships)) = self.summarized(base) {
            recovered.terms = terms;
            recovered.memberships.extend(memberships);
        }
        let summarized = recovered.terms.last();
        let read_bytes = self.recover_entries(&mut recovered)?;
        recovery::check(&recovered)?;
        let last = recovered.terms.last();
        let directory = self.directory.name().display();
        tracing::info!(%directory, %base, %summarized, %last, "log recovered");
        Ok((recovered, read_bytes))
    }

    fn check_base(&self, base: LogId) -> Result<(), StoreError> {
        if base.index == LogIndex::ZERO {
            return Ok(());
        }
        match self.id_at(base.index)? {
            Some(found) if found == base => Ok(()),
            Some(found) => {
                Err(contradiction(format!("the base is {base}, but the entry there is {found}")))
            }
            None => Err(gap(base.index, base.index.next())),
        }
    }

    /// Reads the entries after those that are known. Returns their bytes.
    fn recover_entries(&self, recovered: &mut Recovered) -> Result<u64, StoreError> {
        let known = recovered.terms.last().index;
        let mut records = self.records_from(known);
        let mut read_bytes = 0;
        while let Some(record) = records.current()? {
            let expected = recovered.terms.last().index.next();
            if record.first() > expected {
                return Err(gap(expected, record.first()));
            }
            if record.first() < expected && record.first() > known {
                return Err(contradiction(format!(
                    "the record of entry {} overlaps the one before it",
                    record.first()
                )));
            }
            for frame in record.frames() {
                let frame = frame?;
                if frame.index() > known {
                    let frame = frame.check()?;
                    read_bytes += frame.len_bytes();
                    recovery::add_entry(&frame, recovered)?;
                }
            }
            records.advance();
        }
        Ok(read_bytes)
    }
}
