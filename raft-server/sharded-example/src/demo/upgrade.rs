//! Upgrades the hosts from one build of this program to another, while clients write and shards split, move and merge.

use std::cell::Cell;
use std::path::Path;

use raft_core::{GroupId, NodeId};
use raft_server_node::BoxError;

use super::client::Client;
use super::load::Load;
use super::processes::Process;
use super::steps::{CHILD, PARENT, under_load};
use crate::layout::{FOUNDERS, HOSTS, Layout, first_shards};
use crate::output::say;
use crate::protocol::{Request, Response};
use crate::shard::{Key, Reply, group_at};

/// The operations in one round of [`reshape`].
const ROUND: usize = 4;

/// The first host is also rolled back: no new format may be in use while the others run the old program.
pub(crate) async fn upgrade(seed: u64, old: &Path, new: &Path) -> Result<(), BoxError> {
    let [one, two, three, four] = HOSTS;
    let restarts = [(one, new), (one, old), (one, new), (two, new), (four, new), (three, new)];
    under_load(seed, old, async |layout, processes, client, load| {
        processes.push(Process::start(old, layout, four, &[]).await?);
        let (done, is_over) = (Cell::new(0), Cell::new(false));
        let restart_all = async {
            let mut boundaries = first_shards().skip(8).step_by(2);
            until_done(load, &done, ROUND).await?;
            for (node, program) in restarts {
                restart(layout, processes, load, node, program).await?;
                until_done(load, &done, ROUND + 1).await?;
                let keys = boundaries.next().expect("there are more shards than restarts");
                client
                    .manage(node.min(three), Request::Merge(group_at(keys.start), keys.end))
                    .await?;
                let (program, done) = (program.display(), done.get());
                say(&format!(
                    "host {node} runs {program}; {done} splits, moves and merges are done"
                ));
            }
            until_done(load, &done, 3 * ROUND).await?;
            is_over.set(true);
            Ok(())
        };
        tokio::try_join!(restart_all, reshape(layout, &done, &is_over)).map(drop)
    })
    .await
}

/// Kills a host, and starts it with this program once the others have served without it.
async fn restart(
    layout: &Layout,
    processes: &mut Vec<Process>,
    load: &mut Load,
    node: NodeId,
    program: &Path,
) -> Result<(), BoxError> {
    let place = HOSTS.iter().position(|&it| it == node).expect("it is one of the hosts");
    drop(processes.remove(place));
    load.expect_progress(&Vec::from_iter(FOUNDERS.into_iter().filter(|&it| it != node))).await?;
    processes.insert(place, Process::start(program, layout, node, &[]).await?);
    load.expect_progress(&FOUNDERS).await
}

/// Follows the load until so many further operations are done. An operation that takes too long ends the trial.
async fn until_done(load: &mut Load, done: &Cell<usize>, further: usize) -> Result<(), BoxError> {
    let wanted = done.get() + further;
    while done.get() < wanted {
        load.expect_progress(&[]).await?;
    }
    Ok(())
}

/// Splits the shard of the hot keys, moves its child to host 4 and back, and merges it, each time from another founder.
async fn reshape(
    layout: &Layout,
    done: &Cell<usize>,
    is_over: &Cell<bool>,
) -> Result<(), BoxError> {
    let mut client = Client::new(layout.clone(), fastrand::Rng::new());
    let (parent, [.., spare]) = (group_at(PARENT), HOSTS);
    let turns = FOUNDERS.into_iter().cycle();
    for (from, at) in turns.clone().zip(turns.skip(1)).take_while(|_| !is_over.get()) {
        client.manage(at, Request::Split(parent, CHILD)).await?;
        done.set(done.get() + 1);
        let group = shard_after_split(&mut client, at, CHILD).await?;
        for request in [
            Request::Move { group, from, to: spare },
            Request::Move { group, from: spare, to: from },
            Request::Merge(parent, CHILD),
        ] {
            client.manage(at, request).await?;
            done.set(done.get() + 1);
        }
    }
    Ok(())
}

async fn shard_after_split(
    client: &mut Client,
    host: NodeId,
    key: Key,
) -> Result<GroupId, BoxError> {
    let response = client.manage(host, Request::Get(group_at(PARENT), key)).await?;
    let Response::Reply(Reply::Redirect(child)) = response else {
        return Err(format!("host {host} names no child for key {key}: {response:?}").into());
    };
    Ok(child)
}
