//! The clients and the operators of a run.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{MemberInfo, MembershipChange, NodeId};
use raft_server_groups::shards::{KeyRange, Shard, ShardError, Shards};
use raft_server_node::Consistency;
use raft_server_node::typed::{decode, encode};
use tokio::time::{sleep, timeout};

use super::engines::KEYS;
use super::hosts::Hosts;
use crate::history::{Operation, Seen};

pub(super) const TIME_MAX: Duration = Duration::from_secs(2);
/// An admission takes the vote of a member, and then gives it one, also if it had none.
pub(super) const ADMISSIONS: &str = "admissions of successors";

/// Reads and writes until the faults end. Some requests go to any shard, as with an outdated directory.
pub(super) async fn client(hosts: Arc<Hosts>) {
    let world = &hosts.world;
    while !world.faults_ended() {
        sleep(world.millis(0..150)).await;
        let (node, key) = (hosts.any(), any_key(&hosts));
        let route = if world.one_in(5) { any_key(&hosts) } else { key };
        if world.one_in(3) {
            read(&hosts, node, key, route).await;
        } else {
            append(&hosts, node, key, route).await;
        }
    }
}

/// Appends to a key at the shard of the key `route`. `None` unless that is acknowledged.
pub(super) async fn append(hosts: &Hosts, node: NodeId, key: u8, route: u8) -> Option<()> {
    let (shards, world, history) =
        (hosts.running(node)?.1, &hosts.world, &hosts.histories[usize::from(key)]);
    let (group, number) = (shards.find(&[route])?.group, world.below(u64::MAX));
    let id = history.begin(Operation::Append(number), world.elapsed());
    let seen = match shards
        .propose(group, KeyRange::single(&[key]), &encode(&(key, number)).ok()?, TIME_MAX)
        .await
    {
        Ok(output) => Seen::Done(decode(&output).ok()?),
        Err(error) if error.may_take_effect() => Seen::Unknown,
        Err(_) => Seen::Refused,
    };
    history.end(id, seen, world.elapsed());
    matches!(seen, Seen::Done(_)).then(|| hosts.ledger.count("writes"))
}

pub(super) async fn read(hosts: &Hosts, node: NodeId, key: u8, route: u8) -> Option<Vec<u64>> {
    let (shards, world, history) =
        (hosts.running(node)?.1, &hosts.world, &hosts.histories[usize::from(key)]);
    let group = shards.find(&[route])?.group;
    let id = history.begin(Operation::Length, world.elapsed());
    let answer = shards
        .read(group, KeyRange::single(&[key]), &[key], Consistency::Linearizable, TIME_MAX)
        .await;
    let list: Vec<u64> = decode(&answer.ok()?).ok()?;
    history.end(id, Seen::Done(list.len() as u64), world.elapsed());
    hosts.ledger.count("reads");
    Some(list)
}

/// Begins operations until the faults end. It never repeats one: the hosts have to finish them.
pub(super) async fn operator(hosts: Arc<Hosts>) {
    while !hosts.world.faults_ended() {
        sleep(hosts.world.millis(0..600)).await;
        if let Some(kind) = operate(&hosts).await {
            hosts.ledger.count(kind);
        }
    }
}

async fn operate(hosts: &Hosts) -> Option<&'static str> {
    let (world, key, other) = (&hosts.world, [any_key(hosts)], hosts.any());
    let (host, shards) = hosts.running(hosts.any())?;
    let shard = shards.find(&key)?;
    let (group, members) = (shard.group, Vec::from_iter(shard.members()));
    match world.below(12) {
        0..3 if key != [0] => {
            shards.split(group, &key, None, TIME_MAX).await.ok().map(|()| "splits")
        }
        3 => {
            move_member(hosts, &shards, &shard, world.random(|prng| *prng.pick(&members)), other)
                .await
        }
        4 | 5 => {
            let busy = shards.list().into_iter().find(|it| it.activity().is_some())?;
            shards.abort(busy.group, TIME_MAX).await.ok().and(None)
        }
        // Memberships also change without a move, at any moment.
        6 if hosts.setup.seed % 4 == 1 => {
            let handle = host.group(group)?;
            let raft = timeout(TIME_MAX, handle.status()).await.ok()?.raft;
            let change = if let Some(&node) = raft.membership.learners.first() {
                MembershipChange::Remove { node }
            } else {
                hosts.place(other).was_added = true;
                MembershipChange::AddLearner { node: other, info: MemberInfo::default() }
            };
            world.log(format_args!("shard {group}: {change:?}"));
            let changed =
                handle.change_membership_within(change, Some(raft.if_version()), TIME_MAX);
            changed.await.ok().map(|_| "changes of learners")
        }
        _ => merge(hosts, &shards, &shard).await,
    }
}

/// Merges a shard with the next one, or moves them together.
async fn merge(hosts: &Hosts, shards: &Shards, target: &Shard) -> Option<&'static str> {
    let at = target.keys.end.as_ref()?;
    match shards.merge(target.group, at, TIME_MAX).await {
        Ok(()) => Some("merges"),
        Err(ShardError::Aborted(_)) => Some("aborted merges"),
        Err(ShardError::NotAligned(_)) => {
            let source = shards.find(at)?;
            let from = target.members().find(|&it| !source.is_voter(it))?;
            let to = source.members().find(|&it| !target.is_voter(it))?;
            move_member(hosts, shards, target, from, to).await
        }
        Err(_) => None,
    }
}

async fn move_member(
    hosts: &Hosts,
    shards: &Shards,
    shard: &Shard,
    from: NodeId,
    to: NodeId,
) -> Option<&'static str> {
    let group = shard.group;
    hosts.world.log(format_args!("shard {group} is to move from {from} to {to}"));
    match shards.move_member(group, from, to, TIME_MAX).await {
        Ok(()) => Some("moves"),
        Err(ShardError::Aborted(_)) => Some("aborted moves"),
        Err(ShardError::Invalid(_)) => Some("refused moves"),
        Err(_) => None,
    }
}

/// Compacts logs, so that members need snapshots, and admits the members that have lost their data.
pub(super) async fn maintain(hosts: Arc<Hosts>, node: NodeId) {
    loop {
        sleep(hosts.world.millis(100..900)).await;
        let Some((host, _)) = hosts.running(node) else { continue };
        for handle in host.groups().into_iter().filter_map(|group| host.group(group)) {
            if !hosts.world.faults_ended() && hosts.world.one_in(2) {
                drop(timeout(TIME_MAX, handle.compact()).await);
            }
            let members = handle.committed_membership();
            for member in
                members.members().into_iter().filter(|_| handle.leadership().leader == Some(node))
            {
                let theirs =
                    hosts.running(member).and_then(|it| it.0.group(handle.identity().group));
                let Some(incarnation) = theirs.map(|it| it.identity().incarnation) else {
                    continue;
                };
                if members.incarnation(member).is_some_and(|pinned| pinned != incarnation) {
                    hosts.ledger.count(ADMISSIONS);
                    drop(
                        timeout(TIME_MAX, handle.replace_member(member, incarnation, TIME_MAX))
                            .await,
                    );
                }
            }
        }
    }
}

fn any_key(hosts: &Hosts) -> u8 {
    u8::try_from(hosts.world.below(KEYS.into())).expect("keys are bytes")
}
