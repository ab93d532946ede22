//! The clients of a run.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Identity, NodeId, ReadConsistency, RoleKind};
use raft_server_groups::shards::{KeyRange, ShardError};
use raft_server_node::typed::{CommandId, decode, encode};
use raft_server_node::{CommandError, Consistency, NodeHandle};
use tokio::time::{sleep, timeout};

use super::engines::{Appended, KEYS};
use super::setup::{Deployment, LARGE_BYTES};
use super::state::World;
use crate::history::{Operation, Seen};

/// More would keep a narrow link busy for longer than the rules wait.
const LARGE_COMMANDS_MAX: u64 = 8;
pub(super) const SESSION_ATTEMPTS: usize = 4;
const OWNER: &str = "client";

/// Reads and writes for as long as the run lasts. Some requests go to any shard, as with an outdated directory.
pub(super) async fn client(world: Arc<World>) {
    let shared = &world.shared;
    loop {
        let rests = world.setup.is_quiet && shared.one_in(10);
        sleep(shared.millis(1..if rests { 6_000 } else { 150 })).await;
        if !world.state().has_load {
            continue;
        }
        let key = if world.setup.is_overloaded { 0 } else { any_key(&world) };
        let node = choose_node(&world, key);
        if world.state().avoided.contains(&node) {
            continue;
        }
        let route =
            if world.shards(node).is_some() && shared.one_in(5) { any_key(&world) } else { key };
        // Only the runs with leases have clocks that keep time.
        let staleness_max = world.setup.has_leases.then(|| shared.millis(50..1_000));
        match shared.below(9) {
            0 => drop(read(&world, node, (key, route), Consistency::Linearizable).await),
            1 => drop(read(&world, node, (key, route), Consistency::Leased).await),
            2 => drop(read(&world, node, (key, route), Consistency::Local { staleness_max }).await),
            _ => drop(append(&world, node, (key, route)).await),
        }
    }
}

/// Reads at each deposed leader as soon as its successor has committed. Clients seldom hit that moment.
pub(super) async fn read_at_deposed_leaders(world: Arc<World>) {
    let ledger = world.ledger();
    loop {
        ledger.new_leaders.notified().await;
        for member in world.processes().into_iter().flat_map(|(_, process)| process.members()) {
            let (Identity { node, group, .. }, ledger) = (member.identity(), Arc::clone(&ledger));
            let committed = ledger.state().facts.commit_index(group);
            if member.leadership().role != RoleKind::Leader {
                continue;
            }
            tokio::spawn(world.task(async move {
                let Ok(read) = member.read_barrier(ReadConsistency::Leased).await else { return };
                if read.index < committed {
                    let observed = format!(
                        "node {node} of group {group} reads at {}, before {committed}",
                        read.index
                    );
                    ledger.shared.violate("a lease ends before the next leader commits", &observed);
                }
            }));
        }
    }
}

/// Often the leader, as for a client that remembers it. A deposed leader is among the others.
fn choose_node(world: &World, key: u8) -> NodeId {
    world.leader(key).filter(|_| world.shared.one_in(2)).unwrap_or_else(|| world.any())
}

pub(super) async fn append_at_leader(world: &World, key: u8) -> Option<()> {
    append(world, world.leader(key)?, (key, key)).await
}

/// Appends to a key at the group of the key `route`. `None` unless that is acknowledged.
pub(super) async fn append(world: &World, node: NodeId, (key, route): (u8, u8)) -> Option<()> {
    let (member, shared, ledger) = (world.member(node, route)?, &world.shared, world.ledger());
    let is_large = world.setup.has_narrow_links
        && world.state().large_commands < LARGE_COMMANDS_MAX
        && shared.one_in(30);
    world.state().large_commands += u64::from(is_large);
    let number = shared.below(u64::MAX);
    let command =
        encode(&(key, number, " ".repeat(if is_large { LARGE_BYTES } else { 0 }))).ok()?;
    let history = &ledger.histories[usize::from(key)];
    let id = history.begin(Operation::Append(number), shared.elapsed());
    let seen = match propose(world, &member, key, command).await {
        Ok(output) => Seen::Done(decode::<Appended>(&output).ok()?.place),
        Err(seen) => seen,
    };
    history.end(id, seen, shared.elapsed());
    if let Seen::Done(place) = seen {
        ledger
            .state()
            .acknowledged
            .entry(key)
            .and_modify(|it| *it = place.max(*it))
            .or_insert(place);
    }
    matches!(seen, Seen::Done(_)).then(|| ledger.count("writes"))
}

pub(super) async fn read(
    world: &World,
    node: NodeId,
    (key, route): (u8, u8),
    consistency: Consistency,
) -> Option<Vec<u64>> {
    let (member, shared, ledger) = (world.member(node, route)?, &world.shared, world.ledger());
    let (begun, time_max) = (shared.elapsed(), world.setup.response_time_max());
    let answer = async {
        let Some(shards) = world.shards_beside(&member) else {
            return Some(
                member.read_within(vec![key].into(), consistency, time_max).await.ok()?.output,
            );
        };
        shards
            .read(member.identity().group, KeyRange::single(&[key]), &[key], consistency, time_max)
            .await
            .ok()
    };
    let list: Vec<u64> = decode(&timeout(2 * time_max, answer).await.ok()??).ok()?;
    if !ledger.list(key).starts_with(&list) {
        shared.violate(
            "histories never mix",
            &format!("node {node} has other numbers for key {key}"),
        );
    }
    let staleness = match consistency {
        Consistency::Linearizable | Consistency::Leased => Some(Duration::ZERO),
        // A clock may be slow by 2 %.
        Consistency::Local { staleness_max } => staleness_max.map(|it| it + it / 20),
    };
    if let Some(staleness) = staleness {
        let history = &ledger.histories[usize::from(key)];
        let id = history.begin(Operation::Length, begun.saturating_sub(staleness));
        history.end(id, Seen::Done(list.len() as u64), shared.elapsed());
    }
    ledger.count("reads");
    Some(list)
}

/// The output, or what is known without one.
async fn propose(
    world: &World,
    member: &NodeHandle,
    key: u8,
    command: Bytes,
) -> Result<Bytes, Seen> {
    if world.setup.deployment == Deployment::Service || world.setup.is_managed {
        return execute(world, member.clone(), key, &command).await.ok_or(Seen::Unknown);
    }
    let (identity, time_max) = (member.identity(), world.setup.response_time_max());
    let proposed = async {
        match world.shards_beside(member) {
            Some(shards) => {
                shards.propose(identity.group, KeyRange::single(&[key]), &command, time_max).await
            }
            None => member.propose_within(command, time_max).await.map_err(ShardError::from),
        }
    };
    match timeout(2 * time_max, proposed).await {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(error)) if !error.may_take_effect() => Err(Seen::Refused),
        Ok(Err(_)) | Err(_) => Err(Seen::Unknown),
    }
}

/// Repeats a command in its session at other members. The history shows it if that takes effect twice.
async fn execute(world: &World, mut member: NodeHandle, key: u8, command: &Bytes) -> Option<Bytes> {
    // The keys of a service share their sessions.
    let route = if world.setup.is_managed { key } else { 0 };
    let idle = world.state().idle_sessions.entry(route).or_default().pop();
    let (time_max, first) = (world.setup.response_time_max(), member.identity().group);
    let mut id = match idle {
        Some(id) => id,
        None => {
            let opened = timeout(time_max, member.open_session(OWNER)).await.ok()?;
            // A witness has no state machine.
            if opened == Err(CommandError::NotManaged) && !member.is_witness() {
                let observed = format!("{:?} refuses one for good", member.identity());
                world.shared.violate("managed members open sessions", &observed);
            }
            CommandId { owner: OWNER, session: opened.ok()?, serial: 0 }
        }
    };
    id.serial += 1;
    for attempt in 0..SESSION_ATTEMPTS {
        match timeout(time_max, execute_at(world, &member, key, id, command)).await {
            // Some answers of shards are lost on the way to their client, which asks again much later.
            Ok(Ok(_))
                if world.setup.deployment == Deployment::Shards
                    && attempt == 0
                    && world.state().has_load
                    && world.shared.one_in(10) =>
            {
                sleep(world.shared.millis(1..2_000)).await;
            }
            Ok(Ok(output)) => {
                world.state().idle_sessions.entry(route).or_default().push(id);
                world.count(if attempt == 0 {
                    "commands in sessions"
                } else {
                    "repeated commands"
                });
                if member.identity().group != first {
                    world.count("commands repeated at another shard");
                }
                return Some(output);
            }
            Ok(Err(ShardError::Command(CommandError::OutputNotKept))) => {
                world
                    .shared
                    .violate("a repeated command gets its output", &format!("{id:?} does not"));
            }
            Ok(Err(_)) | Err(_) => {}
        }
        sleep(world.shared.millis(1..200)).await;
        member = world.member(choose_node(world, route), route).unwrap_or(member);
    }
    None
}

async fn execute_at(
    world: &World,
    member: &NodeHandle,
    key: u8,
    id: CommandId<'_>,
    command: &Bytes,
) -> Result<Bytes, ShardError> {
    let (identity, time_max) = (member.identity(), world.setup.response_time_max());
    match world.shards_beside(member) {
        Some(shards) => {
            shards.execute(identity.group, KeyRange::single(&[key]), id, command, time_max).await
        }
        // The process of this member has ended, and a bare command is none of a shard.
        None if world.setup.deployment == Deployment::Shards => {
            Err(ShardError::NotHere(identity.group))
        }
        None => Ok(member.execute(Some(id), command).await?),
    }
}

pub(super) fn any_key(world: &World) -> u8 {
    u8::try_from(world.shared.below(KEYS.into())).expect("keys are bytes")
}
