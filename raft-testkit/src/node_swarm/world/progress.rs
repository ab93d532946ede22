//! Progress: a quorum becomes healthy, while everything else stays broken and the load goes on.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Identity, NodeId, RoleKind};
use raft_server_groups::Decommission;
use raft_server_node::NodeHandle;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::clients::{any_key, append_at_leader};
use super::engines::KEYS;
use super::faults::take;
use super::kinds::Kind;
use super::orders::replace;
use super::plan::{Step, WorldPlan};
use super::setup::Deployment;
use super::state::{FOR_GOOD, World};
use super::truth::delay_max;

const COMMITS: &str = "a healthy quorum commits writes";
const REPLACES: &str = "a healthy quorum replaces a member";
/// It allows for a call that still hangs, and for a leader outside of the quorum that is only slow.
const WRITES_TIME_MAX: Duration = Duration::from_secs(60);
const STEADY_ROUNDS: usize = 5;
/// It allows for overload, and for the pauses between snapshots that were refused.
const TIME_MAX: Duration = Duration::from_secs(180);
/// A leader whose state machine is further behind that of a follower counts as slow.
const SLOW_ENTRIES: u64 = 10;
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// Heals a quorum, gives the other machines the lasting faults, and checks what that quorum has to do.
pub(super) async fn check(world: &Arc<World>, plan: &WorldPlan, lasting: &[Step]) -> Option<()> {
    world.state().is_maintained = false;
    if plan.lets_others_rest {
        world.state().has_load = false;
        sleep(Duration::from_secs(2)).await;
        world.state().has_load = true;
    }
    let Some(mut healthy) = choose(world) else {
        world.count("runs without a quorum to heal");
        return None;
    };
    world.shared.log(format_args!("{healthy:?} become healthy"));
    world.count("healthy quorums");
    let outside = outside_of(world, &healthy);
    world.state().avoided = if plan.lets_others_rest { outside.clone() } else { Vec::new() };
    let mut faults = freeze(world, outside.clone(), lasting, plan);
    if world.setup.deployment == Deployment::Shards {
        faults.spawn(world.task(free_children(Arc::clone(world), outside.clone())));
    }
    heal(world, &healthy);
    let reported_by = world.shared.elapsed() + delay_max(&world.setup) + Duration::from_secs(2);
    if world.setup.is_quiet || plan.lets_others_rest {
        // A last write leaves the others behind.
        let _ = timeout(world.shared.millis(0..500), write_all(world)).await;
        world.state().has_load = false;
        sleep(reported_by - world.shared.elapsed()).await;
        world.state().has_load = true;
    }
    expect(world, &healthy, COMMITS, write_all(world)).await?;
    // One write may get through between two leaders that cannot stay.
    let steadily = async {
        for _ in 0..STEADY_ROUNDS {
            sleep(world.setup.election_timeout()).await;
            write_all(world).await;
        }
    };
    expect(world, &healthy, COMMITS, steadily).await?;
    sleep(reported_by.saturating_sub(world.shared.elapsed())).await;
    // An operation needs the snapshots and the links of its leader too.
    let operations = async {
        expect(world, &healthy, "operations end or can be aborted", abort_all(world, &healthy))
            .await?;
        healthy.insert(world.setup.reserve());
        heal(world, &healthy);
        let replaced = replace_voter(world, &healthy);
        expect(world, &healthy, REPLACES, replaced).await?;
        world.count("replacements by a healthy quorum");
        let told = tell_the_removed(world, &healthy);
        expect(world, &healthy, "a removed member that reaches a member finds out", told).await?;
        expect(world, &healthy, "a healthy quorum splits a shard", split(world)).await?;
        expect(world, &healthy, COMMITS, write_all(world)).await
    };
    tokio::select! { biased; () = stop_leaders(world, outside) => None, ended = operations => ended }
}

/// Waits for work that needs only these machines. `None` if it takes too long, or if an earlier order has ended their quorum.
pub(super) async fn expect(
    world: &World,
    healthy: &BTreeSet<NodeId>,
    rule: &str,
    work: impl Future<Output = ()>,
) -> Option<()> {
    let had_quorum = world.is_quorum(healthy);
    let loses_quorum = async {
        while world.is_quorum(healthy) {
            sleep(PAUSE).await;
        }
        // A leader outside of the quorum may have left the only current full copy there.
        if rule == REPLACES && had_quorum && world.setup.witnesses == 0 {
            world.shared.violate("a replacement keeps the quorum", &format!("of {healthy:?}"));
        }
        world.count("quorums that an order has ended");
        check_last_copies(world);
    };
    tokio::select! {
        biased;
        () = work => return Some(()),
        () = loses_quorum => return None,
        () = sleep(if rule == COMMITS && !world.setup.is_overloaded { WRITES_TIME_MAX } else { TIME_MAX }) => {}
    }
    let mut observed = format!("{healthy:?} are healthy");
    for (_, process) in world.processes() {
        observed.extend(process.host().map(|host| format!("\n{}", host.explain())));
        for member in process.members() {
            let Ok(explanation) = timeout(PAUSE, member.explain()).await else { continue };
            observed += &format!("\ngroup {}: {explanation}", member.identity().group);
        }
    }
    world.shared.violate(rule, &observed);
    None
}

/// A quorum may end with a change of the membership. But while the members are there, no witness drops what they need.
fn check_last_copies(world: &World) {
    for (group, membership) in world.groups() {
        let voters = &membership.voters | &membership.outgoing;
        let has_all = voters.iter().all(|&it| world.has_data(group, &membership, it));
        if has_all && !world.serves(group, &membership, &voters) {
            let observed = format!("no full voter of group {group} continues the log of a witness");
            world.shared.violate("a witness drops no last copy", &observed);
        }
    }
}

/// Ends all faults of these machines, and of the links between them.
pub(super) fn heal(world: &World, healthy: &BTreeSet<NodeId>) {
    world.machines.network.heal_among(healthy);
    for &node in healthy {
        world.machines.get(node).heal();
        world.machines.place(node).down_until = Duration::ZERO;
        world.machines.host(node).inspect(|host| host.resume());
    }
}

/// A quorum from which no machine can be left out.
fn choose(world: &World) -> Option<BTreeSet<NodeId>> {
    let mut healthy = Some(world.intact()).filter(|all| world.is_quorum(all))?;
    let mut order = Vec::from_iter(healthy.iter().copied());
    order.sort_by_cached_key(|_| world.shared.below(u64::MAX));
    for node in world.leader(0).filter(|_| world.shared.one_in(2)).into_iter().chain(order) {
        if healthy.remove(&node) && !world.is_quorum(&healthy) {
            healthy.insert(node);
        }
    }
    Some(healthy)
}

fn outside_of(world: &World, healthy: &BTreeSet<NodeId>) -> Vec<NodeId> {
    (1..=world.setup.machines()).map(NodeId).filter(|it| !healthy.contains(it)).collect()
}

/// The faults of the other machines last until the result is dropped, and longer.
fn freeze(
    world: &Arc<World>,
    mut outside: Vec<NodeId>,
    lasting: &[Step],
    plan: &WorldPlan,
) -> JoinSet<()> {
    for &node in &outside {
        world.machines.get(node).prolong_faults(FOR_GOOD);
        // Without these two settings, a node with a bad link may depose leaders for ever.
        if !world.setup.pre_vote || !world.setup.check_quorum {
            world.stop(node, FOR_GOOD);
        } else if world.is_absent(node) {
            world.keep_down(node, FOR_GOOD);
        }
    }
    if plan.has_bridge || world.shared.one_in(2) {
        cut(world, &outside, plan.has_bridge);
    }
    // Members come first.
    let groups = world.groups();
    outside.sort_by_key(|&node| !groups.iter().any(|(_, membership)| membership.is_voter(node)));
    let millis = u64::try_from(FOR_GOOD.as_millis()).unwrap_or(u64::MAX);
    let (drains, mut faults) = (plan.steps.iter().any(|it| it.kind == Kind::Drain), JoinSet::new());
    for (step, node) in lasting.iter().zip(outside.into_iter().cycle()) {
        let step = Step { node, at_leader: false, millis, ..*step };
        faults.spawn(world.task(take(Arc::clone(world), step)));
        // An operator who drains hosts also drains the one that hangs. The hang must still be reported then.
        let is_drained = drains && step.kind == Kind::HangMachine;
        if let Some(host) = world.machines.host(node).filter(|_| is_drained) {
            let time_max = world.setup.response_time_max();
            faults.spawn(world.task(async move { drop(host.drain(time_max).await) }));
        }
    }
    faults
}

/// Cuts about half of the links of these machines, or all to the others but those to one of them. So a leader among them may
/// keep a part of its followers.
fn cut(world: &World, outside: &[NodeId], has_bridge: bool) {
    let inside =
        Vec::from_iter(world.machines.ids().into_iter().filter(|it| !outside.contains(it)));
    let bridge = has_bridge.then(|| world.shared.random(|prng| *prng.pick(&inside)));
    bridge.inspect(|bridge| world.shared.log(format_args!("node {bridge} is the bridge")));
    let is_cut = |other: &NodeId| match bridge {
        Some(bridge) => *other != bridge && inside.contains(other),
        None => world.shared.one_in(2),
    };
    for &node in outside {
        let others =
            world.machines.ids().into_iter().filter(|it| *it > node || !outside.contains(it));
        for other in others.filter(is_cut) {
            world.shared.log(format_args!("nodes {node} and {other} are cut for good"));
            world.machines.network.cut(node, other);
            world.machines.network.cut(other, node);
        }
    }
}

async fn stop_leaders(world: &World, outside: Vec<NodeId>) {
    loop {
        for &node in &outside {
            let members = world.machines.process(node).map(|it| it.members()).unwrap_or_default();
            let mut leaders = members.iter().filter(|it| it.leadership().role == RoleKind::Leader);
            if leaders.any(|it| world.is_ours_in(node, it.identity().group)) {
                world.shared.log(format_args!("node {node} leads, and is stopped for good"));
                world.stop(node, FOR_GOOD);
            }
        }
        sleep(PAUSE).await;
    }
}

/// A host creates its member of a child only once the parent's leader has sent it the split. If a child without a leader
/// waits for that, the operator stops this leader. A founder that was removed before the split keeps the child's keys too.
async fn free_children(world: Arc<World>, outside: Vec<NodeId>) {
    loop {
        sleep(WRITES_TIME_MAX / 2).await;
        let healthy = Vec::from_iter(world.intact().into_iter().filter(|it| !outside.contains(it)));
        for &node in &healthy {
            destroy_removed_founders(&world, node).await;
        }
        for (&node, key) in healthy.iter().flat_map(|it| (0..KEYS).map(move |key| (it, key))) {
            let Some(parent) = world.member(node, key).map(|it| it.identity().group) else {
                continue;
            };
            let mut others = healthy.iter().filter_map(|&it| world.member(it, key));
            let waits = others.any(|child| {
                child.leadership().leader.is_none()
                    && child.committed_membership().is_voter(node)
                    && world.machines.member(node, child.identity().group).is_none()
            });
            let leader = outside.iter().copied().find(|&it| {
                let member = world.machines.member(it, parent);
                member.is_some_and(|it| it.leadership().role == RoleKind::Leader)
            });
            if let Some(leader) = leader.filter(|&it| waits && !world.are_linked(it, node)) {
                world.count("children that have waited for the leader of their parent");
                world.stop(leader, FOR_GOOD);
            }
        }
    }
}

/// No proof can name the shard of a founder that has not learned its identity, so the operator destroys it.
pub(super) async fn destroy_removed_founders(world: &World, node: NodeId) -> Option<()> {
    for member in world.process(node)?.members() {
        let group = member.identity().group;
        let is_removed = world.memberships(group).iter().all(|it| !it.contains(node));
        let is_founder =
            member.history_now().id.is_none() && member.committed_membership().contains(node);
        if is_founder && is_removed {
            world.ledger().state().facts.on_damaged(group, node);
            drop(world.machines.host(node)?.destroy(group).await);
        }
    }
    Some(())
}

/// Returns when a write to each group has been acknowledged, wherever its leader is.
pub(super) async fn write_all(world: &World) {
    let mut written = BTreeSet::new();
    for key in 0..KEYS {
        let group = || Some(world.member(world.leader(key)?, key)?.identity().group);
        if group().is_some_and(|it| !written.insert(it)) {
            continue;
        }
        let at_leader = async {
            while append_at_leader(world, key).await.is_none() {
                sleep(PAUSE).await;
            }
        };
        let is_loaded = world.setup.is_overloaded && key == 0;
        tokio::select! {
            biased;
            () = at_leader => {}
            () = commit_past_a_slow_leader(world), if is_loaded => {}
        }
    }
}

/// Returns when the load has committed more and got a later answer, while the leader's state machine is far behind that of
/// a follower. Such a leader answers its own clients too late for as long as the overload lasts.
async fn commit_past_a_slow_leader(world: &World) {
    let is_slow = |leader: &NodeHandle| {
        let mut members = world.machines.ids().into_iter().filter_map(|it| world.member(it, 0));
        members.any(|it| it.applied_index().distance_from(leader.applied_index()) > SLOW_ENTRIES)
    };
    let group = loop {
        match world.leader(0).and_then(|it| world.member(it, 0)).filter(is_slow) {
            Some(leader) => break leader.identity().group,
            None => sleep(PAUSE).await,
        }
    };
    let committed = || world.ledger().state().facts.commit_index(group).get();
    let answered = || world.ledger().state().statistics.count("writes");
    for count in [&committed as &(dyn Fn() -> u64 + Sync), &answered] {
        let before = count();
        while count() == before {
            sleep(PAUSE).await;
        }
    }
    world.count("writes past a slow leader");
}

/// Returns when the shard of each key is idle at its leader. The target of a merge has the lower keys, and so comes first.
async fn abort_all(world: &World, healthy: &BTreeSet<NodeId>) {
    let is_idle = async |key| {
        let shards = world.shards(world.leader(key).filter(|it| healthy.contains(it))?)?;
        let aborted = shards.abort(shards.find(&[key])?.group, world.setup.response_time_max());
        aborted.await.ok().filter(|shard| shard.activity().is_none())
    };
    let mut are_idle = world.setup.deployment != Deployment::Shards;
    while !are_idle {
        sleep(PAUSE).await;
        are_idle = true;
        for key in 0..KEYS {
            are_idle &= is_idle(key).await.is_some();
        }
    }
}

/// Returns when no removed member takes itself for one, although it works and is linked to a healthy member.
async fn tell_the_removed(world: &World, healthy: &BTreeSet<NodeId>) {
    let is_unaware = |member: &NodeHandle| {
        let Identity { node, group, incarnation, .. } = member.identity();
        let (machine, possible) = (world.machines.get(node), world.memberships(group));
        let in_force = member.membership().borrow().clone();
        let own = &in_force.membership;
        // An addition that was never committed is not undone by a change, which alone is proof.
        let is_later = |it: NodeHandle| it.membership().borrow().version > in_force.version;
        // A single node has the addresses of its own members only.
        let could_tell = |&other: &NodeId| {
            (world.setup.deployment.has_hosts() || own.contains(other))
                && world.are_linked(node, other)
                && world.member_of(other, group).is_some_and(is_later)
                && possible.iter().all(|it| it.is_voter(other))
        };
        !possible.is_empty()
            && !possible.iter().any(|it| it.contains(node))
            && own.contains(node)
            // A successor that has not seen its admission knows that it is no member yet.
            && own.incarnation(node).is_none_or(|it| it == incarnation)
            && member.history_now().removal.is_none()
            // No proof names the shard of a founder that has not learned its identity.
            && (member.history_now().id.is_some() || world.shards(node).is_none())
            && !world.ledger().state().facts.merged.contains(&group)
            && !(world.is_absent(node) || machine.hangs() || machine.faults().free_bytes == Some(0))
            && healthy.iter().any(could_tell)
    };
    while world.processes().iter().any(|(_, process)| process.members().iter().any(is_unaware)) {
        sleep(PAUSE).await;
    }
}

/// Splits the shard of one key, unless the key is its first.
async fn split(world: &World) {
    let key = any_key(world);
    let is_split = async || {
        let shards = world.shards(world.leader(key)?)?;
        let (shard, at) = (shards.find(&[key])?, [key]);
        let split = shards.split(shard.group, &at, None, world.setup.response_time_max());
        (key == 0 || shard.keys.start == [key] || split.await.is_ok()).then_some(())
    };
    while world.setup.deployment == Deployment::Shards && is_split().await.is_none() {
        sleep(PAUSE).await;
    }
}

/// Replaces a voter of the first key by the reserve: one outside of the quorum, if there is one.
async fn replace_voter(world: &World, healthy: &BTreeSet<NodeId>) {
    let (reserve, time) = (world.setup.reserve(), TIME_MAX / 4);
    let leader = || world.member(world.leader(0).filter(|it| healthy.contains(it))?, 0);
    let (group, from) = loop {
        sleep(PAUSE).await;
        let Some(leader) = leader() else { continue };
        let voters = leader.committed_membership().voters.clone();
        if let Some(from) = voters.into_iter().min_by_key(|it| healthy.contains(it)) {
            break (leader.identity().group, from);
        }
    };
    let decommissions =
        world.setup.deployment.has_hosts() && (world.setup.witnesses > 0 || world.shared.one_in(2));
    world
        .shared
        .log(format_args!("node {from} is to be replaced; by a decommission: {decommissions}"));
    let plan = Decommission::new(from).replacements([reserve]);
    while world.groups().iter().any(|it| it.0 == group && it.1.contains(from)) {
        sleep(PAUSE).await;
        let Some(leader) = leader() else { continue };
        let outcome = match world.machines.host(leader.identity().node).filter(|_| decommissions) {
            Some(host) => host.decommission(&plan, time).await.map_err(Into::into),
            None => replace(world, &leader, (from, reserve), time).await,
        };
        world.shared.log(format_args!("the replacement returns {outcome:?}"));
    }
}
