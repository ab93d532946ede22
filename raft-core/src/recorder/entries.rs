//! The recorded form of entries. Most are a command with the id after the previous one, and take its length alone.

use alloc::vec::Vec;

use crate::entries::Entries;
use crate::entry::{Entry, Payload};
use crate::recorded::{Decoder, Encoder, Malformed, Recorded};
use crate::types::LogId;

/// The numbers that a command does not begin with are odd. This one is followed by the id of the entry.
const OTHER_ID: u64 = 1;
const EMPTY: u64 = 3;
const MEMBERSHIP: u64 = 5;

impl Recorded for Entry {
    #[inline]
    fn put(&self, to: &mut Encoder) {
        if self.id != core::mem::replace(&mut to.context.next_entry, after(self.id)) {
            to.number(OTHER_ID);
            self.id.put(to);
        }
        match &self.payload {
            Payload::Command(command) => to.command(command, Some(self.id.index)),
            Payload::Empty => to.number(EMPTY),
            Payload::Membership(membership) => {
                to.number(MEMBERSHIP);
                membership.put(to);
            }
        }
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let (id, number) = match from.number()? {
            OTHER_ID => (LogId::take(from)?, from.number()?),
            number => (from.context.next_entry, number),
        };
        from.context.next_entry = after(id);
        let payload = match number {
            EMPTY => Payload::Empty,
            MEMBERSHIP => Payload::Membership(Recorded::take(from)?),
            even if even % 2 == 0 => Payload::Command(from.command(even)?),
            _ => return Err(Malformed),
        };
        Ok(Self { id, payload })
    }
}

impl Recorded for Entries {
    fn put(&self, to: &mut Encoder) {
        to.number(self.len() as u64);
        self.iter().for_each(|entry| entry.put(to));
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        Vec::<Entry>::take(from).map(Self::from)
    }
}

const fn after(id: LogId) -> LogId {
    LogId::new(id.term, id.index.next())
}
