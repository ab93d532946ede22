//! The steps of the demo.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use raft_core::{ClusterId, NodeId};
use raft_server_node::BoxError;
use raft_server_protocol::certificates::write_cluster;

use super::client::Client;
use super::history::{self, Operation};
use super::load::{CLIENTS, HOT_KEYS, Load};
use super::processes::{Process, own_loopback_address};
use crate::layout::{FOUNDERS, HOSTS, Layout, first_shards};
use crate::output::say;
use crate::protocol::{Request, Response};
use crate::shard::{Key, Write, group_at};

const NEIGHBOUR: Key = 6_000;
const PARENT: Key = 7_000;
const CHILD: Key = 7_500;

/// The seed determines what the clients request, but not the timing.
pub(crate) async fn run(seed: u64) -> Result<(), BoxError> {
    say(&format!("seed {seed}"));
    let mut rng = fastrand::Rng::with_seed(seed);
    let directory = tempfile::tempdir()?;
    write_cluster(&directory, ClusterId(0x5ba2d), HOSTS)?;
    let layout = Layout { directory: directory.path().into(), ip: own_loopback_address() };
    let mut client = Client::new(layout.clone(), rng.fork());
    let mut processes =
        try_join_all(FOUNDERS.map(|node| Process::start(&layout, node, &["create"]))).await?;

    let mut history = Vec::new();
    for keys in first_shards() {
        let put = Write { value: rng.u64(..), if_version: None };
        history.push(client.operate(keys.start, Some(put)).await?);
    }
    say(&format!("3 hosts run {} shards; each shard has taken a write", history.len()));
    let mut load = Load::start(&layout, &mut rng);
    let outcome = change_under_load(&layout, &mut processes, &mut client, &mut load).await;
    explain(&mut client, &HOSTS[..processes.len()]).await;
    outcome?;
    history.extend(load.stop().await?);

    // Only a later read reveals that the last write of a key is lost.
    let keys: BTreeSet<_> = history.iter().map(|operation| operation.key).collect();
    let reads = keys.into_iter().map(|key| {
        let mut client = Client::new(layout.clone(), rng.fork());
        async move { client.operate(key, None).await }
    });
    history.extend(try_join_all(reads).await?);
    report(&history)
}

async fn change_under_load(
    layout: &Layout,
    processes: &mut Vec<Process>,
    client: &mut Client,
    load: &mut Load,
) -> Result<(), BoxError> {
    let [one, two, three, four] = HOSTS;
    let (parent, child) = (group_at(PARENT), group_at(CHILD));
    load.expect_progress(&FOUNDERS).await?;
    say(&format!("{CLIENTS} clients get, put and compare-and-set the keys {HOT_KEYS:?}"));

    client.manage(one, Request::Split(parent, CHILD)).await?;
    load.expect_progress(&FOUNDERS).await?;
    say(&format!("split shard {parent}: the keys from {CHILD} on are in shard {child}"));

    processes.push(Process::start(layout, four, &[]).await?);
    client.manage(two, Request::Move { group: child, from: one, to: four }).await?;
    client.manage(one, Request::Destroy(child)).await?;
    load.expect_progress(&HOSTS).await?;
    say(&format!("moved shard {child} from host {one} to the new host {four}"));

    // Without host 2, the child has a majority only if host 4 votes.
    drop(processes.remove(1));
    load.expect_progress(&[one, three, four]).await?;
    say(&format!("killed host {two}; the others serve all these keys"));

    processes.push(Process::start(layout, two, &[]).await?);
    load.expect_progress(&HOSTS).await?;
    say(&format!("restarted host {two}; it serves again"));

    client.manage(one, Request::Merge(group_at(NEIGHBOUR), PARENT)).await?;
    for host in FOUNDERS {
        client.manage(host, Request::Destroy(parent)).await?;
    }
    load.expect_progress(&HOSTS).await?;
    say(&format!("merged shard {parent} into shard {NEIGHBOUR}"));
    Ok(())
}

async fn explain(client: &mut Client, hosts: &[NodeId]) {
    for &host in hosts {
        match client.manage(host, Request::Explain).await {
            Ok(Response::Explanation(explanation)) => say(&explanation),
            other => say(&format!("host {host} gives no explanation: {other:?}")),
        }
    }
}

fn report(history: &[Operation]) -> Result<(), BoxError> {
    history::check(history)?;
    let all = history.len();
    say(&format!("the history is linearizable: {all} operations, and each write took effect once"));
    Ok(())
}
