//! What must hold during the faults, and after them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_server_groups::shards::Shard;
use raft_storage::SnapshotStores;
use tokio::time::sleep;

use super::checked::ONE_OWNER;
use super::engines::KEYS;
use super::hosts::{FOUNDERS, Hosts};
use super::requests::{ADMISSIONS, TIME_MAX, append, read};

/// Longer than the pauses between snapshots that were refused.
const SETTLING_MAX: Duration = Duration::from_secs(180);

/// Returns at the first violation of any rule.
pub(super) async fn watch(hosts: &Hosts) {
    let mut known = BTreeMap::new();
    while hosts.world.violation().is_none() {
        sleep(Duration::from_millis(100)).await;
        for (node, shards) in held(hosts) {
            for shard in &shards {
                let overlaps =
                    |it: &&Shard| it.group != shard.group && it.keys.contains(&shard.keys.start);
                if let Some(other) = shards.iter().find(overlaps) {
                    hosts
                        .world
                        .violate(ONE_OWNER, &format!("host {node} has {shard:?} and {other:?}"));
                }
                check_voters(hosts, node, shard);
                let first =
                    known.entry((shard.group, shard.version)).or_insert_with(|| shard.clone());
                if first != shard {
                    hosts.world.violate(
                        "members agree on their shard",
                        &format!("{first:?} and {shard:?}"),
                    );
                }
            }
        }
    }
}

fn check_voters(hosts: &Hosts, node: NodeId, shard: &Shard) {
    let member = hosts.running(node).and_then(|(host, _)| host.group(shard.group));
    let Some(voters) = member.map(|it| it.committed_membership().voters.len()) else { return };
    // A member that has just been restored may not have published its membership yet.
    if ![0, FOUNDERS.len()].contains(&voters)
        && hosts.ledger.state().statistics.count(ADMISSIONS) == 0
    {
        let observed = format!("host {node} has {voters} voters in shard {}", shard.group);
        hosts.world.violate("moves keep the number of voters", &observed);
    }
}

/// Waits until all operations have ended, and each host has exactly the shards that name it, with all their writes.
pub(super) async fn settle(hosts: &Hosts) {
    // Hosts that need a restart have had it by then.
    sleep(Duration::from_secs(2)).await;
    let began = hosts.world.elapsed();
    while let Err(obstacle) = check_settled(hosts).await {
        if hosts.world.elapsed() > began + SETTLING_MAX {
            let mut observed = obstacle;
            for (host, shards) in
                hosts.machines.ids().into_iter().filter_map(|it| hosts.running(it))
            {
                observed += &format!("\n{}\n  {:?}", host.explain(), shards.list());
            }
            return hosts.world.violate("shards settle after the faults", &observed);
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn check_settled(hosts: &Hosts) -> Result<(), String> {
    let held = held(hosts);
    for node in hosts.ids() {
        let (host, shards) = hosts.running(node).ok_or_else(|| format!("host {node} is down"))?;
        let place = hosts.place(node);
        let stored = place.snapshots.list().unwrap_or_default().into_iter().map(|it| it.0);
        let groups = BTreeSet::from_iter(stored.chain(host.groups()));
        if !groups.iter().eq(held[&node].iter().map(|it| &it.group)) {
            return Err(format!("host {node} has the groups {groups:?}"));
        }
        if let Some(key) =
            place.engine.keys().into_iter().find(|&key| shards.find(&[key]).is_none())
        {
            return Err(format!("host {node} keeps the data of key {key}"));
        }
    }
    for key in 0..KEYS {
        let of_host = |(&node, all): (&NodeId, &Vec<Shard>)| {
            Some((node, all.iter().find(|it| it.keys.contains(&[key]))?.clone()))
        };
        let owners = BTreeMap::from_iter(held.iter().filter_map(of_host));
        let owner = owners.values().next().ok_or_else(|| format!("key {key} has no owner"))?;
        if owner.activity().is_some()
            || owners.values().any(|it| it != owner)
            || !owner.members().eq(owners.keys().copied())
        {
            return Err(format!("the owners of key {key} differ, lack a member or are busy"));
        }
        for node in owner.members() {
            if read(hosts, node, key, key).await != Some(hosts.ledger.list(key)) {
                return Err(format!("host {node} does not return the writes of key {key}"));
            }
        }
    }
    Ok(())
}

/// Measures the time from the request of a split to the first write of its child.
pub(super) async fn time_split(hosts: &Arc<Hosts>) -> Option<()> {
    let (world, node) = (&hosts.world, hosts.any());
    let shards = hosts.running(node)?.1;
    let inside = |key| Some((key, shards.find(&[key]).filter(|it| it.keys.start != [key])?.group));
    let (key, parent) = (1..KEYS).find_map(inside)?;
    let splitting = shards.clone();
    tokio::spawn(async move { splitting.split(parent, &[key], None, TIME_MAX).await });
    let began = world.elapsed();
    while shards.find(&[key])?.group == parent || append(hosts, node, key, key).await.is_none() {
        sleep(Duration::from_millis(2)).await;
    }
    let pause = world.elapsed() - began;
    let kind = if pause < hosts.setup.election_timeout {
        "timed splits within an election timeout"
    } else {
        "slower timed splits"
    };
    hosts.ledger.count(kind);
    hosts
        .ledger
        .state()
        .statistics
        .add("milliseconds of timed splits", pause.as_millis().try_into().ok()?);
    Some(())
}

pub(super) fn check_histories(hosts: &Hosts) {
    for (key, history) in (0..).zip(&hosts.histories) {
        if let Some(found) =
            history.contradictions((1..).zip(hosts.ledger.list(key)), |it| it).first()
        {
            hosts
                .world
                .violate("the history of each key is linearizable", &format!("key {key}: {found}"));
        }
    }
}

fn held(hosts: &Hosts) -> BTreeMap<NodeId, Vec<Shard>> {
    hosts
        .machines
        .ids()
        .into_iter()
        .filter_map(|node| Some((node, hosts.running(node)?.1.list())))
        .collect()
}
