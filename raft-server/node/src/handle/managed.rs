//! The sessions and the upgrades of a node with a [`Managed`](crate::typed::Managed) state machine.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Refusal, RoleKind};
use tokio::time::{sleep, timeout};

use super::node_handle::NodeHandle;
use super::retries::Attempts;
use crate::consistency::{AppliedCommand, Consistency};
use crate::error::{CommandError, ProposeError};
use crate::managed::envelope::{CommandId, Envelope, ID_REUSED, MARK, Outcome, Timing};
use crate::managed::view::{AGREEMENT, ManagedView, SESSION_IDS, ViewState};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::managed";

/// Between two looks at a switch that is due.
const PAUSE: Duration = Duration::from_millis(20);

/// How long a node catches up before it refuses a request for its own version.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(1);

/// A call of [`NodeHandle::upgrade`], until it is dropped.
struct Upgrading<'a>(&'a ManagedView);

/// A managed state machine. Each request is made once, unless its name ends with `within`.
impl NodeHandle {
    /// The version that the state machine runs at this node, and the latest one that this program contains.
    #[must_use]
    pub fn machine_versions(&self) -> Option<(u32, u32)> {
        self.shared().managed.as_ref().map(|view| (view.state().version, view.version_max))
    }

    /// How many queries the [typed handles](crate::typed::TypedHandle) of this node have answered.
    #[must_use]
    pub fn queries_answered(&self) -> Option<u64> {
        self.shared().managed.as_ref().map(|view| view.queries.load(Ordering::Relaxed))
    }

    /// Opens a session for a caller whom the program has authenticated. Safe to repeat: an unused session is evicted in time.
    ///
    /// # Errors
    /// Those of [`propose`](Self::propose), and [`CommandError::NotManaged`].
    pub async fn open_session(&self, owner: &str) -> Result<u64, CommandError> {
        self.begun().await?;
        loop {
            let opening = self.opening(owner);
            let session = match Outcome::of(&self.propose(opening.around(&[])).await?) {
                (Outcome::Opened(session), _) => session,
                (Outcome::OtherVersion, _) => {
                    return Err(ProposeError::from(Refusal::NotReady).into());
                }
                (other, _) => unreachable!("{other:?} is not the outcome of opening a session"),
            };
            // The identity of a new history may have been committed just before the entry.
            if opening == self.opening(owner) {
                return Ok(session);
            }
        }
    }

    /// The entry that opens a session, by what this node knows to be committed.
    fn opening<'a>(&self, owner: &'a str) -> Envelope<'a> {
        let status = self.history_now();
        let is_agreed = status.agreements.get(SESSION_IDS).is_some_and(|it| it.version >= 1);
        match status.id {
            Some(id) if is_agreed => Envelope::OpenInHistory { owner, history: id.0 },
            Some(_) | None => Envelope::Open { owner },
        }
    }

    /// As [`open_session`](Self::open_session), and again through elections.
    ///
    /// # Errors
    /// The last error of `open_session`.
    pub async fn open_session_within(
        &self,
        owner: &str,
        time_max: Duration,
    ) -> Result<u64, CommandError> {
        self.repeat(true, time_max, || self.open_session(owner), |_| false).await
    }

    /// As [`execute`](Self::execute), and again while it is refused for a reason that passes. A command with an id is also
    /// proposed again after an unknown outcome.
    ///
    /// # Errors
    /// The last error of `execute`. It is [`ProposeError::Unknown`] if an earlier attempt may have taken effect.
    pub async fn execute_within(
        &self,
        id: Option<CommandId<'_>>,
        command: &Bytes,
        time_max: Duration,
    ) -> Result<Bytes, CommandError> {
        self.execute_or_be_refused(id, command, time_max, |_| false).await
    }

    /// As [`execute_within`](Self::execute_within), for a host whose state machine refuses commands by their outputs. Such an
    /// output says nothing about an earlier attempt.
    #[doc(hidden)]
    pub async fn execute_or_be_refused(
        &self,
        id: Option<CommandId<'_>>,
        command: &Bytes,
        time_max: Duration,
        is_refusal: fn(&Bytes) -> bool,
    ) -> Result<Bytes, CommandError> {
        self.repeat(id.is_some(), time_max, || self.execute(id, command), is_refusal).await
    }

    async fn repeat<T, F: Future<Output = Result<T, CommandError>>>(
        &self,
        is_idempotent: bool,
        time_max: Duration,
        request: impl Fn() -> F,
        is_refusal: fn(&T) -> bool,
    ) -> Result<T, CommandError> {
        let unknown = || ProposeError::Unknown { leader: self.leadership().leader }.into();
        let (mut attempts, mut may_be_executed) = (Attempts::within(time_max), false);
        loop {
            let outcome = timeout(attempts.left(), request()).await.map_err(|_| unknown())?;
            let is_refused = outcome.as_ref().map_or_else(
                |it| !matches!(it, CommandError::Node(_) | CommandError::OutputNotKept),
                is_refusal,
            );
            if may_be_executed && is_refused {
                return Err(unknown());
            }
            let Err(CommandError::Node(error)) = &outcome else { return outcome };
            let is_unknown = matches!(error, ProposeError::Unknown { .. });
            may_be_executed |= is_unknown;
            let passes = is_unknown && is_idempotent || self.proposal_passes(error).await;
            if !passes || !attempts.pause().await {
                return if may_be_executed { Err(unknown()) } else { outcome };
            }
        }
    }

    /// Proposes an [encoded](crate::typed::encode) command, if every member can decode it. With an id it is executed once:
    /// after an unknown outcome, propose it with the same id at any member, and get the first output.
    ///
    /// # Errors
    /// [`CommandError`] states whether the command may have taken effect.
    pub async fn execute(
        &self,
        id: Option<CommandId<'_>>,
        command: &Bytes,
    ) -> Result<Bytes, CommandError> {
        self.execute_as(None, id, command).await.map(|applied| applied.output)
    }

    /// As [`execute`](Self::execute), and also returns the index. A machine with a [context](crate::typed::Context) sees the
    /// owner of the session as the caller, or else this name, which the program has authenticated.
    ///
    /// # Errors
    /// As `execute`.
    pub async fn execute_as(
        &self,
        caller: Option<&str>,
        id: Option<CommandId<'_>>,
        command: &Bytes,
    ) -> Result<AppliedCommand, CommandError> {
        let view = self.view()?;
        let is_plain = view.timekeeping().is_none() && view.state().has_begun;
        let entry = match is_plain.then(|| view.entry(id, command)) {
            Some(Ok(entry)) => entry,
            // The future is large, and most commands wait for nothing before they are proposed.
            Some(Err(_)) | None => Box::pin(self.awaited_entry((id, caller), command)).await?,
        };
        let applied = self.propose_entry(entry.clone()).await?;
        Ok(AppliedCommand { output: self.output_of(&entry, applied.output.clone())?, ..applied })
    }

    /// The entry for a command, once this node has caught up as far as that needs.
    async fn awaited_entry(
        &self,
        (id, caller): (Option<CommandId<'_>>, Option<&str>),
        command: &Bytes,
    ) -> Result<Bytes, CommandError> {
        let view = if id.is_some() { self.begun().await? } else { self.view()? };
        let mut entries = match self.entries(view, (id, caller), [command]).await {
            Err(CommandError::Undecodable(_)) => {
                self.catch_up().await?;
                self.entries(view, (id, caller), [command]).await?
            }
            entries => entries?,
        };
        Ok(entries.pop().expect("each command has an entry"))
    }

    /// From now on, this node refuses a command whose id has executed another command, with [`CommandError::IdReused`].
    /// It never refuses a retry, and misses commands that differ only in the order of their bytes, or are from before this call.
    pub fn refuse_reused_ids(&self) {
        self.view().iter().for_each(|it| it.compares_commands.store(true, Ordering::Relaxed));
    }

    /// The entries for commands that every member can decode, with a stamp if the version has a context.
    pub(crate) async fn entries(
        &self,
        view: &ManagedView,
        (id, caller): (Option<CommandId<'_>>, Option<&str>),
        commands: impl IntoIterator<Item = &Bytes>,
    ) -> Result<Vec<Bytes>, CommandError> {
        if view.timekeeping_now().is_some() {
            self.begun().await?;
        } else if view.timekeeping().is_some() && !view.state().has_begun {
            // The cluster may have switched long ago. A bare entry would be executed there with the time of the last stamp.
            self.catch_up().await?;
        }
        let entries: Result<Vec<_>, _> =
            commands.into_iter().map(|it| view.entry(id, it)).collect();
        let entries = entries?;
        // After a switch since the check, the entries have no effect. Before it, a member may not read a stamp.
        let Some(keeping) = view.timekeeping_now() else { return Ok(entries) };
        let stamp = Some(Box::pin(self.stamp(keeping)).await?);
        let timing = Timing { stamp, caller: caller.filter(|_| id.is_none()) };
        let timed =
            |entry: Bytes| if entry.starts_with(MARK) { timing.around(&entry) } else { entry };
        Ok(entries.into_iter().map(timed).collect())
    }

    /// Switches the cluster to the latest version of this program, and returns that version. It ends the possibility of a
    /// rollback. Only the leader serves it.
    ///
    /// # Errors
    /// [`CommandError::NotUpgraded`] if a member has not stated that version within `time_max`.
    pub async fn upgrade(&self, time_max: Duration) -> Result<u32, CommandError> {
        let view = self.view()?;
        view.state().upgrades += 1;
        let _upgrading = Upgrading(view);
        let switched = async {
            while self.leadership().role == RoleKind::Leader {
                if view.state().version == view.version_max {
                    return Ok(view.version_max);
                }
                // The driver of an idle group runs no cycle by itself.
                self.status().await;
                sleep(PAUSE).await;
            }
            Err(ProposeError::from(self.redirection()).into())
        };
        let late = |_| Err(CommandError::NotUpgraded(view.version_max));
        timeout(time_max, switched).await.unwrap_or_else(late).map_err(|refusal| {
            let may_be_agreed = self.membership().borrow().version > self.shared().applied.get()
                || self.due_envelope(view).is_some();
            if may_be_agreed { ProposeError::Unknown { leader: None }.into() } else { refusal }
        })
    }

    /// The output of the state machine, within that of an entry.
    pub(crate) fn output_of(&self, entry: &[u8], output: Bytes) -> Result<Bytes, CommandError> {
        if self.shared().managed.is_none() || !entry.starts_with(MARK) {
            return Ok(output);
        }
        match Outcome::of(&output) {
            (Outcome::Executed | Outcome::Opened(_), output) => Ok(output),
            (Outcome::OutputNotKept, _) => Err(CommandError::OutputNotKept),
            (Outcome::SessionEnded, why) if why == ID_REUSED => Err(CommandError::IdReused),
            (Outcome::SessionEnded, _) => Err(CommandError::SessionEnded),
            (Outcome::OtherVersion, _) => Err(ProposeError::from(Refusal::NotReady).into()),
        }
    }

    /// Proposes what the members have agreed on, whenever this node leads.
    pub(crate) fn follow_agreement(&self) {
        let Some(view) = self.shared().managed.clone() else { return };
        let (handle, mut history, mut stopped) =
            (self.downgrade(), self.history(), self.shared().stopped.subscribe());
        let follow = async move {
            let mut compaction_pause = Duration::from_secs(1);
            // The end of the log after a proposal with an unknown outcome. A second `Begin` would end the first sessions.
            let mut unknown = None;
            while let Some(node) = handle() {
                // Before `due`, which has to follow from these entries.
                let applied = node.shared().applied.get();
                let (leading, due) = (node.shared().leading.get(), node.due_envelope(&view));
                let is_compacted = due.is_some() || node.drop_earlier_entries(&view).await;
                let is_held = view.state().is_held;
                if let Some((entry, term)) = due.clone().zip(leading).filter(|_| !is_held)
                    && unknown.is_none_or(|(earlier, last)| earlier != term || applied >= last)
                    && node.propose_in_term(term, entry).await.is_err()
                {
                    unknown = Some((term, node.status().await.raft.last_log.index));
                }
                drop(node);
                if due.is_some() {
                    sleep(PAUSE).await;
                } else if !is_compacted {
                    let _ = timeout(compaction_pause, history.changed()).await;
                    compaction_pause = compaction_pause.saturating_mul(2);
                } else {
                    tokio::select! {
                        biased;
                        changed = history.changed() => if changed.is_err() { return },
                        // The leader of an idle group has to look at the versions again.
                        () = view.released.notified() => if let Some(node) = handle() {
                            node.status().await;
                        },
                    }
                }
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(Option::is_some) => {}
                () = follow => {}
            }
        });
    }

    /// A later program, without the earlier version, could not replay its entries. Returns whether they are gone.
    async fn drop_earlier_entries(&self, view: &ManagedView) -> bool {
        let ViewState { switched_at: Some(switch), version, .. } = *view.state() else {
            return true;
        };
        // The entry has no effect, but a log store makes a compaction durable only with its next write.
        let is_compacted = self.compact().await.is_ok_and(|first| first > switch)
            && self.propose(Envelope::Switch(version).around(&[])).await.is_ok();
        if is_compacted {
            view.state().switched_at.take_if(|it| *it == switch);
            tracing::info!(target: TARGET, version, "the state machine is upgraded");
        }
        is_compacted
    }

    fn due_envelope(&self, view: &ManagedView) -> Option<Bytes> {
        let agreed =
            self.history_now().agreements.get(AGREEMENT)?.version.min(view.version_max.into());
        let ViewState { version, has_begun, .. } = *view.state();
        let version =
            version.checked_add(has_begun.into()).filter(|&it| u64::from(it) <= agreed)?;
        let envelope = if has_begun { Envelope::Switch(version) } else { Envelope::Begin(version) };
        let entry = envelope.around(&[]);
        Some(
            view.timekeeping_in(version)
                .map_or_else(|| entry.clone(), |_| Timing::default().around(&entry)),
        )
    }

    fn view(&self) -> Result<&ManagedView, CommandError> {
        self.shared().managed.as_deref().ok_or(CommandError::NotManaged)
    }

    async fn begun(&self) -> Result<&ManagedView, CommandError> {
        let view = self.view()?;
        if !view.state().has_begun {
            self.catch_up().await?;
        }
        if view.state().has_begun {
            return Ok(view);
        }
        // A first leader serves reads before its first agreement is committed, so catching up does not show that there is none.
        self.status().await;
        Err(if self.shared().status(|it| it.may_be_managed) {
            ProposeError::from(Refusal::NotReady).into()
        } else {
            CommandError::NotManaged
        })
    }

    /// The cluster may have switched without this node.
    pub(crate) async fn catch_up(&self) -> Result<(), ProposeError> {
        let fresh = self.wait_until_fresh(Consistency::Linearizable, CATCH_UP_TIME_MAX).await;
        fresh.map_err(|_| self.redirection().into())
    }
}

impl Drop for Upgrading<'_> {
    fn drop(&mut self) {
        self.0.state().upgrades -= 1;
    }
}
