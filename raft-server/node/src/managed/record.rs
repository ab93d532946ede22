//! The record: the version of the state, and the sessions (thesis §6.3).
//!
//! The log alone decides which sessions exist. Their outputs are a cache: a node may lack one that another node has, so
//! no eviction depends on them.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{LogId, Prng};
use serde::{Deserialize, Serialize};

use super::envelope::{CommandId, Outcome};

/// These two belong to the format: all members must evict the same sessions.
const SESSIONS_OF_OWNER_MAX: usize = 10_000;
const SESSIONS_MAX: usize = 40_000;

/// Beyond it the older outputs are dropped, down to half of it.
const OUTPUT_BYTES_MAX: usize = 32 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// `None` before the first envelope. The record is empty then.
    pub(crate) version: Option<u32>,
    by_owner: BTreeMap<String, BTreeMap<u64, Session>>,
    sessions: usize,
    /// Orders the sessions by their last use. Indexes could not: they begin again in a restored cluster.
    uses: u64,
    output_bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
struct Session {
    serial: u64,
    last_use: u64,
    output: Option<Vec<u8>>,
}

impl Record {
    /// Opens a session, in place of the one that was unused for longest if there are too many.
    pub(crate) fn open(&mut self, owner: &str, at: LogId) -> u64 {
        if self.by_owner.get(owner).is_some_and(|own| own.len() >= SESSIONS_OF_OWNER_MAX) {
            self.evict(|other| other == owner);
        } else if self.sessions >= SESSIONS_MAX {
            self.evict(|_| true);
        }
        // With the term, a restored cluster does not repeat the id of a session that its backup lacks.
        let id = Prng::new(at.term.get()).next_u64().wrapping_add(at.index.get());
        self.uses += 1;
        self.by_owner.entry(owner.to_owned()).or_default().entry(id).or_insert_with(|| {
            self.sessions += 1;
            Session { serial: 0, last_use: self.uses, output: None }
        });
        id
    }

    /// The response to a command that must not be executed.
    pub(crate) fn response_to(&self, id: CommandId<'_>) -> Option<Bytes> {
        Some(match self.by_owner.get(id.owner).and_then(|own| own.get(&id.session)) {
            Some(last) if id.serial > last.serial => return None,
            Some(last) if id.serial == last.serial && id.serial > 0 => {
                response(last.output.as_deref())
            }
            Some(_) | None => Outcome::SessionEnded.before(&[]),
        })
    }

    pub(crate) fn on_executed(&mut self, id: CommandId<'_>, output: Option<&[u8]>) {
        let session = self.by_owner.get_mut(id.owner).and_then(|own| own.get_mut(&id.session));
        let session = session.expect("a command is executed only in a session that exists");
        let output = output.filter(|it| it.len() <= OUTPUT_BYTES_MAX / 2).map(Into::into);
        self.uses += 1;
        self.output_bytes = self.output_bytes.saturating_sub(session.output_bytes());
        *session = Session { serial: id.serial, last_use: self.uses, output };
        self.output_bytes += session.output_bytes();
        if self.output_bytes > OUTPUT_BYTES_MAX {
            let mut all: Vec<_> =
                self.by_owner.values_mut().flat_map(BTreeMap::values_mut).collect();
            all.sort_unstable_by_key(|session| std::cmp::Reverse(session.last_use));
            self.output_bytes = 0;
            for session in all {
                session.output.take_if(|it| self.output_bytes + it.len() > OUTPUT_BYTES_MAX / 2);
                self.output_bytes += session.output_bytes();
            }
        }
    }

    fn evict(&mut self, is_candidate: impl Fn(&str) -> bool) {
        let candidates = self.by_owner.iter_mut().filter(|(owner, _)| is_candidate(owner));
        let oldest = candidates.filter_map(|(_, own)| {
            Some((own.iter().map(|(id, session)| (session.last_use, *id)).min()?, own))
        });
        if let Some(evicted) =
            oldest.min_by_key(|it| it.0).and_then(|((_, id), own)| own.remove(&id))
        {
            self.output_bytes = self.output_bytes.saturating_sub(evicted.output_bytes());
            self.sessions -= 1;
        }
        self.by_owner.retain(|_, own| !own.is_empty());
    }
}

impl Session {
    fn output_bytes(&self) -> usize {
        self.output.as_ref().map_or(0, Vec::len)
    }
}

/// The response to a command that was executed.
pub(crate) fn response(output: Option<&[u8]>) -> Bytes {
    output.map_or_else(|| Outcome::OutputNotKept.before(&[]), |it| Outcome::Executed.before(it))
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Term};

    use super::*;

    fn open(record: &mut Record, owner: &'static str) -> CommandId<'static> {
        let at = LogId::new(Term(1), LogIndex(record.uses));
        CommandId { owner, session: record.open(owner, at), serial: 1 }
    }

    #[test]
    fn owner_with_too_many_sessions_loses_its_own_least_used_one() {
        let mut record = Record::default();
        let [other, used, idle] = ["other", "web", "web"].map(|it| open(&mut record, it));
        record.on_executed(used, None);
        let exist = |record: &Record| {
            [other, used, idle]
                .map(|id| record.response_to(CommandId { serial: 2, ..id }).is_none())
        };
        (1..SESSIONS_OF_OWNER_MAX).for_each(|_| _ = open(&mut record, "web"));
        assert_eq!(exist(&record), [true, true, false]);
        for owner in ["a", "b", "c"].repeat(SESSIONS_OF_OWNER_MAX) {
            open(&mut record, owner);
        }
        assert_eq!((exist(&record), record.sessions), ([false, true, false], SESSIONS_MAX));
    }

    #[test]
    fn older_outputs_are_dropped_and_their_commands_stay_executed() {
        let (mut record, output) = (Record::default(), vec![1; OUTPUT_BYTES_MAX / 4]);
        let ids = [(); 5].map(|()| open(&mut record, "web"));
        ids.iter().for_each(|id| record.on_executed(*id, Some(&output)));
        let outcomes = ids.map(|id| Outcome::of(&record.response_to(id).unwrap()).0);
        assert_eq!(
            (&outcomes[..3], &outcomes[3..]),
            (&[Outcome::OutputNotKept; 3][..], &[Outcome::Executed; 2][..])
        );
    }
}
