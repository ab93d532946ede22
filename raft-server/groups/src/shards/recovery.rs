//! Gives the keys of lost shards a new shard, from their survivors or from a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use raft_core::{GroupId, LogId, Membership, NodeId};
use tokio::time::{sleep, timeout};

use super::asking::{ask, unexpected};
use super::assembly::assemble;
use super::backup::{Collector, Piece, ShardBackup};
use super::choice::{Choice, Origin, best_first, check_related};
use super::error::ShardError;
use super::format::{Record, Stage};
use super::handle::{Shards, check_keys};
use super::keys::KeyRange;
use super::lineage::{MergedShard, latest_within};
use super::local::Local;
use super::members::settle;
use super::questions::{Answer, Question, SIGHTINGS_MAX, Sighting};
use super::shard::Shard;
use super::survey::{Verdict, are_alike, check_frozen_source, judge};
use crate::error::GroupError;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::groups::shards";

/// Two rounds in which members look for a leader take fewer election timeouts.
const SURVEY_TIMEOUTS: u32 = 10;

/// The epoch of a restored shard is at least so far above those in its backup, also if no clock is set.
const EPOCH_DISTANCE: u64 = 1 << 20;

/// Keys whose shards have lost their quorum for good, or that a new cluster does not have yet.
///
/// Hosts 4 and 5 are lost, and host 3 has the last member of a shard:
///
/// ```
/// use raft_core::{GroupId, Membership, NodeId};
/// use raft_server_groups::GroupHost;
/// use raft_server_groups::shards::{LostRange, Shard, ShardBackup, ShardError, Shards};
/// # const TIME: std::time::Duration = std::time::Duration::from_secs(60);
///
/// /// At host 3. Copy the directory to the other founders afterwards.
/// async fn salvage(host: &GroupHost, shards: &Shards, old: &Shard) -> Result<(), ShardError> {
///     let lost = LostRange::confirm_stopped(old.keys.clone(), [4, 5].map(NodeId));
///     shards.salvage(&lost, Some("salvaged".as_ref()), TIME).await?;
///     Ok(host.destroy(old.group).await?)
/// }
///
/// /// At hosts 1, 2 and 3.
/// async fn restore(shards: &Shards, lost: &LostRange) -> Result<(), ShardError> {
///     let founders = Membership::of_voters([1, 2, 3].map(NodeId));
///     let backup = ShardBackup::open("salvaged")?;
///     shards.restore(GroupId(100), founders, lost, &backup, TIME).await.map(drop)
/// }
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostRange {
    keys: KeyRange,
    stopped: BTreeSet<NodeId>,
}

impl LostRange {
    /// The caller confirms that these hosts are stopped, and **never start again with their data** unless too few of them remain
    /// for a quorum. Otherwise the keys would have two owners. Every other listed host must answer.
    #[must_use]
    pub fn confirm_stopped(keys: KeyRange, hosts: impl IntoIterator<Item = NodeId>) -> Self {
        Self { keys, stopped: hosts.into_iter().collect() }
    }
}

/// Recovery. The other shards serve meanwhile. Both calls first ask every host, and end a split or a merge in which a live shard
/// waits for a lost one. `time_max` limits that, for which it must allow ten election timeouts, and the wait for each part of the data. A
/// survivor applies its log before it sends the first.
impl Shards {
    /// Makes a backup of lost keys from the members that have survived on all hosts. For each key it has the latest state that
    /// any of them has, with the entries that they did not know to be committed. The members that it reads are stopped, and keep
    /// their data. `directory` is as for [`backup`](Self::backup).
    ///
    /// # Errors
    /// [`ShardError::Owned`] if a shard with a quorum has one of the keys. When a host neither answers nor is confirmed to be
    /// stopped, the range cuts an unfinished merge, its frozen source still has a quorum, no member has survived, or the engine has no
    /// [scratch](super::ShardEngine::scratch).
    pub async fn salvage(
        &self,
        lost: &LostRange,
        directory: Option<&Path>,
        time_max: Duration,
    ) -> Result<ShardBackup, ShardError> {
        check_keys(&lost.keys)?;
        let sightings = self.survey(lost, None, time_max).await?;
        let survivors = Vec::from_iter(
            sightings.iter().filter(|it| it.has_data && it.shard.keys.overlaps(&lost.keys)),
        );
        check_related(&survivors)?;
        if survivors.is_empty() {
            let keys = &lost.keys;
            return Err(ShardError::Invalid(format!(
                "no member with the keys {keys:?} has survived: restore a backup"
            )));
        }
        let mut collector = Collector::new(&self.local, directory, time_max).await?;
        let pieces = choose(&mut collector, Choice::new(&lost.keys, &sightings), survivors).await;
        collector.finish(pieces).await
    }

    /// Makes a backup of what a [replaced](crate::Finding::ReplacedShard) member on this host has, as [`salvage`](Self::salvage)
    /// does. To read it, restore it in another cluster.
    ///
    /// # Errors
    /// When this host has no replaced member of that shard, and when the directory or the engine fails. For a frozen source also
    /// when the replaced member of its target cannot be read: destroy that first to save the source alone.
    pub async fn salvage_replaced(
        &self,
        group: GroupId,
        directory: Option<&Path>,
        time_max: Duration,
    ) -> Result<ShardBackup, ShardError> {
        let Some(record) = self.local.record(group).filter(Record::is_replaced) else {
            return Err(ShardError::Invalid(format!(
                "this host has no replaced member of shard {group}: use `backup` or `salvage`"
            )));
        };
        // The log of a target may have later writes to the keys of its source, and cannot be applied once that is destroyed.
        let target = self.local.table().target_of(group);
        let target = target.filter(|&it| self.local.table().is_replaced(it));
        let keys = if target.is_some() { record.shard.keys } else { KeyRange::default() };
        let mut collector = Collector::new(&self.local, directory, time_max).await?;
        let pieces = async {
            let mut choice = Choice::new(&keys, &[]);
            for group in target.into_iter().chain([group]) {
                let found = collector.fetch(self.local.node(), Question::Salvage(group)).await?;
                choice.add(found, Origin::sole(group));
            }
            Ok(choice.pieces())
        };
        let pieces = pieces.await;
        collector.finish(pieces).await
    }

    /// Creates a founder of a new shard with the lost keys, and with the data and the sessions that a backup has for them. As with
    /// [`create`](Self::create), an operator does so **once** at each founder, with the same arguments. `group` must never have
    /// been used. Returns what is restored, and so what may be lost.
    ///
    /// The new shard names those that it replaces. Their members stop once they learn that, keep their data, and are
    /// [reported](crate::Finding::ReplacedShard). A host cannot have both: save a [salvage](Self::salvage), and destroy the old member
    /// before its host becomes a member of the new shard. An old member without data is deleted.
    ///
    /// # Errors
    /// Those of `create` and of `salvage`, and when the backup lacks one of the keys or cannot be read.
    pub async fn restore(
        &self,
        group: GroupId,
        founders: Membership,
        lost: &LostRange,
        backup: &ShardBackup,
        time_max: Duration,
    ) -> Result<Vec<Piece>, ShardError> {
        let (keys, founders) = (lost.keys.clone(), founders.without_record());
        self.check_founding(group, &keys, &founders)?;
        self.check_unused(&self.local.table(), group)?;
        let pieces = backup.cut(&keys)?;
        let sightings = self.survey(lost, Some(group), time_max).await?;
        let old = pieces.iter().map(|it| &it.shard).chain(sightings.iter().map(|it| &it.shard));
        if let Some(other) = old.clone().find(|it| it.group == group) {
            return Err(ShardError::Invalid(format!(
                "the shard of {:?} had the id {group}: choose a new one",
                other.keys
            )));
        }
        let named = old.filter_map(|it| {
            Some(MergedShard {
                epoch: it.epoch,
                history: it.history?,
                start: it.keys.start.clone(),
            })
        });
        let epoch = pieces
            .iter()
            .map(|it| it.shard.epoch)
            .max()
            .unwrap_or(0)
            .saturating_add(EPOCH_DISTANCE);
        let shard =
            Shard { epoch, ..Shard::new(group, keys.clone(), LogId::FIRST_STATE, &founders) };
        let mut record =
            Record::new(shard, founders, Stage::Holding, self.local.parts.identity.incarnation);
        (record.extension.replaced, record.extension.awaits_epoch) =
            (latest_within(&keys, named), true);
        let founded = self.clone().found(record, backup.clone(), pieces.clone());
        self.local.parts.machine.complete(founded).await.ok_or(GroupError::HostStopped)??;
        for Piece { shard, last, .. } in &pieces {
            tracing::warn!(
                target: TARGET,
                %group,
                "a shard is restored with keys as shard {} had them after entry {} of term {}: later writes are lost",
                shard.group,
                last.index,
                last.term
            );
        }
        Ok(pieces)
    }

    /// Stores the data and the record in one write. From then on the member starts as one that is created, also after a crash.
    async fn found(
        self,
        record: Record,
        backup: ShardBackup,
        pieces: Vec<Piece>,
    ) -> Result<(), ShardError> {
        let (local, Shard { group, keys, .. }) = (&self.local, record.shard.clone());
        let _closing = local.parts.registry.delay_stop().ok_or(GroupError::HostStopped)?;
        self.claim(group, &keys).await?;
        let own = Arc::clone(local);
        let stored = local.work(move || assemble(&own, record, &backup, &pieces)).await;
        // A write that has failed may have taken effect, and then keeps its keys and its id.
        let is_absent = stored.is_err()
            && local
                .call(Some(group), move |it| it.engine()?.stored(group))
                .await
                .is_ok_and(|it| it.is_none());
        {
            let mut table = local.table();
            if stored.is_ok() || is_absent {
                table.end_claim(group);
            }
            table.put(stored?);
        }
        settle(local, group).await
    }

    /// Claims the id and the keys of a new shard, and returns once no other member on this host has any of them.
    async fn claim(&self, group: GroupId, keys: &KeyRange) -> Result<(), ShardError> {
        let (local, mut earlier) = (&self.local, None);
        let in_the_way = |other| {
            ShardError::Invalid(format!(
                "this host has a member of shard {other} with some of these keys: save a salvage and destroy that member, or choose other founders"
            ))
        };
        let empty = loop {
            let claimed = {
                let mut table = local.table();
                self.check_unused(&table, group)?;
                table.claim(group, keys)
            };
            match claimed {
                Ok(empty) => break empty,
                Err(other) if earlier.replace(other) == Some(other) => {
                    return Err(in_the_way(other));
                }
                // It may be destroyed, and not yet removed.
                Err(other) => settle(local, other).await?,
            }
        };
        for other in empty {
            let settled = settle(local, other).await;
            if local.record(other).is_some() {
                local.table().end_claim(group);
                return settled.and(Err(in_the_way(other)));
            }
        }
        Ok(())
    }

    /// Returns the members at these keys, except the founders of `new`, once nothing is left to settle.
    async fn survey(
        &self,
        lost: &LostRange,
        new: Option<GroupId>,
        time_max: Duration,
    ) -> Result<Vec<Sighting>, ShardError> {
        let (local, known) = (&self.local, &self.local.hosts() | &lost.stopped);
        let time_min = local.parts.settings.election_timeout_min.saturating_mul(SURVEY_TIMEOUTS);
        if time_max < time_min {
            return Err(ShardError::Invalid(format!(
                "a recovery needs time to find out that shards are lost: allow at least {time_min:?}"
            )));
        }
        if let Some(&host) = lost.stopped.iter().find(|&&it| local.is_connected(it)) {
            return Err(ShardError::Host(
                host,
                "it is connected: stop it, or do not name it as stopped".to_owned(),
            ));
        }
        let mut obstacle = None;
        let survey = async {
            // The hosts answer at different moments, so only two equal rounds show a state that there has been.
            let (mut earlier, mut was_lost) = (Vec::new(), false);
            loop {
                let of_host = |&host| sight(local, host, &lost.keys, &earlier, time_max / 2);
                let mut sightings =
                    try_join_all(known.difference(&lost.stopped).map(of_host)).await?.concat();
                sightings.retain(|it| !it.is_founder_of(new, &lost.keys));
                let verdict = judge(&lost.keys, &sightings, &known)?;
                let is_steady = mem::replace(&mut was_lost, matches!(verdict, Verdict::Lost))
                    && are_alike(&lost.keys, &earlier, &sightings);
                match verdict {
                    Verdict::Lost if is_steady => {
                        return check_frozen_source(&lost.keys, &sightings).map(|()| sightings);
                    }
                    Verdict::Lost => obstacle = None,
                    // The first round has not seen the members that hosts have yet to create.
                    Verdict::Settle(..) if earlier.is_empty() => {}
                    Verdict::Settle(host, group, step) => {
                        obstacle = Some(ShardError::TimedOut(group, None));
                        ask(local, host, Question::Take(group, step)).await?;
                    }
                    Verdict::Wait(reason) => obstacle = Some(reason),
                }
                earlier = sightings;
                sleep(local.parts.settings.heartbeat_interval).await;
            }
        };
        let outcome = timeout(time_max, survey).await;
        outcome.unwrap_or_else(|_| {
            let late = "the members with these keys have not come to rest in time: try again";
            Err(obstacle.unwrap_or_else(|| ShardError::Invalid(late.to_owned())))
        })
    }
}

/// Asks a host for its members at these keys, and for those that it would create for the shards of an earlier round.
async fn sight(
    local: &Local,
    host: NodeId,
    keys: &KeyRange,
    earlier: &[Sighting],
    time_max: Duration,
) -> Result<Vec<Sighting>, ShardError> {
    let naming =
        earlier.iter().filter(|it| it.has_data && it.host != host && it.shard.is_voter(host));
    let naming = BTreeMap::from_iter(naming.map(|it| (it.shard.group, it.shard.clone())));
    let question =
        Question::Survey(keys.clone(), naming.into_values().take(SIGHTINGS_MAX).collect());
    let late = "it has not answered in time: check that it is not overloaded, and that it runs this release";
    let answer = timeout(time_max, ask(local, host, question)).await;
    match answer.unwrap_or_else(|_| Err(ShardError::Host(host, late.to_owned()))) {
        Ok(Answer::Survey(sightings)) => Ok(sightings),
        Ok(_) => Err(unexpected(host)),
        Err(_) if !local.is_connected(host) => Err(ShardError::Host(
            host,
            "it is not connected: start it, or confirm that it is stopped".to_owned(),
        )),
        Err(error) => Err(error),
    }
}

async fn choose(
    collector: &mut Collector<'_>,
    mut choice: Choice<'_>,
    survivors: Vec<&Sighting>,
) -> Result<Vec<Piece>, ShardError> {
    for (origin, Sighting { host, shard, .. }) in best_first(survivors) {
        if choice.needs(shard, origin) {
            choice.add(collector.fetch(*host, Question::Salvage(shard.group)).await?, origin);
        }
    }
    Ok(choice.pieces())
}
