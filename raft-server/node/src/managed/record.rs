//! The record: the version of the state, and the sessions (thesis §6.3).
//!
//! The log alone decides which sessions exist. Their outputs are a cache: a node may lack one that another node has, so
//! no eviction depends on them.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use bytes::Bytes;
use raft_core::ports::ApplyError;
use raft_core::{LogId, Prng};
use serde::{Deserialize, Serialize};

use super::envelope::{CommandId, Envelope, Outcome};
use crate::digest::of_unordered_bytes;

/// These two belong to the format: all members must evict the same sessions.
const SESSIONS_OF_OWNER_MAX: usize = 10_000;
const SESSIONS_MAX: usize = 40_000;

/// Beyond it the older outputs are dropped, down to half of it.
const OUTPUT_BYTES_MAX: usize = 32 << 20;

/// The version and the sessions of a managed state machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Record {
    /// `None` before the first envelope. The record is empty then.
    pub version: Option<u32>,
    by_owner: BTreeMap<String, BTreeMap<u64, Session>>,
    sessions: usize,
    /// Orders the sessions by their last use. Indexes could not: they begin again in a restored cluster.
    uses: u64,
    output_bytes: usize,
}

/// What an entry asks of a managed state machine.
#[derive(Debug)]
pub enum Due<'a> {
    /// It has no envelope, and is executed as it is.
    Bare,
    /// The record begins, with this version.
    Begin(u32),
    /// The state is migrated to this version.
    Switch(u32),
    /// A session of this owner is opened, in this history if the entry names one.
    Open(&'a str, Option<u64>),
    /// This command is executed.
    Execute(Option<CommandId<'a>>, Bytes),
    /// An earlier attempt was executed. This is the response.
    Repeated(Bytes),
    /// This command must not be executed.
    Refused(Outcome, Bytes),
    /// It has no effect.
    Nothing,
    /// It needs a record, and there is none.
    RecordLost,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Session {
    serial: u64,
    last_use: u64,
    output: Option<Vec<u8>>,
    /// Of the last command, if this process has compared it.
    #[serde(skip)]
    fingerprint: Option<NonZeroU32>,
}

impl Record {
    /// Judges a committed entry.
    ///
    /// # Errors
    /// When a later release has written it.
    pub fn due<'a>(&self, entry: &'a Bytes) -> Result<Due<'a>, ApplyError> {
        let opened = Envelope::of(entry).map_err(|_| ApplyError::Unsupported {
            reason: "a later release has written it: upgrade this node".to_owned(),
        })?;
        let Some((envelope, command)) = opened else { return Ok(Due::Bare) };
        Ok(match (envelope, self.version) {
            (Envelope::Timed(_), _) => {
                let reason = "it is for a state machine with a context, and this program's has none: upgrade this node";
                return Err(ApplyError::Unsupported { reason: reason.to_owned() });
            }
            (Envelope::Begin(version), earlier) => Due::Begin(earlier.unwrap_or(version)),
            (_, None) => Due::RecordLost,
            (Envelope::Switch(to), Some(from)) if to > from => Due::Switch(to),
            (Envelope::Switch(_), Some(_)) => Due::Nothing,
            (Envelope::Open { owner }, Some(_)) => Due::Open(owner, None),
            (Envelope::OpenInHistory { owner, history }, Some(_)) => {
                Due::Open(owner, Some(history))
            }
            (Envelope::Command { version, id }, Some(current)) => {
                match id.and_then(|id| self.earlier_attempt(id)) {
                    Some(Ok(response)) => Due::Repeated(response),
                    Some(Err(outcome)) => Due::Refused(outcome, command),
                    None if version == current => Due::Execute(id, command),
                    None => Due::Refused(Outcome::OtherVersion, command),
                }
            }
        })
    }

    /// Opens a session, in place of the one that was unused for longest if there are too many. Other logs have the same terms
    /// and indexes: that of a cluster which is created anew, and those whose records may be [merged](Self::merge). So each needs a
    /// `salt` of its own.
    pub fn open(&mut self, owner: &str, at: LogId, salt: u64) -> u64 {
        if self.by_owner.get(owner).is_some_and(|own| own.len() >= SESSIONS_OF_OWNER_MAX) {
            self.evict(|other| other == owner);
        } else if self.sessions >= SESSIONS_MAX {
            self.evict(|_| true);
        }
        // With the term, a restored cluster does not repeat the id of a session that its backup lacks.
        let id = Prng::new(at.term.get() ^ salt).next_u64().wrapping_add(at.index.get());
        self.uses += 1;
        self.by_owner.entry(owner.to_owned()).or_default().entry(id).or_insert_with(|| {
            self.sessions += 1;
            Session { serial: 0, last_use: self.uses, output: None, fingerprint: None }
        });
        id
    }

    /// Records a command that was [due](Due::Execute), with its output if that is known. Returns the response.
    ///
    /// # Panics
    /// If the session does not exist.
    pub fn on_executed(&mut self, id: Option<CommandId<'_>>, output: Option<&[u8]>) -> Bytes {
        id.inspect(|id| self.advance(*id, output));
        response(output)
    }

    /// Remembers in this process which command a session has executed last.
    pub(crate) fn note_command(&mut self, id: CommandId<'_>, command: &[u8]) {
        let session = self.by_owner.get_mut(id.owner).and_then(|own| own.get_mut(&id.session));
        session.into_iter().for_each(|it| it.fingerprint = fingerprint(command));
    }

    /// Whether a [repeated](Due::Repeated) entry is known to have another command than the first attempt.
    pub(crate) fn reuses_id(&self, entry: &Bytes) -> bool {
        let Ok(Some((Envelope::Command { id: Some(id), .. }, command))) = Envelope::of(entry)
        else {
            return false;
        };
        let known = self.by_owner.get(id.owner).and_then(|own| own.get(&id.session)?.fingerprint);
        known.is_some_and(|known| fingerprint(&command) != Some(known))
    }

    /// The ids of the sessions.
    pub fn ids(&self) -> impl Iterator<Item = u64> {
        self.by_owner.values().flat_map(BTreeMap::keys).copied()
    }

    /// Adds the sessions of another record. Of two copies of a session the later one stays. Sessions beyond the limits are
    /// evicted, by the number of uses of their record since their own last use.
    pub fn merge(&mut self, other: Self) {
        let uses = self.uses.max(other.uses);
        let mut all = BTreeMap::<(String, u64), Session>::new();
        for (own_uses, by_owner) in
            [(self.uses, std::mem::take(&mut self.by_owner)), (other.uses, other.by_owner)]
        {
            for (owner, own) in by_owner {
                for (id, mut session) in own {
                    session.last_use = session.last_use.saturating_add(uses - own_uses);
                    let copy = all.remove(&(owner.clone(), id));
                    all.insert((owner.clone(), id), copy.into_iter().fold(session, Session::later));
                }
            }
        }
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|(_, session)| std::cmp::Reverse(session.last_use));
        (self.uses, self.sessions, self.output_bytes) = (uses, 0, 0);
        for ((owner, id), session) in all {
            let has_room = |own: &BTreeMap<_, _>| own.len() < SESSIONS_OF_OWNER_MAX;
            if self.sessions < SESSIONS_MAX && self.by_owner.get(&owner).is_none_or(has_room) {
                self.sessions += 1;
                self.output_bytes += session.output_bytes();
                self.by_owner.entry(owner).or_default().insert(id, session);
            }
        }
        self.limit_outputs();
    }

    /// For a command that must not be executed: the response of its first attempt, or why there is none.
    fn earlier_attempt(&self, id: CommandId<'_>) -> Option<Result<Bytes, Outcome>> {
        Some(match self.by_owner.get(id.owner).and_then(|own| own.get(&id.session)) {
            Some(last) if id.serial > last.serial => return None,
            Some(last) if id.serial == last.serial && id.serial > 0 => {
                Ok(response(last.output.as_deref()))
            }
            Some(_) | None => Err(Outcome::SessionEnded),
        })
    }

    fn advance(&mut self, id: CommandId<'_>, output: Option<&[u8]>) {
        let session = self.by_owner.get_mut(id.owner).and_then(|own| own.get_mut(&id.session));
        let session = session.expect("a command is executed only in a session that exists");
        let output = output.filter(|it| it.len() <= OUTPUT_BYTES_MAX / 2).map(Into::into);
        self.uses += 1;
        self.output_bytes = self.output_bytes.saturating_sub(session.output_bytes());
        *session = Session { serial: id.serial, last_use: self.uses, output, fingerprint: None };
        self.output_bytes += session.output_bytes();
        self.limit_outputs();
    }

    fn limit_outputs(&mut self) {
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
    fn later(self, other: Self) -> Self {
        let last_use = self.last_use.max(other.last_use);
        let later = std::cmp::max_by_key(self, other, |it| (it.serial, it.output.is_some()));
        Self { last_use, ..later }
    }

    fn output_bytes(&self) -> usize {
        self.output.as_ref().map_or(0, Vec::len)
    }
}

/// It ignores the order of the bytes: a retry may encode a hash map in another order.
fn fingerprint(command: &[u8]) -> Option<NonZeroU32> {
    NonZeroU32::new(u32::try_from(of_unordered_bytes(command) >> 32).ok()?)
}

/// The response to a command that was executed.
fn response(output: Option<&[u8]>) -> Bytes {
    output.map_or_else(|| Outcome::OutputNotKept.before(&[]), |it| Outcome::Executed.before(it))
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, Term};

    use super::*;

    fn open(record: &mut Record, owner: &'static str) -> CommandId<'static> {
        let at = LogId::new(Term(1), LogIndex(record.uses));
        CommandId { owner, session: record.open(owner, at, 0), serial: 1 }
    }

    #[test]
    fn owner_with_too_many_sessions_loses_its_own_least_used_one() {
        let mut record = Record::default();
        let [other, used, idle] = ["other", "web", "web"].map(|it| open(&mut record, it));
        record.advance(used, None);
        let exist = |record: &Record| {
            [other, used, idle]
                .map(|id| record.earlier_attempt(CommandId { serial: 2, ..id }).is_none())
        };
        (1..SESSIONS_OF_OWNER_MAX).for_each(|_| _ = open(&mut record, "web"));
        assert_eq!(exist(&record), [true, true, false]);
        for owner in ["a", "b", "c"].repeat(SESSIONS_OF_OWNER_MAX) {
            open(&mut record, owner);
        }
        assert_eq!((exist(&record), record.sessions), ([false, true, false], SESSIONS_MAX));
    }

    #[test]
    fn merge_keeps_the_later_copy_and_evicts_the_least_used_beyond_the_limit() {
        let mut left = Record::default();
        let [idle, shared] = [(); 2].map(|()| open(&mut left, "web"));
        let mut right = left.clone();
        left.advance(shared, Some(b"first"));
        for (salt, side) in [(2, &mut left), (4, &mut right)] {
            for index in 1..SESSIONS_OF_OWNER_MAX as u64 - 2 {
                side.open("web", LogId::new(Term(1), LogIndex(index)), salt);
            }
        }
        let second = CommandId { serial: 2, ..shared };
        right.advance(second, Some(b"second"));
        left.merge(right);
        assert_eq!(left.earlier_attempt(second), Some(Ok(response(Some(b"second")))));
        assert_eq!(left.earlier_attempt(idle), Some(Err(Outcome::SessionEnded)));
        assert_eq!([left.sessions, left.ids().count()], [SESSIONS_OF_OWNER_MAX; 2]);
    }

    #[test]
    fn older_outputs_are_dropped_and_their_commands_stay_executed() {
        let (mut record, output) = (Record::default(), vec![1; OUTPUT_BYTES_MAX / 4]);
        let ids = [(); 5].map(|()| open(&mut record, "web"));
        ids.iter().for_each(|id| record.advance(*id, Some(&output)));
        let outcomes = ids.map(|id| Outcome::of(&record.earlier_attempt(id).unwrap().unwrap()).0);
        assert_eq!(
            (&outcomes[..3], &outcomes[3..]),
            (&[Outcome::OutputNotKept; 3][..], &[Outcome::Executed; 2][..])
        );
    }
}
