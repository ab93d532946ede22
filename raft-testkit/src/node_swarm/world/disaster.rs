//! The end of some runs of shards: machines are lost in the midst of operations, and an operator recovers the keys as the manual says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupId, Membership, NodeId};
use raft_server_groups::shards::{
    Activity, KeyRange, LostRange, Piece, ShardBackup, ShardError, Shards,
};
use raft_server_groups::{Finding, GroupError};
use raft_server_node::Consistency;
use raft_server_node::typed::decode;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::clients::{SESSION_ATTEMPTS, any_key};
use super::engines::KEYS;
use super::faults::take;
use super::kinds::Kind;
use super::plan::Step;
use super::progress::{PAUSE, heal};
use super::state::{FOR_GOOD, World};

const TIME_MAX: Duration = Duration::from_secs(500);
const BACKUP_ATTEMPTS: u32 = 40;
/// The advice after which the operator tries a narrower range.
const OTHER_RANGE: [&str; 2] = ["first recover only", "both shards at once"];

/// For each key, how many of its numbers must still be there.
type Lengths = BTreeMap<u8, u64>;

struct Operator<'a> {
    world: &'a World,
    /// Taken before the disaster, with what was acknowledged before it.
    backup: (ShardBackup, Lengths),
    stopped: BTreeSet<NodeId>,
    kept: Lengths,
    /// The same for the keys that are taken from the backup.
    restored: Lengths,
    /// A dropped piece is not restored together with others.
    joins_pieces: bool,
}

pub(super) async fn strike(world: &Arc<World>) -> Option<()> {
    world.state().has_load = true;
    let mut orders = JoinSet::new();
    orders.spawn(world.task(reshape(Arc::clone(world))));
    sleep(world.shared.millis(0..1_000)).await;
    let (acknowledged, time_max) = (acknowledged(world), world.setup.response_time_max());
    let backup = back_up(world).await?;
    let _ = timeout(world.shared.millis(0..3_000), ask_for_live_keys(world)).await;
    let dropped = drop_any(world).await;
    let mut operator = lose_machines(world, (backup, acknowledged)).await;
    orders.shutdown().await;
    operator.joins_pieces = dropped.is_none();
    operator.kept.retain(|&key, _| dropped.as_ref().is_none_or(|it| !it.contains(&[key])));
    // A late command would continue a list that has lost its end.
    sleep((time_max + 2 * PAUSE) * (2 + u32::try_from(SESSION_ATTEMPTS).ok()?)).await;

    let (mut obstacle, began) = (String::new(), world.shared.elapsed());
    let recovery = async {
        world.shared.begin_faults();
        while let Err(error) = operator.take_step().await {
            world.shared.log(format_args!("not recovered yet: {error}"));
            obstacle = error;
            sleep(10 * PAUSE).await;
            if world.shared.elapsed() > began + TIME_MAX / 10 && !world.shared.faults_ended() {
                world.shared.end_faults();
            }
        }
    };
    if timeout(TIME_MAX, recovery).await.is_err() {
        world.shared.violate("the manual recovers all keys", &obstacle);
    }
    world.count("recoveries from a disaster");
    Some(())
}

async fn reshape(world: Arc<World>) {
    let (shared, mut orders) = (&world.shared, JoinSet::new());
    loop {
        let kind =
            shared.random(|prng| *prng.pick(&[Kind::Split, Kind::Merge, Kind::Merge, Kind::Move]));
        let (node, other, key, details) =
            (world.any(), world.any(), any_key(&world), shared.below(u64::MAX));
        let step =
            Step { at_millis: 0, kind, node, at_leader: false, other, key, millis: 0, details };
        orders.spawn(world.task(take(Arc::clone(&world), step)));
        sleep(shared.millis(1..400)).await;
    }
}

/// An attempt may fail while an operation holds up a shard.
async fn back_up(world: &World) -> Option<ShardBackup> {
    let mut obstacle = "no host runs".to_owned();
    for _ in 0..BACKUP_ATTEMPTS {
        let Some(shards) = world.shards(world.any()) else { continue };
        match shards.backup(&KeyRange::default(), None, world.setup.response_time_max()).await {
            Ok(backup) => return Some(backup),
            Err(error) => obstacle = error.to_string(),
        }
    }
    world.shared.violate("a backup succeeds while shards change", &obstacle);
    None
}

/// An operator takes keys for lost whose shards are only busy.
async fn ask_for_live_keys(world: &World) {
    loop {
        sleep(world.shared.millis(1..50)).await;
        let (key, left) = (any_key(world), world.state().left.clone());
        let lost = LostRange::confirm_stopped(KeyRange::single(&[key]), left);
        let Some(shards) = world.shards(world.any()) else { continue };
        match shards.salvage(&lost, None, 20 * world.setup.election_timeout()).await {
            Err(ShardError::Owned(..)) => world.count("refused recoveries"),
            Err(error) if !error.to_string().contains("restore a backup") => {}
            taken => world
                .shared
                .violate("a recovery refuses live keys", &format!("key {key}: {taken:?}")),
        }
    }
}

/// Returns the keys that may be dropped now.
async fn drop_any(world: &World) -> Option<KeyRange> {
    let shards =
        world.shards(world.any()).filter(|_| world.setup.is_managed && world.shared.one_in(2))?;
    let shard = shards.find(&[any_key(world)])?;
    if shards.drop_shard(shard.group, &shard.keys, world.setup.response_time_max()).await.is_ok() {
        world.count("dropped shards");
    }
    Some(shard.keys)
}

fn acknowledged(world: &World) -> Lengths {
    world.ledger().state().acknowledged.clone()
}

/// Stops any machines for good. What a remaining voter has applied is kept, and every acknowledged write unless they were a quorum.
async fn lose_machines(world: &World, backup: (ShardBackup, Lengths)) -> Operator<'_> {
    let lost = world.machines.ids().into_iter().filter(|_| world.shared.one_in(2));
    let stopped = BTreeSet::from_iter(lost.chain(world.state().left.clone()));
    world.shared.log(format_args!("{stopped:?} are lost"));
    stopped.iter().for_each(|&node| world.stop(node, FOR_GOOD));
    world.state().has_load = false;
    world.ledger().state().may_resize = true;
    let mut memberships = world.groups().into_iter().flat_map(|it| world.memberships(it.0));
    let was_quorum = memberships.any(|it| it.is_quorum(|node| stopped.contains(&node)));
    let mut kept = if was_quorum { Lengths::new() } else { acknowledged(world) };
    for (node, key) in
        world.machines.ids().into_iter().flat_map(|it| (0..KEYS).map(move |key| (it, key)))
    {
        let Some((shards, shard)) =
            world.shards(node).and_then(|it| Some((it.clone(), it.find(&[key])?)))
        else {
            continue;
        };
        if world.memberships(shard.group).iter().all(|it| it.voters.contains(&node))
            && let Ok(list) =
                read(&shards, shard.group, key, Consistency::Local { staleness_max: None }).await
        {
            let length = kept.entry(key).or_default();
            *length = (list.len() as u64).max(*length);
        }
    }
    Operator { world, backup, stopped, kept, restored: Lengths::new(), joins_pieces: true }
}

async fn read(
    shards: &Shards,
    group: GroupId,
    key: u8,
    consistency: Consistency,
) -> Result<Vec<u64>, ShardError> {
    let answer =
        shards.read(group, KeyRange::single(&[key]), &[key], consistency, 20 * PAUSE).await?;
    Ok(decode(&answer).expect("the answers of lists decode"))
}

impl Operator<'_> {
    /// Recovers the first lost range, or checks the result. Returns an error for as long as something is left to do.
    async fn take_step(&mut self) -> Result<(), String> {
        let shards = self.any_host()?;
        let mut owned = Vec::new();
        // A shard may end before the first key.
        for start in [vec![]].into_iter().chain((0..KEYS).map(|key| vec![key])) {
            let (shards, time_max) = (shards.clone(), 20 * self.world.setup.election_timeout());
            owned.push(tokio::spawn(async move {
                (shards.locate(&start, time_max).await.is_ok(), start)
            }));
        }
        let mut lost = Vec::new();
        for task in owned {
            let (has_owner, start) = task.await.map_err(|it| it.to_string())?;
            if !has_owner || !lost.is_empty() {
                lost.push(Some(start));
            }
            if has_owner && !lost.is_empty() {
                return self.recover(&shards, lost).await;
            }
        }
        if lost.is_empty() {
            self.check_lists(&shards).await?;
            return self.check_old_members(&shards).await;
        }
        lost.push(None);
        self.recover(&shards, lost).await
    }

    /// With no machine left, the operator sets one up.
    fn any_host(&mut self) -> Result<Shards, String> {
        let mut all = self.world.machines.ids();
        all.sort_by_cached_key(|_| self.world.shared.below(u64::MAX));
        if self.stopped.len() == all.len() {
            self.renew(all[0]);
        }
        all.into_iter()
            .find_map(|it| self.world.shards(it))
            .ok_or_else(|| "no host runs".to_owned())
    }

    fn renew(&mut self, node: NodeId) {
        self.stopped.remove(&node);
        self.world.wipe(node);
        heal(self.world, &(&BTreeSet::from_iter(self.world.machines.ids()) - &self.stopped));
    }

    /// Takes the boundaries of consecutive keys without an owner.
    async fn recover(
        &mut self,
        shards: &Shards,
        mut bounds: Vec<Option<Vec<u8>>>,
    ) -> Result<(), String> {
        let (start, setup) = (bounds.remove(0).unwrap_or_default(), &self.world.setup);
        let time_max = 40 * setup.election_timeout() + 2 * setup.response_time_max();
        let (mut keys, salvaged) = loop {
            let keys =
                KeyRange { start: start.clone(), end: bounds.pop().ok_or("no part is salvaged")? };
            match shards.salvage(&self.lost(&keys), None, time_max).await {
                Ok(salvaged) => break (keys, salvaged),
                Err(error) if error.to_string().contains("restore a backup") => {
                    break (keys, ShardBackup::default());
                }
                Err(error) if OTHER_RANGE.iter().any(|it| error.to_string().contains(it)) => {}
                Err(error) => return Err(format!("salvage of {keys:?}: {error}")),
            }
        };
        // Up to the first key at which the survivors begin or end.
        let (pieces, mut end) = (salvaged.pieces(), Some(start.clone()));
        for piece in pieces {
            let joins = self.joins_pieces || piece.keys.start == start || self.is_source(piece);
            if joins && end.as_ref() == Some(&piece.keys.start) {
                end.clone_from(&piece.keys.end);
            }
        }
        if end != Some(start) {
            keys.end = end;
            self.world.count("restored salvages");
            return self.restore(&keys, &salvaged).await;
        }
        keys.end = pieces.first().map(|it| it.keys.start.clone()).or(keys.end);
        if let Some((key, _)) =
            self.kept.iter().find(|&(&key, &kept)| kept > 0 && keys.contains(&[key]))
        {
            let observed = format!("none of key {key}: {salvaged:?}");
            self.world.shared.violate("a salvage has what has survived", &observed);
        }
        self.restored.extend(self.backup.1.iter().filter(|(key, _)| keys.contains(&[**key])));
        self.world.count("restored backups");
        self.restore(&keys, &self.backup.0.clone()).await
    }

    /// A frozen source is restored together with its target, also if only the rest of its log thaws it.
    fn is_source(&self, piece: &Piece) -> bool {
        let hosts = self.world.machines.ids().into_iter().filter_map(|it| self.world.shards(it));
        let applied = hosts.flat_map(|it| it.list()).filter(|it| it.keys.start == piece.keys.start);
        applied
            .chain([piece.shard.clone()])
            .any(|it| matches!(it.activity(), Some(Activity::Frozen(_))))
    }

    fn lost(&self, keys: &KeyRange) -> LostRange {
        LostRange::confirm_stopped(keys.clone(), self.stopped.clone())
    }

    /// Founds a shard on hosts whose old members have no other keys, and so can be destroyed.
    async fn restore(&mut self, keys: &KeyRange, backup: &ShardBackup) -> Result<(), String> {
        let world = self.world;
        let old = |node| {
            let all = world.shards(node)?.list().into_iter();
            Some(Vec::from_iter(
                all.filter(|it| it.keys.contains(&keys.start) || keys.contains(&it.keys.start)),
            ))
        };
        let fits = |&node: &NodeId| {
            old(node).is_some_and(|all| all.iter().all(|it| keys.covers(&it.keys)))
        };
        let mut founders = Vec::from_iter(world.machines.ids().into_iter().filter(fits));
        founders.sort_by_cached_key(|_| world.shared.below(u64::MAX));
        founders.truncate(usize::from(1 + any_key(world) % 3));
        if founders.is_empty() {
            self.renew(*self.stopped.first().ok_or("no machine is left")?);
            return Err("no host can be a founder".to_owned());
        }
        let (group, members) =
            (GroupId(2 + world.shared.below(1 << 32)), Membership::of_voters(founders.clone()));
        world
            .shared
            .log(format_args!("{founders:?} restore {keys:?} as shard {group} from {backup:?}"));
        for node in founders {
            while let Err(error) = self.found(node, (group, &members), keys, backup).await {
                world.shared.log(format_args!("host {node} has not restored it: {error}"));
                sleep(10 * PAUSE).await;
                if world.shared.one_in(5) {
                    world.shared.end_faults();
                }
            }
        }
        Err(format!("the keys {keys:?} are restored"))
    }

    async fn found(
        &self,
        node: NodeId,
        (group, members): (GroupId, &Membership),
        keys: &KeyRange,
        backup: &ShardBackup,
    ) -> Result<(), String> {
        let world = self.world;
        let (shards, host) =
            world.shards(node).zip(world.machines.host(node)).ok_or("it is down")?;
        let (time_max, held) = (40 * world.setup.election_timeout(), shards.list());
        let empty = world.groups().into_iter().map(|it| (it.0, node));
        world
            .state()
            .dispensable
            .extend(empty.filter(|it| held.iter().all(|own| own.group != it.0)));
        let error = match shards
            .restore(group, members.clone(), &self.lost(keys), backup, time_max)
            .await
        {
            Ok(_) | Err(ShardError::Group(GroupError::Exists(_))) => return Ok(()),
            Err(error) => error.to_string(),
        };
        let is_named =
            |it: &GroupId| error.contains(&format!("this host has a member of shard {it} "));
        if let Some(old) = host.groups().into_iter().find(is_named) {
            world.ledger().state().facts.on_damaged(old, node);
            host.destroy(old).await.map_err(|it| it.to_string())?;
        }
        Err(error)
    }

    async fn check_lists(&self, shards: &Shards) -> Result<(), String> {
        for key in 0..KEYS {
            let route = shards.locate(&[key], 20 * PAUSE).await.map_err(|it| it.to_string())?;
            let owner = self.world.shards(route.host).ok_or("a host is down")?;
            let list = match read(&owner, route.shard.group, key, Consistency::Linearizable).await {
                Err(ShardError::Dropped(_)) => Vec::new(),
                list => list.map_err(|it| it.to_string())?,
            };
            let mut kept = self.world.ledger().list(key);
            kept.truncate(
                self.kept
                    .get(&key)
                    .max(self.restored.get(&key))
                    .and_then(|&it| it.try_into().ok())
                    .unwrap_or_default(),
            );
            if !list.starts_with(&kept) || BTreeSet::from_iter(&list).len() < list.len() {
                let observed =
                    format!("key {key} has {} numbers, and had {} to keep", list.len(), kept.len());
                self.world.shared.violate("a recovery keeps what has survived, once", &observed);
            }
        }
        Ok(())
    }

    /// No member that runs has keys of another shard, unless its host reports that.
    async fn check_old_members(&self, shards: &Shards) -> Result<(), String> {
        for (node, process) in self.world.processes() {
            let findings = process.host().map(|it| it.explain().findings).unwrap_or_default();
            for shard in self.world.shards(node).map(|it| it.list()).unwrap_or_default() {
                let owner = shards
                    .locate(&shard.keys.start, 20 * PAUSE)
                    .await
                    .map_err(|it| it.to_string())?;
                let is_reported =
                    findings.iter().any(|it| matches!(it, Finding::UnrelatedShard { own, .. } if *own == Some(shard.group)));
                if owner.shard.group != shard.group && !is_reported {
                    return Err(format!("host {node} has {shard:?} beside {:?}", owner.shard));
                }
            }
        }
        Ok(())
    }
}
