//! The calls that begin a split, a merge or a move, and wait for its end.

use std::time::Duration;

use futures_util::future::join_all;
use raft_core::{GroupId, NodeId};
use raft_server_node::Origin;
use tokio::time::{sleep, timeout};

use super::error::ShardError;
use super::format::{DONE, Request, encode};
use super::handle::Shards;
use super::keys::{BOUNDARY_BYTES_MAX, KeyRange};
use super::shard::{Activity, Shard};
use super::steps::{Operation, Step};

/// Operations. Call them at any member of the shard. Each waits for an earlier operation of the shard, and is safe to
/// repeat. Once an operation has begun, the hosts finish it without the caller, also after crashes.
impl Shards {
    /// Gives the keys from `at` on to a new shard with the same members, and waits until that serves. It needs only a
    /// quorum. A shard that ends at this key is a success.
    ///
    /// With `child: None` the new group's id is a hash, from 2^62 on. An id of your own must never have been used in the
    /// cluster: this host can check only the ids that it has had.
    ///
    /// # Errors
    /// When the shard is not here, the key is not inside of it, the id is in use, or the time is over.
    pub async fn split(
        &self,
        group: GroupId,
        at: &[u8],
        child: Option<GroupId>,
        time_max: Duration,
    ) -> Result<(), ShardError> {
        let work = async {
            loop {
                let shard = self.describe(group, time_max).await?;
                let mut operation = None;
                if shard.keys.ends_at(at) {
                    if !matches!(shard.activity(), Some(Activity::Splitting(_))) {
                        return Ok(());
                    }
                } else if !shard.keys.can_split_at(at) {
                    return Err(ShardError::Invalid(format!(
                        "shard {group} splits only at a key inside of {:?}, of at most {BOUNDARY_BYTES_MAX} bytes",
                        shard.keys
                    )));
                } else {
                    let (child, table) =
                        (child.unwrap_or_else(|| derived_id(&shard)), self.local.table());
                    // Another call may be making the same split.
                    if table.shard(group) == Some(&shard)
                        && table.unborn.get(&child) != Some(&group)
                    {
                        self.check_unused(&table, child)?;
                        operation = Some(Operation::Split { at: at.to_vec(), child });
                    }
                }
                self.begin(&shard, operation, time_max).await?;
            }
        };
        self.within(group, time_max, work).await
    }

    /// Merges the shard that begins at `at`, the source, into the `target` that ends there. Both must have the same voters
    /// and learners, and all of them must take part. The source refuses requests meanwhile. A target that has this key is a success.
    ///
    /// # Errors
    /// When the shards are not here, not adjacent, not aligned or [unlike](ShardError::Unlike), a member is unreachable, the merge is
    /// [aborted](Self::abort), or the time is over.
    pub async fn merge(
        &self,
        target: GroupId,
        at: &[u8],
        time_max: Duration,
    ) -> Result<(), ShardError> {
        let work = async {
            let mut has_begun = false;
            loop {
                let shard = self.describe(target, time_max).await?;
                let mut operation = None;
                if shard.keys.can_split_at(at) {
                    return Ok(());
                } else if !shard.keys.ends_at(at) {
                    return Err(ShardError::Invalid(format!(
                        "shard {target} merges only at the end of its keys {:?}",
                        shard.keys
                    )));
                } else if shard.is_idle() && has_begun {
                    return Err(ShardError::Aborted(target));
                } else if shard.is_idle() {
                    operation = self.merge_with_next(&shard, at, time_max).await?;
                }
                has_begun |=
                    self.begin(&shard, operation, time_max).await? || shard.merging().is_some();
            }
        };
        self.within(target, time_max, work).await
    }

    /// Replaces the member on `from` by a member on `to`, which gets its vote, if it has one, and its priority. The host
    /// `from` may be down, and deletes its data when it learns of the move. Call it at a member that stays. A shard that
    /// lacks `from` and has `to` is a success, whatever the role of that member.
    ///
    /// # Errors
    /// When the shard is not here, `from` is no member, `to` is not [listed](crate::GroupHost::set_peers), the move is
    /// [aborted](Self::abort), or the time is over. When `to` is a member already, unless it is a learner and `from` votes.
    /// After a timeout or a failed read, the move may go on.
    pub async fn move_member(
        &self,
        group: GroupId,
        from: NodeId,
        to: NodeId,
        time_max: Duration,
    ) -> Result<(), ShardError> {
        let work = async {
            let is_listed = self.local.parts.watcher.wires.listed_peers().contains(&to);
            let (mut has_begun, mut votes, mut old) = (false, false, None);
            // Under overload every read may time out. The step names its version, so an outdated description does no harm.
            let known = self.local.table().shard(group).cloned();
            if let Some(it) = known.filter(|it| is_listed && it.has(from) && !it.has(to)) {
                (votes, old) = (it.is_voter(from), it.incarnation(from));
                has_begun = self.begin(&it, Some(Operation::Move { from, to }), time_max).await?;
            }
            loop {
                let shard = self.describe(group, time_max).await?;
                if !has_begun && shard.has(from) {
                    (votes, old) = (shard.is_voter(from), shard.incarnation(from));
                }
                // The next move may have put a new member on that host already.
                let has_left = !shard.has(from) || old.is_some() && shard.incarnation(from) != old;
                let is_placed = shard.is_voter(to) || shard.has(to) && !votes;
                if shard.activity() == Some(Activity::Moving(from, to)) {
                    has_begun = true;
                } else if has_left && is_placed {
                    return Ok(());
                } else if has_begun {
                    return Err(ShardError::Aborted(group));
                } else if !shard.has(from) || from == to || !(is_listed || shard.has(to)) {
                    return Err(ShardError::Invalid(format!(
                        "shard {group} cannot move from host {from} to host {to}: name a member, and another host that is listed"
                    )));
                } else if is_placed && shard.is_idle() {
                    // The step names this version, so no other move gets between this check and its beginning.
                    return Err(ShardError::Invalid(format!(
                        "shard {group} has a member on host {to} already, so a move from host {from} would lose a member: name another host, or call `remove_member`"
                    )));
                }
                has_begun |=
                    self.begin(&shard, Some(Operation::Move { from, to }), time_max).await?;
            }
        };
        self.within(group, time_max, work).await
    }

    /// Aborts the merge that has this shard as its target, or the shard's move, and waits until it has ended. Returns the
    /// shard after that: the operation may have completed first. A split cannot be aborted.
    ///
    /// # Errors
    /// When the shard is not here or is the source of the merge, or the time is over.
    pub async fn abort(&self, group: GroupId, time_max: Duration) -> Result<Shard, ShardError> {
        let work = async {
            // As the beginning of a move, the step needs no read.
            let known =
                self.local.table().shard(group).filter(|it| may_abort(it)).map(|it| it.since);
            let step = known.map(|since| Step::Abort(since.index));
            let aborted = if step.is_some() && self.take(group, step, time_max).await? {
                known
            } else {
                None
            };
            let mut shard = self.describe(group, time_max).await?;
            if let Some(merge) = shard.frozen().filter(|_| aborted.is_none()) {
                return Err(ShardError::Invalid(format!(
                    "shard {group} is the source of a merge: abort it at shard {}",
                    merge.target
                )));
            }
            let since = aborted.unwrap_or(shard.since);
            while shard.since == since && shard.change.is_some() {
                self.take(group, may_abort(&shard).then_some(Step::Abort(since.index)), time_max)
                    .await?;
                shard = self.describe(group, time_max).await?;
            }
            Ok(shard)
        };
        self.within(group, time_max, work).await
    }

    /// Switches the shards that this host leads to the latest version of this program. Call it at every host, and again until
    /// [`machine_versions`](raft_server_node::NodeHandle::machine_versions) shows that version for every shard.
    ///
    /// # Errors
    /// The first error of [`NodeHandle::upgrade`](raft_server_node::NodeHandle::upgrade). Other shards may have switched.
    pub async fn upgrade(&self, time_max: Duration) -> Result<(), ShardError> {
        let members = self.list().into_iter().filter_map(|it| self.node(it.group).ok());
        let led = members.filter(|it| it.leadership().leader == Some(self.local.node()));
        let outcomes = join_all(led.map(|it| async move { it.upgrade(time_max).await })).await;
        Ok(outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?)
    }

    /// Deletes the data and the sessions of a [managed](Self::open_managed) shard on all its members. **That cannot be undone.**
    ///
    /// The shard stays, as the record that its keys are dropped: it refuses requests, and a backup has that record. Dropped shards
    /// can be merged, so that one group remains of many.
    ///
    /// # Errors
    /// When the shard is not here, is not managed, has other keys than `keys`, or takes part in an operation. When the time is
    /// over.
    pub async fn drop_shard(
        &self,
        group: GroupId,
        keys: &KeyRange,
        time_max: Duration,
    ) -> Result<(), ShardError> {
        self.set_dropped(group, Some(keys), time_max).await
    }

    /// Lets a [dropped](Self::drop_shard) shard serve again, without data.
    ///
    /// # Errors
    /// As `drop_shard`.
    pub async fn reopen(&self, group: GroupId, time_max: Duration) -> Result<(), ShardError> {
        self.set_dropped(group, None, time_max).await
    }

    /// The caller of a drop names the keys, because a merge may have given the shard others since the caller has looked.
    async fn set_dropped(
        &self,
        group: GroupId,
        dropped: Option<&KeyRange>,
        time_max: Duration,
    ) -> Result<(), ShardError> {
        let work = async {
            loop {
                self.describe(group, time_max).await?;
                let record = self.local.record(group).ok_or(ShardError::NotHere(group))?;
                let (shard, extension) = (record.shard, record.extension);
                let obstacle = if dropped.is_some_and(|it| *it != shard.keys) {
                    format!("has the keys {:?}: name exactly these, or split it first", shard.keys)
                } else if extension.is_dropped == dropped.is_some() {
                    return Ok(());
                } else if extension.machine_version.is_none() {
                    "is not managed: open the shards of all its members with `open_managed`"
                        .to_owned()
                } else if let Some(activity) = shard.activity() {
                    format!(
                        "takes part in an operation ({activity:?}): wait for its end, or abort it"
                    )
                } else {
                    let step = if dropped.is_some() { Step::Drop } else { Step::Reopen };
                    self.take(group, Some(step(shard.version)), time_max).await?;
                    continue;
                };
                return Err(ShardError::Invalid(format!("shard {group} {obstacle}")));
            }
        };
        self.within(group, time_max, work).await
    }

    /// The source is read after the target. While the target keeps its version, no other shard can take the source.
    async fn merge_with_next(
        &self,
        target: &Shard,
        at: &[u8],
        time_max: Duration,
    ) -> Result<Option<Operation>, ShardError> {
        let next = self.find(at).ok_or(ShardError::NotAligned(target.group))?;
        let source = Box::new(self.describe(next.group, time_max).await?);
        if !source.is_idle() {
            return Ok(None);
        }
        if !target.is_aligned_with(&source) {
            return Err(ShardError::NotAligned(target.group));
        }
        // A switch and a drop change the description, so the merge does not take place after one.
        let extension = |shard: &Shard| {
            Some(self.local.record(shard.group).filter(|it| it.shard == *shard)?.extension)
        };
        let Some((own, other)) = extension(target).zip(extension(&source)) else { return Ok(None) };
        if !own.may_merge_with(&other) {
            return Err(ShardError::Unlike(target.group));
        }
        let is_away = |&host: &NodeId| !self.local.is_connected(host);
        target.members().find(is_away).map_or(Ok(Some(Operation::Merge { source })), |host| {
            Err(ShardError::Unreachable(host))
        })
    }

    async fn begin(
        &self,
        shard: &Shard,
        operation: Option<Operation>,
        time_max: Duration,
    ) -> Result<bool, ShardError> {
        let step = operation.filter(|_| shard.is_idle()).map(|it| Step::Begin(shard.version, it));
        self.take(shard.group, step, time_max).await
    }

    /// Proposes the step if there is one, and pauses. Returns whether the step is known to have taken effect.
    async fn take(
        &self,
        group: GroupId,
        step: Option<Step>,
        time_max: Duration,
    ) -> Result<bool, ShardError> {
        let mut is_taken = false;
        if let Some(step) = step {
            let reply = self
                .node(group)?
                .propose_within(encode(&Request::Step(step)).into(), time_max)
                .await;
            is_taken = reply.is_ok_and(|reply| reply.first() == Some(&DONE));
        }
        sleep(self.local.parts.settings.heartbeat_interval / 4).await;
        Ok(is_taken)
    }

    async fn within<T>(
        &self,
        group: GroupId,
        time_max: Duration,
        work: impl Future<Output = Result<T, ShardError>>,
    ) -> Result<T, ShardError> {
        let activity = || self.local.table().shard(group).and_then(Shard::activity);
        timeout(time_max, work)
            .await
            .unwrap_or_else(|_| Err(ShardError::TimedOut(group, activity())))
    }
}

fn may_abort(shard: &Shard) -> bool {
    shard.merging().is_some() || shard.moving().is_some_and(|it| !it.is_aborted)
}

/// A version of a shard splits at most once.
fn derived_id(parent: &Shard) -> GroupId {
    GroupId(Origin::of(&encode(&(parent.version, parent.group, parent.history))).0 >> 1)
}
