//! What has to hold once the faults have ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{NodeId, ReadConsistency};
use raft_server_node::NodeThread;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::faults::{flood, is_whole};
use super::group::Group;
use super::hosts::Hosts;
use crate::history::Operation;
use crate::node_swarm::members::Members;
use crate::node_swarm::observed::digest_of;
use crate::node_swarm::run::{agree, states};

/// In this time after the faults lost members are replaced, a write succeeds, and all members agree.
const RECOVERY_MAX: Duration = Duration::from_secs(60);
/// The election timeouts in which groups have a leader again, fall asleep, or serve beside a flood.
const TIMEOUTS_MAX: u32 = 15;

/// Every group serves, and all its members agree.
pub(super) async fn recover(hosts: &Arc<Hosts>) {
    let recover = |group: &Arc<Group>| {
        let (members, client) = (hosts.members(group), hosts.client(group));
        async move {
            let recovered = async {
                for number in client.numbers() {
                    if is_whole(&members).await
                        && client.append(members.leader().unwrap_or(NodeId(1)), number).await
                    {
                        break;
                    }
                    client.pause().await;
                }
                while !agree(&members).await {
                    client.pause().await;
                }
            };
            if timeout(RECOVERY_MAX, recovered).await.is_err() {
                client
                    .shared
                    .violate("every group serves soon after the faults", &states(&members).await);
            }
        }
    };
    hosts.groups.iter().map(recover).collect::<JoinSet<()>>().join_all().await;
}

/// Without requests all groups fall asleep, if they may.
pub(super) async fn fall_asleep(hosts: &Arc<Hosts>) {
    let all_sleep = || {
        let mut statuses =
            hosts.ids().into_iter().filter_map(|node| Some(hosts.host(node)?.status()));
        statuses.all(|status| status.asleep == status.running)
    };
    if hosts.setup.sleep_after.is_some() || !hosts.setup.is_mixed() {
        hosts.count("sleeps", 1);
        expect(hosts, "idle groups fall asleep", all_sleep).await;
    }
}

/// Without a request every member learns who leads, whatever it has missed.
pub(super) async fn find_leaders(hosts: &Arc<Hosts>) {
    let all_know = || {
        let mut statuses = hosts.ids().into_iter().map(|node| Some(hosts.host(node)?.status()));
        statuses.all(|it| it.is_some_and(|it| it.without_leader == 0 && it.running == it.groups))
    };
    expect(hosts, "members find their leader without a request", all_know).await;
}

/// One link is cut, groups wake at any member, and followers restart: no group has an election.
pub(super) async fn stay_calm(hosts: &Arc<Hosts>) {
    // A transfer over a link that is cut may end a leadership.
    if hosts.setup.spreads_leaders {
        return;
    }
    let world = &hosts.world;
    sleep(hosts.setup.election_timeout * 4).await;
    hosts.count("calm phases", 1);
    hosts.groups.iter().for_each(|group| group.state().is_calm = true);
    let (from, to) = (NodeId(1 + world.below(3)), NodeId(1 + world.below(hosts.setup.hosts)));
    let is_cut = from != to && world.one_in(2);
    world.log(format_args!("a calm phase; the link from {from} to {to} is cut: {is_cut}"));
    if is_cut {
        hosts.machines.network.cut(from, to);
    }
    for _ in 0..3 {
        sleep(hosts.setup.election_timeout * 4).await;
        let group = world.random(|prng| prng.pick(&hosts.groups));
        let (members, node) = (hosts.members(group), NodeId(1 + world.below(group.size)));
        let Some(handle) = members.handle(node) else { continue };
        if is_cut || members.leader() == Some(node) || world.one_in(2) {
            let _ = handle.read_barrier(ReadConsistency::Linearizable).await;
        } else {
            handle.shutdown().await;
        }
    }
    sleep(hosts.setup.election_timeout * 4).await;
    hosts.groups.iter().for_each(|group| group.state().is_calm = false);
    hosts.machines.network.heal(from, to);
}

/// A host fails, its disk stalls, or one of its leaders stops. No request arrives, and each group gets a leader all the same.
pub(super) async fn lose_host(hosts: &Arc<Hosts>) {
    let (world, group) = (&hosts.world, &hosts.groups[0]);
    let Some(lost) = hosts.members(group).leader() else { return };
    world.log(format_args!("host {lost} is lost"));
    hosts.count("lost hosts", 1);
    let term = hosts.members(group).handle(lost).map(|leader| leader.leadership().term);
    let is_whole_host = match (world.below(4), hosts.members(group).handle(lost)) {
        (0, Some(leader)) => {
            // Its campaign after a restart would wake the others.
            group.state().unopened = Some(lost);
            leader.shutdown().await;
            false
        }
        (1, _) => {
            hosts.ids().into_iter().for_each(|other| hosts.machines.network.cut(other, lost));
            true
        }
        (2, Some(leader)) => {
            // One group writes. The others learn of the stall from their host.
            hosts
                .machine(lost)
                .hang(NodeThread::Log, hosts.setup.election_timeout * 2 * TIMEOUTS_MAX);
            let client = hosts.client(group);
            client.append(leader.identity().node, client.numbers().next().unwrap_or(0)).await;
            true
        }
        _ => {
            hosts.machines.crash(lost);
            hosts.machines.place(lost).down_until = Duration::MAX;
            true
        }
    };
    let is_led = |of: &Arc<Group>| {
        let members = hosts.members(of);
        let Some(leader) = members.leader().filter(|&leader| leader != lost || !is_whole_host)
        else {
            return false;
        };
        let follows =
            |node| members.handle(node).is_some_and(|it| it.leadership().leader == Some(leader));
        members.ids().into_iter().all(|node| node == lost || follows(node))
            && (of.id != group.id || members.handle(leader).map(|it| it.leadership().term) > term)
    };
    expect(hosts, "a lost leader is replaced without a request", || {
        hosts.groups.iter().all(is_led)
    })
    .await;
    hosts.machines.place(lost).down_until = Duration::ZERO;
    group.state().unopened = None;
    while hosts.machine(lost).hangs() {
        sleep(hosts.setup.election_timeout).await;
    }
    hosts.ids().into_iter().for_each(|other| hosts.machines.network.heal(other, lost));
}

/// The state machines of one group hang, and it is flooded. The others serve.
pub(super) async fn starve_none(hosts: &Arc<Hosts>) {
    let (time, flooded) = (hosts.setup.election_timeout * TIMEOUTS_MAX, &hosts.groups[0]);
    let until = hosts.world.elapsed() + time;
    flooded.state().hangs = hosts.ids().into_iter().map(|node| (node, until)).collect();
    let others = async {
        sleep(hosts.setup.election_timeout).await;
        for group in &hosts.groups[1..] {
            let client = hosts.client(group);
            let mut numbers = client.numbers();
            while !client
                .append(client.nodes.leader().unwrap_or(NodeId(1)), numbers.next().unwrap_or(0))
                .await
            {
                if hosts.world.elapsed() > until {
                    return group
                        .shared
                        .violate("a flooded group starves no other", "this one does not serve");
                }
                client.pause().await;
            }
        }
    };
    tokio::join!(biased; flood(hosts, flooded, hosts.setup.election_timeout * 3), others);
    sleep(until.saturating_sub(hosts.world.elapsed())).await;
}

/// A group has applied only what its own clients have written, and their history is linearizable.
pub(super) fn check_history(group: &Group) {
    let digest = |number| digest_of(&group.workload.write(number));
    let written = group.history.records().into_iter().filter_map(|record| match record.operation {
        Operation::Append(number) => Some(digest(number)),
        Operation::Length => None,
    });
    let (written, applied): (BTreeSet<_>, _) = (written.collect(), group.shared.applied_commands());
    if applied.iter().any(|command| !written.contains(command)) {
        group.shared.violate("nothing crosses groups", "it has applied a command of another group");
    }
    if let Some(contradiction) = group.history.contradictions((1..).zip(applied), digest).first() {
        group.shared.violate("histories are linearizable", &contradiction.to_string());
    }
}

async fn expect(hosts: &Hosts, rule: &str, holds: impl Fn() -> bool) {
    let waited = async {
        while !holds() {
            sleep(hosts.setup.election_timeout / 4).await;
        }
    };
    if timeout(hosts.setup.election_timeout * TIMEOUTS_MAX, waited).await.is_err() {
        let explained = hosts
            .ids()
            .into_iter()
            .filter_map(|node| Some(hosts.host(node)?.explain().to_string()));
        hosts.world.violate(rule, &explained.collect::<Vec<_>>().join("; "));
    }
}
