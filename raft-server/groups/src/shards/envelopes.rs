//! What the state machine of a managed shard does beside its requests: sessions, versions and drops.

use bytes::Bytes;
use raft_core::LogId;
use raft_core::ports::{ApplyError, StorageFailure};
use raft_server_node::hosted::{Due, Outcome};
use raft_server_node::typed::CommandId;

use super::engine::Transition;
use super::format::{DONE, REFUSED, Record, Request, decode};
use super::machine::{Machine, Managed, merged};
use super::managed::not_managed;
use super::sessions::Sessions;
use super::shard::Shard;

impl Machine {
    pub(super) fn apply_entry(&mut self, id: LogId, entry: &Bytes) -> Result<Bytes, ApplyError> {
        let Shard { history, .. } = self.record.shard;
        match self.sessions().map_or(Ok(Due::Bare), |it| it.record.due(entry))? {
            Due::Bare => self.apply_request(id, entry),
            Due::Begin(version) | Due::Switch(version) => {
                Ok(self.set_version(id, version).map(|()| Bytes::new())?)
            }
            Due::Nothing => Ok(Bytes::new()),
            Due::Open(owner, _) if self.record.shard.frozen().is_none() => {
                let session = self.sessions_mut()?.record.open(owner, id, history.unwrap_or(0));
                Ok(Outcome::Opened(session).before(&[]))
            }
            Due::Open(..) => Ok(Outcome::OtherVersion.before(&[])),
            Due::RecordLost => Err(StorageFailure::of(
                "this member lacks the sessions of its shard: destroy it, and replace it",
            ))?,
            // Whatever its keys: they may have left the shard since the first attempt.
            Due::Repeated(response) => Ok(response),
            Due::Execute(session, request) => self.apply_in_envelope(id, Ok(session), &request),
            Due::Refused(outcome, request) => self.apply_in_envelope(id, Err(outcome), &request),
        }
    }

    /// Tells the node the version of the data. Fails if this program does not run that version.
    pub(super) fn publish(&self) -> Result<(), StorageFailure> {
        let version = self.record.extension.machine_version;
        let Some(Managed { view, .. }) = self.managed.as_deref() else {
            return if self.record.is_managed() { Err(not_managed()) } else { Ok(()) };
        };
        let own = self.inner.state_version();
        view.publish(version, own);
        view.hold(self.record.shard.change.is_some() || !self.record.is_managed());
        version.map_or(Ok(()), |version| view.check_version(version, own))
    }

    pub(super) fn sessions(&self) -> Option<&Sessions> {
        self.managed.as_ref().map(|it| &it.sessions)
    }

    pub(super) fn sessions_mut(&mut self) -> Result<&mut Sessions, StorageFailure> {
        self.managed.as_mut().map(|it| &mut it.sessions).ok_or_else(not_managed)
    }

    /// Applies a request in an envelope, unless its session has answered it. The keys count before the session: a client with
    /// an outdated route must try their owner, whose copy of the session may be intact.
    fn apply_in_envelope(
        &mut self,
        at: LogId,
        id: Result<Option<CommandId<'_>>, Outcome>,
        request: &Bytes,
    ) -> Result<Bytes, ApplyError> {
        let Ok((Request::Data(keys), command)) = decode(request) else {
            return Ok(Outcome::Executed.before(&[REFUSED]));
        };
        if let Some(refusal) = self.refusal(&keys) {
            return Ok(Outcome::Executed.before(&refusal));
        }
        let sessions = self.sessions_mut()?;
        let id = match id {
            Ok(id) if id.is_none_or(|id| sessions.covers(id.session, &keys)) => id,
            Ok(_) => return Ok(Outcome::SessionEnded.before(&[])),
            Err(outcome) => return Ok(outcome.before(&[])),
        };
        let output = self.execute(at, &request.slice_ref(command), id)?;
        Ok(self.sessions_mut()?.record.on_executed(id, output.as_deref()))
    }

    /// Begins the sessions, or switches to a later version. The description changes with it, so a merge that was requested for
    /// the earlier version does not take place.
    fn set_version(&mut self, id: LogId, version: u32) -> Result<(), StorageFailure> {
        let earlier = self.record.extension.machine_version;
        if self.record.shard.change.is_some() || earlier == Some(version) {
            return Ok(());
        }
        let version_max = self.local.management.ok_or_else(not_managed)?.version_max;
        if earlier.is_some() && version <= version_max {
            self.call(|it, _| it.upgrade()).ok_or_else(merged)??;
        }
        // Before anything is stored: a program with this version must find the member as it was.
        let own = self.inner.state_version();
        self.managed.iter().try_for_each(|it| it.view.check_version(version, own))?;
        self.sessions_mut()?.record.version = Some(version);
        let mut next = self.record.clone();
        (next.shard.version, next.extension.machine_version) = (id.index, Some(version));
        self.store(id.index, next, Transition::None, None)
    }

    pub(super) fn set_dropped(
        &mut self,
        id: LogId,
        mut next: Record,
        is_dropped: bool,
    ) -> Result<u8, StorageFailure> {
        let managed = next.extension.machine_version.zip(self.local.management);
        let Some((version, management)) =
            managed.filter(|_| next.extension.is_dropped != is_dropped)
        else {
            return Ok(REFUSED);
        };
        next.extension.is_dropped = is_dropped;
        *self.sessions_mut()? = Sessions::empty(version);
        let (cleared, data) =
            (&next.shard.keys.clone(), &mut *(management.capture_empty)(version)?);
        let transition = Transition::Restore { cleared, data, version, source: None };
        self.store(id.index, next, transition, None).map(|()| DONE)
    }

    /// A frozen source opens no session and executes no command, so every member has stored the same sessions.
    pub(super) fn take_sessions(&mut self, source: &Record) -> Result<(), StorageFailure> {
        let (group, keys) = (source.shard.group, self.record.shard.keys.clone());
        let unlike = || {
            StorageFailure::of(format!(
                "shard {group} cannot be merged: it has another version, or has lost its sessions"
            ))
        };
        self.record.extension.may_merge_with(&source.extension).then_some(()).ok_or_else(unlike)?;
        if source.extension.machine_version.is_some() {
            let stored = self.local.engine()?.stored(group)?.ok_or_else(unlike)?;
            let (_, sessions) = Record::sessions_in(&stored.record)?.ok_or_else(unlike)?;
            self.sessions_mut()?.append(&keys, sessions, &source.shard.keys);
        }
        Ok(())
    }
}
