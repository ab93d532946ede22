//! The task that attends to the shards of a host.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_core::GroupId;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::answers::respond;
use super::duties::{attend, send_notes};
use super::format::ShardNote;
use super::local::Local;
use crate::unpoisoned::lock;

/// The members that are attended to at a time.
const ATTENDED_MAX: usize = 256;
/// The members that one sweep looks at.
const SWEPT_MAX: usize = 1_024;
/// The replaced shards that one sweep names to each host.
const ANNOUNCED_MAX: usize = 16;

/// Runs until the host stops. The host waits for it, until `closing` is dropped.
pub(super) async fn run(local: Arc<Local>, mut closing: watch::Receiver<()>) {
    let (local, settings) = (&local, &local.parts.settings);
    let [mut retries, mut sweeps] = [settings.heartbeat_interval, settings.election_timeout_min]
        .map(|time| {
            let mut ticks =
                interval(time.clamp(Duration::from_millis(1), Duration::from_secs(3_600)));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
    let has_due = Arc::clone(&local.table().has_due);
    let (mut busy, mut waiting, mut swept) = (BTreeSet::new(), BTreeSet::new(), GroupId(0));
    let (mut attending, mut answering) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        let received = lock(&local.questions).take_received();
        answering.extend(received.into_iter().map(|(id, it)| Box::pin(respond(local, id, it))));
        while busy.len() < ATTENDED_MAX
            && let Some(group) = local.table().take_due(&busy)
        {
            busy.insert(group);
            attending.push(async move { (group, attend(local, group).await) });
        }
        tokio::select! {
            biased;
            _ = closing.changed() => break,
            _ = retries.tick() => {
                let mut table = local.table();
                table.strangers.on_heartbeat_interval();
                mem::take(&mut waiting).into_iter().for_each(|group| table.wake(group));
            }
            _ = sweeps.tick() => {
                swept = sweep(local, swept);
                local.table().wake_damaged();
                lock(&local.offers).expire();
            }
            Some((group, waits)) = attending.next() => {
                busy.remove(&group);
                waiting.extend(waits.then_some(group));
            }
            Some(()) = answering.next() => {}
            () = has_due.notified() => {}
        }
    }
    drop(answering);
    lock(&local.questions).close();
    lock(&local.offers).close();
    while attending.next().await.is_some() {}
    let engine = lock(&local.engine).take();
    drop(engine);
}

/// Has the members ask around that may have been removed or merged away. Wakes no group. Returns where to continue.
fn sweep(local: &Local, from: GroupId) -> GroupId {
    local.table().strangers.on_election_timeout(local.parts.settings.election_timeout_min);
    let members = Vec::from_iter(
        local
            .table()
            .members
            .range(from..)
            .take(SWEPT_MAX + 1)
            .map(|(&group, it)| (group, it.is_in_doubt())),
    );
    for &(group, is_changing) in members.iter().take(SWEPT_MAX) {
        let handle = local.parts.registry.handle(group);
        // A learner keeps its last leader. It accepts outsiders after a long time without contact.
        let is_lost =
            local.parts.watcher.slots.get(group).is_some_and(|it| it.state().accepts_outsiders);
        // A follower sleeps on while other voters still reach its leader.
        let is_led = handle.and_then(|it| it.leadership().leader).is_some_and(|leader| {
            leader == local.node() || local.parts.watcher.with(|it| it.is_connected(leader))
        });
        if is_changing || is_lost || !is_led {
            send_notes(local, group, false);
            local.table().wake(group);
        }
    }
    announce_replaced(local, members.iter().take(SWEPT_MAX).map(|it| it.0));
    members.get(SWEPT_MAX).map_or(GroupId(0), |next| next.0)
}

/// Tells all hosts of some of the shards that these have replaced. An old shard that has found a leader asks nobody.
fn announce_replaced(local: &Local, groups: impl Iterator<Item = GroupId>) {
    let mut names = Vec::new();
    for group in groups {
        names.extend(local.table().replaced_by(group).map(|it| (group, it.clone())));
    }
    if names.len() > ANNOUNCED_MAX {
        let first = lock(&local.parts.seeds).below(names.len() as u64);
        names.rotate_left(usize::try_from(first).unwrap_or_default());
    }
    for (by, name) in names.into_iter().take(ANNOUNCED_MAX) {
        let note = ShardNote::Replaced(by, name);
        local
            .hosts()
            .into_iter()
            .filter(|&it| local.is_connected(it))
            .for_each(|it| local.send(it, &note));
    }
}
